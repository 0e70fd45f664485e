//! Contacts with real daemons: names, and refusal on every path.

mod library;

use std::fs;

use serde_json::Value;

use crate::cli_delivery::{daemon_with, object, objects, out, run};
use crate::support::{Daemon, Pair, Place, eventually, text};

/// The two ways in which a node refuses an account. Every path is tested with both.
#[derive(Debug, Clone, Copy)]
enum Refusing {
    Stranger,
    Blocked,
}

impl Refusing {
    const BOTH: [Self; 2] = [Self::Stranger, Self::Blocked];

    /// A stopped node that refuses `did`.
    fn node(self, did: &str) -> Place {
        let place = Place::with_node();
        match self {
            Self::Blocked => drop(out(&place, &format!("contact block {did}"))),
            Self::Stranger => {
                let path = place.home().join("config.toml");
                let config = fs::read_to_string(&path).expect("a configuration");
                fs::write(path, format!("accept = \"contacts\"\n{config}")).expect("written");
            }
        }
        place
    }

    /// `there` refuses `here`.
    fn pair(self) -> Pair {
        let here = Place::with_node();
        let there = self.node(&id(&here, "did"));
        Pair::of(here, there)
    }

    fn relent(self, place: &Place, did: &str) {
        match self {
            Self::Stranger => out(place, &format!("contact add friend {did}")),
            Self::Blocked => out(place, &format!("contact unblock {did}")),
        };
    }
}

fn id(place: &Place, form: &str) -> String {
    text(&object(place, "id")[form]).to_owned()
}

fn link(place: &Place, to: &Daemon) {
    out(place, &format!("peer add {}", to.url()));
    out(place, "health --wait 60 --links 1");
}

#[track_caller]
fn assert_rejected(status: &Value) {
    assert_eq!(status["state"], "rejected", "{status}");
    assert_eq!(status["problem"], "delivery/refused", "{status}");
}

#[track_caller]
fn send_is_rejected(place: &Place, arguments: &str) {
    let sent = run(place, &format!("send {arguments} --wait 60 --json"));
    assert_rejected(&sent.json());
    assert_eq!(sent.code, 1, "{sent:?}");
}

fn refusals(place: &Place) -> u64 {
    let count = &object(place, "status")["refused"]["policy/refused_sender"];
    count.as_u64().unwrap_or_default()
}

#[test]
#[ignore = "slow"]
fn cli_contacts_are_editable_and_survive_a_restore() {
    let (place, bob) = (Place::with_node(), Place::with_node());
    let (did, other) = (id(&bob, "did"), "ab".repeat(20));
    assert_eq!(object(&place, "contact list")["accept"], "anyone");
    let added = out(&place, &format!("contact add bob {}", id(&bob, "peer_id")));
    assert!(added.contains(&format!("bob ({did})")), "{added}");
    assert!(out(&place, "contact list").contains(&did));
    let refused =
        |command: &str, code| run(&place, &format!("{command} --json")).is_refused(2, code);
    refused(&format!("contact add BOB {other}"), "contact/name_taken");
    refused(&format!("contact add <b> {other}"), "contact/bad_name");
    refused(
        &format!("contact add me {}", id(&place, "did")),
        "contact/own",
    );

    let mut daemon = place.daemon();
    refused(
        &format!("contact add eve {}", &other[..39]),
        "api/bad_destination",
    );
    out(&place, &format!("contact add eve {other}"));
    out(&place, &format!("contact block {}cd", &other[..38]));
    let ambiguous = refused("send abab hello", "contact/ambiguous");
    assert!(text(&ambiguous["message"]).contains(&format!("{other} (eve)")));
    out(&place, "contact block eve");
    assert_eq!(
        object(&place, "contact remove eve")["contact"]["blocked"],
        true
    );
    assert_eq!(run(&place, "contact unblock bob").code, 1);
    let listed = object(&place, "contact list");
    assert_eq!(listed["contacts"].as_array().map(Vec::len), Some(3));
    assert_eq!(listed["contacts"][0]["did"], did);
    assert_eq!(listed["contacts"][0]["did_key"], id(&bob, "did_key"));
    out(&place, "backup copy");
    daemon.running.kill();
    assert_eq!(object(&place, "contact list"), listed);

    let (restored, copy) = (Place::new(), place.dir.path().join("copy"));
    out(&restored, &format!("restore {}", copy.display()));
    assert_eq!(object(&restored, "contact list"), listed);

    fs::write(place.home().join("contacts.json"), "{").expect("written");
    run(&place, "run --json").is_refused(4, "contact/unreadable");
}

#[test]
#[ignore = "slow"]
fn cli_a_name_works_wherever_a_did_does_and_appears_in_output() {
    let (ann, bob) = (Place::with_node(), Place::with_node());
    let (at_ann, at_bob) = (ann.daemon(), bob.daemon());
    let added = ann.overlane_reading(
        ["contact", "add", "bob", "-"],
        out(&bob, "invite").as_bytes(),
    );
    assert_eq!(added.code, 0, "{added:?}");
    out(&ann, "health --wait 60 --links 1");
    eventually(|| run(&bob, &format!("contact add ann {}", &at_ann.did()[..8])).code == 0);

    for to in [
        "Bob",
        &format!(" {}\r\n", id(&bob, "peer_id")),
        &at_bob.did()[..6],
    ] {
        let sent = ann
            .overlane(["send", to, "hello", "--wait", "60", "--json"])
            .json();
        assert_eq!(
            (text(&sent["state"]), text(&sent["to_name"])),
            ("delivered", "bob")
        );
        assert_eq!(sent["to"], at_bob.did());
    }
    assert!(out(&bob, "queue list --from ann").contains("ann"));
    assert_eq!(
        object(&bob, "recv --from ann --count 1")["from_name"],
        "ann"
    );
    assert_eq!(object(&bob, "recv --count 1")["from_name"], "ann");
    assert_eq!(
        object(&ann, "outbox list --to bob")["messages"],
        Value::Array(Vec::new())
    );
    assert_eq!(object(&ann, "peer ping bob")["did_name"], "bob");
    assert_eq!(object(&ann, "route bob")["hops_names"][at_bob.did()], "bob");
    assert_eq!(object(&ann, "status")["links"][0]["peer_name"], "bob");
    assert_eq!(object(&ann, "doctor peer bob")["finding"], "good");
    let peers = out(&ann, "peer list");
    assert!(
        peers.contains("bob") && !peers.contains(at_bob.did()),
        "{peers}"
    );

    out(&ann, "group create team");
    out(
        &bob,
        &format!("group join {}", out(&ann, "group invite team bob").trim()),
    );
    out(&ann, "group post team hi");
    assert_eq!(
        object(&bob, "group log team --follow --count 1")["author_name"],
        "ann"
    );
    out(&ann, &format!("group post team {}", at_ann.did()));
    let log = out(&bob, "group log team --follow --count 2");
    assert!(
        log.contains("ann") && log.trim().ends_with(at_ann.did()),
        "a body is never changed: {log}"
    );
    out(&ann, "group remove team bob");
    out(&ann, "contact block bob");
    run(&ann, "group invite team bob --json").is_refused(2, "contact/blocked");
}

#[test]
#[ignore = "slow"]
fn cli_refused_on_a_link_that_stays_up() {
    for refusing in Refusing::BOTH {
        let pair = refusing.pair();
        let (here, there, to) = (&pair.here, &pair.there, pair.receiver.did());
        out(here, "health --wait 60 --links 1");
        // The first message travels alone, the second in a bundle, the third in several.
        fs::write(here.dir.path().join("large"), vec![7; 300_000]).expect("written");
        for message in ["first", "second --receipt", "--file large"] {
            send_is_rejected(here, &format!("{to} {message}"));
        }
        assert!(
            run(here, &format!("send {to} x"))
                .out
                .contains("does not accept")
        );
        assert_rejected(&object(here, "outbox list --failed")["messages"][0]);
        let single = run(here, &format!("transaction {to} single --json"));
        single.is_refused(3, "delivery/refused");
        for options in [
            "--plain",
            "--class=control",
            "--class=storage",
            "--class=e2e",
        ] {
            let before = refusals(there);
            out(here, &format!("transaction {to} x {options}"));
            eventually(|| refusals(there) > before);
        }
        assert_eq!(pair.drain(), "");

        let back = format!("send {} question --receipt --wait 60", pair.sender.did());
        assert_eq!(object(there, &back)["state"], "delivered");
        out(here, &format!("peer ping {to}"));

        refusing.relent(there, pair.sender.did());
        assert_eq!(
            pair.send(&["welcome", "--wait", "60"])["state"],
            "delivered"
        );
        assert_eq!(
            pair.drain(),
            "welcome\n",
            "nothing that was rejected arrives later"
        );
    }
}

#[test]
#[ignore = "slow"]
fn cli_refused_through_a_relay_and_still_relayed_for() {
    for refusing in Refusing::BOTH {
        let (sender, relay) = (Place::with_node(), Place::with_node());
        let receiver = refusing.node(&id(&sender, "did"));
        // Neither end may have a second link, so everything between them crosses the relay.
        let _sender = daemon_with(&sender, "links.max=1");
        let (at_relay, at_receiver) = (relay.daemon(), daemon_with(&receiver, "links.max=1"));
        link(&sender, &at_relay);
        link(&receiver, &at_relay);
        let ping = format!("peer ping {} --json", at_receiver.did());
        eventually(|| run(&sender, &ping).json()["hops"] == 2);
        send_is_rejected(&sender, &format!("{} hello", at_receiver.did()));
        assert_eq!(out(&receiver, "recv --timeout 0"), "");

        out(&relay, &format!("contact block {}", id(&sender, "did")));
        refusing.relent(&receiver, &id(&sender, "did"));
        let sent = object(
            &sender,
            &format!("send {} again --wait 60", at_receiver.did()),
        );
        assert_eq!(sent["state"], "delivered");
    }
}

#[test]
#[ignore = "slow"]
fn cli_refused_as_mail_and_notified_by_mail() {
    for refusing in Refusing::BOTH {
        let (sender, holder) = (Place::with_node(), Place::with_node());
        let receiver = refusing.node(&id(&sender, "did"));
        let (mut at_sender, at_holder) = (sender.daemon(), holder.daemon());
        link(&sender, &at_holder);
        eventually(|| object(&sender, "inbox list")["holders"][0]["did"] == at_holder.did());
        let to = id(&receiver, "did_key");
        let sent = object(&sender, &format!("send {to} hello --wait 60"));
        assert_eq!(sent["state"], "held", "{sent}");
        out(&sender, &format!("transaction {to} single"));
        at_sender.running.terminate();

        let _receiver = receiver.daemon();
        link(&receiver, &at_holder);
        eventually(|| refusals(&receiver) >= 2);
        assert_eq!(out(&receiver, "recv --timeout 0"), "");

        let _sender = sender.daemon();
        let shown = run(
            &sender,
            &format!("outbox show {} --wait 90 --json", text(&sent["id"])),
        );
        assert_rejected(&shown.json());
    }
}

#[test]
#[ignore = "slow"]
fn cli_refused_in_a_group_and_at_a_reference_until_accepted() {
    for refusing in Refusing::BOTH {
        let pair = refusing.pair();
        let (here, there) = (&pair.here, &pair.there);
        out(here, "health --wait 60 --links 1");
        out(here, "group create team");
        let ticket = out(here, &format!("group invite team {}", pair.receiver.did()));
        out(there, &format!("group join {}", ticket.trim()));
        out(here, "group post team secret");
        let post = object(there, "group log team --follow --count 1");
        assert_eq!(
            (&post["text"], &post["hidden"]),
            (&Value::Null, &Value::Bool(true))
        );
        assert!(out(there, "group log team").contains("hidden"));

        let fetch = |from: &Place, to: &Place| {
            fs::write(from.dir.path().join("shared"), "contents").expect("written");
            let ticket = object(from, "share shared");
            run(to, &format!("fetch {} -o fetched", text(&ticket["ticket"])))
        };
        let refused = fetch(there, here);
        assert!(
            refused.code != 0 && refused.err.contains("does not accept"),
            "{refused:?}"
        );
        assert!(!here.dir.path().join("fetched").exists());
        assert_eq!(fetch(here, there).code, 0, "answers to our own calls pass");

        refusing.relent(there, pair.sender.did());
        assert_eq!(objects(there, "group log team")[0]["text"], "secret");
        assert_eq!(fetch(there, here).code, 0);
    }
}
