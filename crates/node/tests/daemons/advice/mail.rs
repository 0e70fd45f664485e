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
    let taken = ann.paste(&ann.prescribed("recv --timeout 5s"));
    for body in &bodies {
        assert_eq!(taken.matches(body).count(), 1);
    }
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
