//! Advice about members, names and tickets.

use overlane_core::overlay::ADMINS_MAX;

use super::{User, hint};

/// A node whose ticket is refused, with a message for the hub in its outbox.
#[track_caller]
fn turned_away(ticket: &str, code: &str) -> User {
    let user = User::new();
    user.refused(&format!("start --listen 127.0.0.1:0 {ticket}"), code);
    user.run("send hub waiting --wait 0");
    user
}

#[test]
#[ignore = "slow"]
fn cli_a_refused_node_gets_in_as_either_end_advises() {
    let hub = User::hub();
    let ticket = hub.ticket("");
    let _first = User::started(&ticket);
    let second = turned_away(&ticket, "overlay/invitation_used");
    hub.paste(
        &hub.prescribed("member extend")
            .replace("NUMBER", "2")
            .replace("ID", &ticket),
    );
    hub.gets(&second, &["waiting"]);

    hub.ok(&format!("member revoke {ticket}"));
    let third = turned_away(&ticket, "overlay/invitation_revoked");
    hub.paste(
        &hub.prescribed("member readmit")
            .replace("DID", &third.did()),
    );
    hub.gets(&third, &["waiting"]);

    let fourth = turned_away(&ticket, "overlay/invitation_revoked");
    fourth.paste(&fourth.prescribed("join").replace("TICKET", &hub.ticket("")));
    hub.gets(&fourth, &["waiting"]);
    hub.is_rid_of("if they are yours");
}

#[test]
#[ignore = "slow"]
fn cli_an_expired_shared_ticket_is_extended_or_revoked() {
    let hub = User::hub();
    let ticket = hub.ticket("--uses 9 --shared");
    let expire = format!("member extend {ticket} --expires 1s");
    hub.ok(&expire);
    hub.sees("member list", "expired");
    let pump = turned_away(&ticket, "overlay/invitation_expired");
    hub.paste(&hub.prescribed("member extend ID").replace("ID", &ticket));
    hub.gets(&pump, &["waiting"]);
    for command in ["member extend", "member revoke"] {
        hub.ok(&expire);
        hub.paste(&hub.prescribed(command));
        hub.is_rid_of("the shared ticket");
    }
    hub.gets(&pump, &[]);
}

#[test]
#[ignore = "slow"]
fn cli_a_removal_is_completed_or_undone_as_advised() {
    let hub = User::hub();
    let ticket = hub.ticket("--uses 9");
    let [ann, ben] = [(); 2].map(|()| User::started(&ticket));
    ann.ok("stop");
    hub.ok(&format!("send {} dropped --wait 0", ann.did()));
    let said = hub.ok(&format!("member remove {} --keep-ticket", ann.did()));
    hub.follow(&said, "member revoke");
    hub.follow(&said, "outbox cancel");
    hub.is_rid_of("outbox move");
    turned_away(&ticket, "overlay/invitation_revoked");
    ben.gets(&hub, &[]);

    ann.run("start");
    ann.run("send hub waiting --wait 0");
    hub.paste_from_afar(&ann.prescribed("member readmit").replace("DID", &ann.did()));
    hub.gets(&ann, &["waiting"]);

    hub.ok(&format!("member remove {}", ben.did()));
    let said = ben.sees("doctor", "member leave");
    ben.follow(&said, "stop");
    ben.follow(&said, "member leave");
    ben.refused("member list", "overlay/not_private");
}

#[test]
#[ignore = "slow"]
fn cli_a_new_laptop_takes_over_a_name_and_its_messages() {
    let hub = User::hub();
    let [ann, old] = ["ann", "cat"].map(|name| hub.colleague(name));
    old.ok("stop");
    ann.sees("member list", "cat ");
    ann.ok("contact add cat cat");
    ann.ok("send cat waiting --wait 0");
    let new = User::started(&format!("--name cat {}", hub.ticket("")));
    let said = new.sees("start", "if this machine replaces");
    hub.paste_from_afar(&hint(&said, "member remove"));
    hub.paste_from_afar(&hint(&said, &format!("member rename {} cat", new.did())));
    ann.paste(&ann.prescribed("member accept"));
    ann.paste(&ann.prescribed("outbox move").replace("NEW", "cat"));
    ann.ok("send cat direct");
    new.gets(&ann, &["waiting", "direct"]);
    ann.is_rid_of("has moved");
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_a_replacement_is_invited_to_the_team_and_its_groups() {
    let hub = User::hub();
    let old = hub.colleague("cat");
    hub.room("ops", &[&old]);
    hub.ok("group post ops earlier");
    let said = hub.screen("member replace cat");
    let mut words = said.split_whitespace();
    let new = User::started(words.find(|word| word.starts_with("invite:")).unwrap());
    hub.paste(&hint(&said, "group invite").replace("GROUP", "ops"));
    new.ok("group join ops");
    new.reads("ops", &["earlier"]);
}

#[test]
#[ignore = "slow"]
fn cli_an_owner_follows_doctor_to_names_and_a_recovery_key() {
    let hub = User::hub();
    let ann = User::started(&hub.ticket(""));
    hub.paste(&hub.prescribed("member recovery-key").replace("FILE", "key"));
    hub.is_rid_of("no recovery key");
    hub.paste(&hub.prescribed("member rename").replace("NAME", "ann"));
    hub.is_rid_of("no name is published");
    hub.ok("send ann hello");
    ann.gets(&hub, &["hello"]);

    let said = hub.refused("member recover key", "overlay/already_owner");
    ann.sees("member list", "recovery key");
    let key = hub.0.dir.path().join("key");
    ann.paste_from_afar(&hint(&said, "member recover").replace("FILE", key.to_str().unwrap()));
    assert_eq!(ann.field("member list", "/role"), "owner");
}

#[test]
#[ignore = "slow"]
fn cli_a_lone_node_gains_peers_and_drops_one_that_is_gone() {
    let [ann, ben, other] =
        ["ann", "ben", "ben"].map(|name| User::started(&format!("--open --name {name}")));
    ann.ok(&format!("send {} waiting --wait 0", ben.did()));
    ann.paste(&ann.prescribed("join").replace("TICKET", &ben.ticket("")));
    ben.gets(&ann, &["waiting"]);
    other.paste(
        &other
            .prescribed("peer add")
            .replace("URL", &ann.field("status", "/url")),
    );
    let said = ann.ok(&format!("start {}", other.ticket("")));
    ann.paste(&hint(&said, "contact add").replace("NAME", "other"));
    ben.ok("stop");
    ann.ok("stop");
    ann.paste(&ann.prescribed("peer drop"));
    ann.is_rid_of("is unreachable");
    ann.ok("start");
    ann.ok("send other hello");
    other.gets(&ann, &["hello"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_newcomer_gets_a_new_ticket_after_a_removal_has_revoked_the_old_one() {
    let hub = User::hub();
    let ann = User::started(&hub.ticket("--uses 9"));
    let invited = hub.follow(&hub.ok(&format!("member remove {}", ann.did())), "invite");
    hub.gets(&User::started(invited.lines().next().unwrap()), &[]);
}

#[test]
#[ignore = "slow"]
fn cli_a_peer_of_another_overlay_is_dropped_and_a_stranger_is_invited() {
    let [hub, other] = [User::hub(), User::hub()];
    let url = hub.field("status", "/url");
    other.run(&format!("peer add {url}"));
    other.paste(&other.prescribed("peer drop").replace("URL", &url));
    other.is_rid_of("overlay/other_overlay");

    let ann = User::started("--open");
    ann.run(&format!("peer add {url}"));
    let said = ann.sees("doctor", "overlay/not_member");
    let invited = hub.paste_from_afar(&hint(&said, "invite"));
    ann.paste_from_afar(&hint(&said, "join").replace("TICKET", invited.lines().next().unwrap()));
    hub.gets(&ann, &[]);

    let ben = User::started("");
    ben.run(&format!("peer add {url}"));
    ben.paste(&ben.prescribed("join").replace("TICKET", &hub.ticket("")));
    hub.gets(&ben, &[]);
}

#[test]
#[ignore = "slow"]
fn cli_a_dismissal_makes_room_for_another_administrator() {
    let hub = User::hub();
    let accounts =
        Vec::from_iter((0..=ADMINS_MAX).map(|number| format!("{number:07}{}", "7".repeat(33))));
    for account in &accounts {
        hub.ok(&format!("member readmit {account}"));
    }
    for account in &accounts[1..] {
        hub.ok(&format!("member appoint {account}"));
    }
    let appoint = format!("member appoint {}", accounts[0]);
    let said = hub.refused(&appoint, "overlay/too_many_admins");
    hub.paste(&hint(&said, "member dismiss").replace("DID", &accounts[1]));
    hub.ok(&appoint);
    assert!(!hub.ok("member list").contains("removed"));
}

#[test]
#[ignore = "slow"]
fn cli_a_shadowed_name_leads_to_whichever_account_is_chosen() {
    let hub = User::hub();
    let [ann, ben] = ["ann", "ben"].map(|name| hub.colleague(name));
    ann.sees("member list", "ben ");
    ann.ok(&format!("contact add ben {}", hub.did()));
    for (command, chosen) in [("contact add", &hub), ("member accept", &ben)] {
        // Older releases did not record who named a contact.
        ann.ok("stop");
        let path = ann.0.home().join("contacts.json");
        let mut file: serde_json::Value =
            serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        file.as_object_mut().unwrap().remove("origins");
        std::fs::write(&path, file.to_string()).unwrap();
        ann.ok("start");
        ann.follow(&ann.said("doctor peer ben"), command);
        let sent = ann.ok("send ben hello");
        assert!(!sent.contains("warning"), "{sent}");
        chosen.gets(&ann, &["hello"]);
    }
    hub.gets(&ann, &[]);
}

#[test]
fn removing_a_contact_takes_no_name_from_the_team() {
    let hub = User::hub();
    let (pump, ann) = (hub.colleague("pump"), hub.colleague("ann"));
    hub.ok("contact add pump pump");
    hub.ok("contact remove pump");
    assert!(!hub.ok("contact list").contains(&pump.did()));
    hub.refused("invite pump", "contact/name_in_use");

    // A withdrawal would reach Ann no later than this change.
    hub.restart();
    hub.ok("member rename ann anna");
    ann.sees("member list --json", "\"published_name\":\"anna\"");
    ann.ok("send pump hi --wait 0");
    pump.gets(&ann, &["hi"]);
    hub.ok("send pump ho --wait 0");
    pump.gets(&hub, &["ho"]);

    hub.ok("member rename pump well");
    ann.sees("member list --json", "\"published_name\":\"well\"");
}
