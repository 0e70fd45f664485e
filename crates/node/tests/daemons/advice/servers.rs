//! Servers that forward claims, and one that governs.

use super::User;
use crate::ports::reserved_address;

#[test]
#[ignore = "slow"]
fn cli_a_laptop_adds_a_server_and_a_shop_waits_for_the_laptop() {
    let laptop = User::started("--name laptop");
    let url = format!("http://{}", reserved_address());
    let hub = User::new();
    let start = format!("start {}", laptop.ticket(&format!("hub --server {url}")));
    assert!(hub.ok(&start).contains("joined"));
    assert_eq!(hub.field("status", "/url"), url);
    assert!(
        hub.paste("cat home/config.toml")
            .contains("\ncopies = 4096")
    );
    assert_eq!(hub.json("status")["peers"], serde_json::json!([]));

    let said = laptop.ok(&format!("invite --url {url}"));
    assert!(said.contains("another node's address"), "{said}");
    let ticket = laptop.ticket("shop");
    laptop.ok("stop");
    hub.ok("stop");
    hub.ok(&start);
    let shop = User::new();
    let start = format!("start --listen {} {ticket}", reserved_address());
    shop.refused(&start, "waiting for the ticket's issuer");
    shop.restart();
    for command in ["health", "status", "doctor"] {
        shop.sees(command, "overlay/issuer_offline");
    }
    laptop.ok("start");
    shop.ok("health --links 1 --wait 60");
    shop.passes("overlay");
    laptop.ok("send shop hello");
    shop.gets(&laptop, &["hello"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_team_is_taken_off_its_server_as_advised() {
    let hub = User::hub();
    let laptop = hub.colleague("laptop");
    hub.passes("governance");
    hub.ok("config set public_url https://hub.invalid");
    hub.restart();
    let said = hub.sees("doctor", "owns the team");
    let key = hub.0.dir.path().join("key").display().to_string();
    hub.paste(&hub.commands_of("governance")[0].replace("FILE", &key));
    laptop.sees("member list", "recovery key");
    laptop.paste_from_afar(&super::hint(&said, "member recover --keep").replace("FILE", &key));
    hub.passes("governance");
    assert_eq!(hub.field("member list", "/role"), "member");
    hub.refused("invite", "overlay/not_owner");

    let url = hub.field("status", "/url");
    let shop = User::started(&laptop.ticket(&format!("shop --url {url}")));
    assert_eq!(shop.field("member list", "/owner"), laptop.did());
    laptop.ok("send shop hello");
    shop.gets(&laptop, &["hello"]);
}
