//! The advice of `doctor` about mail, and its probe of the holders.

use super::{PROGRAM, User};

#[test]
#[ignore = "slow"]
fn cli_mail_that_waits_for_a_full_queue_is_taken_once() {
    let hub = User::hub();
    let [ann, ben] = ["ann", "ben"].map(|name| hub.colleague(name));
    ann.gets(&ben, &[]);
    ann.ok("config set queue.max_bytes 30000");
    ann.ok("stop");
    let bodies = ["a", "b", "c"].map(|letter| letter.repeat(11_000));
    for body in &bodies {
        // Without `send`, no outbox could make up for a lost mail.
        ben.ok(&format!("transaction ann {body}"));
    }
    ann.ok("start");
    ann.paste(&ann.prescribed("recv --timeout 5s"));
    assert_eq!(ann.downloads(), bodies);
    ann.is_rid_of("recv --timeout 5s");
    ann.restart();
    ann.gets(&ben, &[]);
}

#[test]
#[ignore = "slow"]
fn cli_the_probe_passes_whoever_is_accepted_and_reaches_no_consumer() {
    for (overlay, ticket, accept) in [("--team", "--confined", false), ("", "", true)] {
        let hub = User::started(&format!("{overlay} --name hub"));
        let ann = User::started(&hub.ticket(ticket));
        if accept {
            ann.ok("config set accept contacts");
        }
        for _ in 0..2 {
            ann.restart();
            ann.sees("doctor", "all mail is collected");
            let mut consumer = ann.0.start(["recv", "--json"]);
            ann.sees("doctor", "1 consumer");
            let said = ann.paste(&format!(
                "{PROGRAM}doctor mail & {PROGRAM}doctor mail; wait"
            ));
            assert_eq!(said.matches("1 of 1 holders returned").count(), 2, "{said}");
            ann.ok("send self marker");
            assert_eq!(consumer.line()["text"], "marker");
            consumer.terminate();
        }
        assert_eq!(ann.json("status")["replay"]["fork"], 0);
    }
}

/// A team in which Ann has left a message for Ben at the hub, and is gone. Cat is an administrator.
fn handover() -> [User; 3] {
    let hub = User::hub();
    let [ann, ben, cat] = ["ann", "ben", "cat"].map(|name| hub.colleague(name));
    hub.ok("member appoint cat");
    cat.sees("member list --json", "\"role\":\"admin\"");
    ben.gets(&ann, &[]);
    ben.ok("stop");
    ann.sees("send ben notes --id notes", "you may leave");
    ann.ok("stop");
    [hub, ben, cat]
}

#[test]
#[ignore = "slow"]
fn cli_a_removed_members_mail_is_set_aside_and_released_as_either_node_advises() {
    for is_at_server in [false, true] {
        let [hub, ben, cat] = handover();
        let said = cat.ok("member remove ann");
        assert!(
            said.contains("set aside 1 uncollected mail") && said.contains("to ben"),
            "{said}"
        );
        hub.sees("doctor", "set aside: 1 mail from");
        hub.restart();
        ben.ok("start");
        ben.sees("doctor", "all mail is collected");
        ben.gets(&hub, &[]);

        let said = if is_at_server {
            hub.paste(&hub.commands_of("set_aside")[0])
        } else {
            cat.sees("doctor", "all mail is collected");
            cat.follow(&said, "member readmit")
        };
        assert!(said.contains("released 1 uncollected mail"), "{said}");
        assert_eq!(ben.texts("recv --count 1 --timeout 90"), ["notes"]);
        hub.passes("set_aside");
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_readmission_discards_mail_only_once_the_server_has_confirmed_that() {
    let [hub, ben, cat] = handover();
    let mail = &cat.json("member remove ann")["set_aside_mail"];
    assert!(
        mail["mails"] == 1 && mail["to"][0] == ben.did() && mail["partial"] == false,
        "{mail}"
    );
    hub.sees("doctor", "set aside: 1 mail from");

    hub.ok("stop");
    let discard = "member readmit ann --discard-mail";
    cat.refused(discard, "overlay/mail_not_discarded");
    assert_eq!(
        cat.json("member remove ann")["set_aside_mail"]["partial"],
        true
    );
    hub.ok("start");
    cat.sees(discard, "discarded 1 uncollected mail");
    hub.repeat("member list", |said| !said.contains("removed"));
    ben.ok("start");
    ben.sees("doctor", "all mail is collected");
    ben.gets(&hub, &[]);
}
