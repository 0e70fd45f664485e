//! Advice at the limits of groups, invitations, members, peers and references.

use futures_util::future::try_join_all;
use overlane_node::PEERS_MAX;
use overlane_node::groups::GROUPS_MAX;
use overlane_node::membership::{INVITATIONS_MAX, InviteOptions, MEMBERS_MAX};
use overlane_node::objects::Object;
use overlane_node::refs::{Answer, Call, KEPT_MAX};

use super::{User, hint};
use crate::ports::reserved_address;

#[test]
#[ignore = "slow"]
fn cli_leaving_a_group_makes_room_for_another() {
    let ann = User::started("");
    ann.embedded(async |node| {
        for number in 0..GROUPS_MAX {
            node.create_group(&format!("room-{number}"), &[])
                .await
                .unwrap();
        }
    });
    ann.ok("group post room-1 kept");
    let said = ann.refused("group create last", "group/full");
    let asked = ann.shell(&hint(&said, "group leave").replace("GROUP", "room-0"));
    ann.follow(&(asked.out + &asked.err), "group leave");
    ann.ok("group create last");
    ann.reads("room-1", &["kept"]);
}

#[test]
#[ignore = "slow"]
fn cli_revoking_an_invitation_makes_room_for_another() {
    let hub = User::hub();
    let [unwanted, kept] = [(); 2].map(|()| hub.ticket(""));
    hub.embedded(async |node| {
        for _ in 2..INVITATIONS_MAX {
            node.invite(InviteOptions::default()).await.unwrap();
        }
    });
    let said = hub.refused("invite", "overlay/too_many_invitations");
    hub.paste(&hint(&said, "member revoke").replace("ID", &unwanted));
    for ticket in [hub.ticket(""), kept] {
        hub.gets(&User::started(&ticket), &[]);
    }
}

#[test]
#[ignore = "slow"]
fn cli_removing_a_member_lets_the_refused_newcomer_in() {
    let hub = User::hub();
    let ticket = hub.ticket("ann");
    let account = |number: usize| format!("{number:07}{}", "7".repeat(33));
    hub.embedded(async |node| {
        for number in 0..MEMBERS_MAX {
            node.members()
                .administration()
                .readmit(account(number).parse().unwrap())
                .await
                .unwrap();
        }
    });
    let ann = User::new();
    let start = format!("start --listen {} {ticket}", reserved_address());
    let said = ann.refused(&start, "overlay/full");
    hub.paste_from_afar(&hint(&said, "member remove").replace("DID", &account(0)));
    hub.gets(&ann, &[]);
}

#[test]
#[ignore = "slow"]
fn cli_dropping_a_peer_makes_room_for_a_ticket() {
    let [hub, ann] = [User::hub(), User::started("")];
    let gone = Vec::from_iter((0..PEERS_MAX).map(|_| format!("http://{}", reserved_address())));
    ann.ok(&format!("config set peers {}", gone.join(",")));
    ann.restart();
    let start = format!("start {}", hub.ticket("ann"));
    let said = ann.refused(&start, "node/peers_full");
    ann.paste(&hint(&said, "peer drop").replace("URL", &gone[0]));
    ann.ok(&start);
    hub.gets(&ann, &[]);
    assert_eq!(
        ann.json("status")["peers"].as_array().unwrap().len(),
        PEERS_MAX
    );
}

/// Runs the advised command on the second reference. The first is a shared file, which must stay available.
fn after_clearing_a_reference(
    command: &str,
    prepare: impl AsyncFnOnce(&overlane_node::Node),
) -> User {
    let hub = User::hub();
    hub.paste("echo kept >file");
    let ticket = hub.field("share file", "/ticket");
    hub.embedded(prepare);
    hub.paste(&hub.prescribed(command).replace("NUMBER", "2"));
    hub.is_rid_of(command);
    let ann = hub.colleague("ann");
    ann.ok(&format!("fetch {ticket}"));
    assert_eq!(ann.paste("cat file"), "kept\n");
    hub
}

#[test]
#[ignore = "slow"]
fn cli_an_unattached_reference_is_revoked() {
    let hub = after_clearing_a_reference("ref revoke", async |node| {
        node.objects()
            .publish("room", Object::new(()))
            .await
            .unwrap();
    });
    hub.restart();
    assert!(!hub.said("doctor").contains("unattached"));
}

#[test]
#[ignore = "slow"]
fn cli_dropping_a_reference_makes_room_for_a_share() {
    let hub = after_clearing_a_reference("ref drop", async |node| {
        let echo = |call: Call| async move { Answer::bytes(call.bytes) };
        let service = node.refs().export(echo).await.unwrap();
        try_join_all((1..KEPT_MAX).map(|_| service.token(b"")))
            .await
            .unwrap();
    });
    hub.paste("echo more >other");
    hub.ok("share other");
}
