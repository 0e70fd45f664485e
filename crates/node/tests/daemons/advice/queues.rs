//! The advice of `doctor` about the outbox and the receive queue.

use super::{PROGRAM, User, hint};

#[test]
#[ignore = "slow"]
fn cli_expired_messages_are_retried_once_whichever_end_advises_it() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    for adviser in [&ann, &hub] {
        hub.ok("stop");
        // A retry gets the same lifetime, which must suffice for its delivery.
        let id = ann.field("send hub late --ttl 10s --wait 0", "/id");
        ann.sees("outbox list --failed", &id);
        hub.ok("start");
        hub.gets(&ann, &[]);
        // The recipient cannot know what became of the message, so it refers to the sender's own advice.
        let said = if std::ptr::eq(adviser, &hub) {
            ann.paste_from_afar(&hint(&hub.sees("doctor", "on the sender"), "doctor"))
        } else {
            ann.sees("doctor", "outbox retry")
        };
        let retry = hint(&said, "outbox retry");
        ann.paste_from_afar(&retry);
        ann.shell(&format!("OVERLANE_HOME=home {retry}"));
        hub.gets(&ann, &["late"]);
        ann.is_rid_of("outbox retry");
    }
}

#[test]
#[ignore = "slow"]
fn cli_discarding_expired_messages_ends_their_warning() {
    let hub = User::hub();
    let ben = hub.colleague("ben");
    let ann = hub.colleague("ann");
    ann.sees("member list", "ben");
    ben.ok("stop");
    hub.ok("stop");
    let ids = [(); 2].map(|()| ann.field("send hub late --ttl 2s --wait 0", "/id"));
    // The first one may end last, because its mail must be withdrawn.
    for id in &ids {
        ann.sees("outbox list --failed", id);
    }
    let discard = format!("outbox discard {}", ids[0]);
    assert_eq!(ann.json(&discard)["messages"], 1);
    assert_eq!(ann.run(&discard).code, 1);
    ann.refused(
        &format!("outbox retry {}", ids[0]),
        "delivery/not_retryable",
    );
    let other = ann.field("send ben late --ttl 2s --wait 0", "/id");
    ann.sees("outbox list --failed", &other);
    // Each command ends the warning about its own destination.
    for _ in 0..2 {
        let said = ann.paste(&ann.prescribed("outbox discard"));
        assert!(said.contains("discarded 1 message"), "{said}");
    }
    ann.is_rid_of("outbox discard");
}

#[test]
#[ignore = "slow"]
fn cli_a_message_that_a_restore_has_lost_is_repeated_under_its_id() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    ann.gets(&hub, &[]);
    ann.ok("backup copy");
    let pay = "send ann pay --id order-7 --wait 60";
    let id = hub.field(pay, "/id");
    ann.restore();
    hub.sees(
        "doctor",
        &format!("lost 1 delivered message, in a loss that began at {id}"),
    );
    let lost = hub.json(&format!("outbox show {id}"));
    assert!(lost["state"] == "unconfirmed" && lost["problem"] == "delivery/lost");
    assert_eq!(hub.field(pay, "/state"), "delivered");
    assert_eq!(ann.field("recv --count 1 --timeout 60", "/id"), id);
    hub.is_rid_of("lost 1 delivered message");
}

#[test]
#[ignore = "slow"]
fn cli_delayed_and_parked_messages_are_retried_or_deleted() {
    let ann = User::started("");
    ann.ok("config set queue.max_failures 2");
    ann.restart();
    for (command, wanted) in [("queue retry", &["job"][..]), ("ack", &[])] {
        ann.ok("send self job");
        for remedy in ["queue retry", command] {
            let id = ann.field("recv --no-ack --count 1 --timeout 60", "/id");
            ann.ok(&format!("nack {id} --delay 10m"));
            ann.paste(&ann.prescribed(remedy).replace("ID", &id));
        }
        ann.gets(&ann, wanted);
        ann.is_rid_of("queue retry");
    }
}

#[test]
#[ignore = "slow"]
fn cli_full_queues_are_drained_as_advised() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.ok("config set queue.max_bytes 30000");
    hub.restart();
    ann.ok("config set outbox.max_bytes 40000");
    ann.restart();
    let bodies = ["a", "b", "c"].map(|letter| letter.repeat(11_000));
    for body in &bodies {
        ann.ok(&format!("send hub {body} --wait 0"));
    }
    hub.paste(&hub.prescribed("recv").replace("5s", "90 --count 3"));
    assert_eq!(hub.downloads(), bodies);
    hub.gets(&ann, &[]);

    hub.ok("stop");
    // The advice names the destination with the most bytes, and not that with the most messages.
    let kept = ["kept"; 4];
    for body in kept {
        ann.ok(&format!("send hub {body} --wait 0"));
    }
    for body in &bodies {
        ann.ok(&format!("send {} {body} --wait 0", "7".repeat(40)));
    }
    ann.paste(&ann.prescribed("outbox cancel"));
    ann.is_rid_of("outbox is full");
    hub.ok("start");
    hub.gets(&ann, &kept);
}

#[test]
#[ignore = "slow"]
fn cli_advice_for_an_application_keeps_its_other_settings() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[]);
    hub.room("news", &[]);
    hub.ok("app add feed --allow ann --group ops --messages --queue-max-bytes 30000 --outbox-max-bytes 40000");
    let settings = || {
        let list = hub.json("app list");
        ["allow", "messages", "groups"].map(|field| list["apps"][0][field].clone())
    };
    let before = settings();
    let bodies = ["a", "b"].map(|letter| letter.repeat(11_000));
    for body in &bodies {
        ann.ok(&format!("send hub {body} --namespace feed --wait 0"));
    }
    let said = hub.sees("doctor", "app add");
    hub.follow(&said, "app add");
    hub.sees("app list", "2 messages");
    hub.follow(&said, "recv");
    assert_eq!(hub.downloads(), bodies);
    ann.ok("stop");
    hub.ok(&format!(
        "send ann {} --namespace feed --wait 0",
        "c".repeat(33_000)
    ));
    hub.follow(&hub.sees("doctor", "its outbox is full"), "app add");
    hub.is_rid_of("app add");
    assert_eq!(settings(), before);

    for command in ["group unsubscribe", "app add"] {
        hub.ok("group subscribe news feed.news");
        hub.paste(&hub.prescribed(command).replace("GROUP", "news"));
        hub.is_rid_of("outside its groups");
    }
    assert_eq!(settings()[..2], before[..2]);
    assert_eq!(settings()[2].as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "needs libfaketime"]
fn cli_a_message_that_a_corrected_clock_has_expired_is_retried_once() {
    let hub = User::started("");
    let ann = User::new();
    let found = ann.shell("ls /usr/lib*/*/faketime/libfaketimeMT.so.1").out;
    let Some(library) = found.lines().next() else {
        return crate::support::skip("libfaketime is not installed");
    };
    ann.paste(&format!(
        "LD_PRELOAD={library} FAKETIME=-9d FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 \
         {PROGRAM}start --listen 127.0.0.1:0"
    ));
    let id = ann.field(&format!("send {} early --wait 0", hub.did()), "/id");
    ann.ok("stop");
    ann.ok(&format!("start {}", hub.ticket("")));
    let retry = ann.prescribed("outbox retry ID").replace("ID", &id);
    let retry_all = ann.prescribed("outbox retry --to");
    ann.paste(&retry);
    ann.shell(&retry);
    ann.shell(&retry_all);
    hub.gets(&ann, &["early"]);
}

#[test]
fn expired_messages_are_counted_until_they_are_resolved() {
    let hub = User::hub();
    hub.colleague("ann").ok("stop");
    let first = hub.field("send ann first --ttl 1s --wait 0", "/id");
    hub.said("send ann second --ttl 1s --wait 0");
    hub.sees("doctor", "2 sent messages expired");
    hub.ok(&format!("outbox discard {first}"));
    let said = hub.sees("doctor", "1 sent message expired");
    hub.follow(&said, "outbox discard");
    hub.is_rid_of("expired or stayed");
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_a_queue_is_drained_on_a_terminal_whatever_fills_it() {
    let ann = User::started("");
    ann.ok("config set queue.max_bytes 30000");
    ann.restart();
    let bodies = ["a", "b", "c"].map(|letter| letter.repeat(13_000));
    let obstacles = [None, Some("queue park ID"), Some("nack ID --delay 1h")];
    for (round, obstacle) in obstacles.into_iter().enumerate() {
        std::fs::write(ann.0.dir.path().join("report.txt"), &bodies[round]).unwrap();
        ann.ok("send self --file report.txt");
        if let Some(command) = obstacle {
            let id = ann.field("recv --no-ack --count 1 --timeout 60", "/id");
            ann.ok(&command.replace("ID", &id));
        }
        ann.mends("queue");
        assert!(ann.downloads() == bodies[..=round], "{obstacle:?}");
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_cancelled_message_brings_no_advice_to_retry_it() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.gets(&ann, &[]);
    hub.ok("stop");
    let id = ann.field("send hub withdrawn --wait 0", "/id");
    ann.ok(&format!("outbox cancel {id}"));
    hub.ok("start");
    hub.gets(&ann, &[]);
    let said = hub.sees("doctor", "on the sender");
    let listed = ann.paste_from_afar(&hint(&said, "outbox list"));
    assert!(listed.contains("cancelled"), "{listed}");
    let referred = ann.paste_from_afar(&hint(&said, "doctor"));
    assert!(!(said + &referred).contains("outbox retry"));
}
