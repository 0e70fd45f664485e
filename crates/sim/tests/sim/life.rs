//! A team's ordinary life. A regression test is the list of steps to which a failure has shrunk.

use overlane_sim::{BrokenLife, Coverage, Life};

/// Asserts that a life keeps every promise, and that it has really checked this one.
fn assert_keeps(promise: &str, steps: &str) {
    let life: Life = steps.parse().unwrap();
    let result = life.run();
    assert_eq!(result.report.first, [], "{}", life.command());
    let checks = result.coverage.promises.get(promise);
    assert!(checks > Some(&0), "{}", life.command());
}

/// A first contact follows other rules than a conversation.
const MEETING: &str = "ben starts; ann sends ben 100 bytes; ben stops";

#[test]
fn sim_refused_mail_blocks_no_promised_mail() {
    assert_keeps(
        "the sender may leave",
        "ann sends ben an invoice of 9 bytes; ann sends ben 810 bytes; ben refuses invoices; ben stays online",
    );
}

#[test]
fn sim_a_send_after_a_start_waits_for_a_new_name() {
    assert_keeps(
        "a start uses the current state",
        "ben is renamed; ann queues 9 bytes for the name of ben and then for the account; ben stays online",
    );
}

#[test]
fn sim_a_repeating_relay_doubles_no_live_message_across_kills() {
    assert_keeps(
        "live messages are fresh, and never repeated",
        "ann starts; ben starts; ann streams 10 live messages to ben; ben is killed; ben starts; 3 seconds pass; \
         servers repeat live frames; ann streams 10 live messages to ben; ann is killed; \
         ann streams 10 live messages to ben; servers repeat live frames",
    );
}

#[test]
#[ignore = "slow"]
fn sim_a_home_goes_back_in_time_without_a_command() {
    // Ann is an administrator, so a restore suspends her access.
    for step in [
        "ben is reverted after an exchange with server",
        "ben is reverted after an exchange with ann",
        "ben is restored after an exchange with server",
        "ann is restored after an exchange with server",
        "ben has 200 kbit/s; ben loses 20 packets in 1000; ben is reverted after an exchange with ann",
        "ben has a round trip of 600 ms; ben is restored after an exchange with ann",
    ] {
        let steps = format!("{MEETING}; {step}; ann sends ben 100 bytes; ben stays online");
        assert_keeps("a home may go back in time", &steps);
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_repeat_between_leaves_finds_its_message_lost() {
    // The seed decides whether the sender has just started, and whether the destination has.
    for (seed, step) in (1..).zip([
        "ben is reverted before ann repeats a message",
        "ben is restored before ann repeats a message",
        "ann is restored before ben repeats a message",
        "the team has 2 servers; ben is reverted before ann repeats a message",
        "ann is a tab; ben is restored before ann repeats a message",
        "ben has 200 kbit/s; ann has a round trip of 600 ms; ben is restored before ann repeats a message",
    ]) {
        let steps = format!("the seed is {seed}; ann becomes a leaf; ben becomes a leaf; {step}");
        assert_keeps("a retry is safe", &steps);
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_room_outlasts_its_hosts_restart_and_a_failover() {
    for trouble in [
        "server is killed; server starts",
        "server stops; 20 seconds pass; server starts",
        "cat owns the group; cat enters the room; cat is killed",
        "the team has 2 servers; ann leaves the room; ann enters the room",
    ] {
        let steps = format!(
            "ann enters the room; ben enters the room; {trouble}; the room settles; ann sends the room 5 live messages; \
             ben leaves the room"
        );
        assert_keeps("presence shows who is here", &steps);
    }
}

/// Each of these lives has once broken its promise.
const REGRESSIONS: &[(&str, &str)] = &[
    (
        "a stop hands over",
        "the seed is 1001774; the team has 3 servers; ann has a round trip of 420 ms; ben has a round trip of 152 ms; \
         ben needs 4014 ms to dial and 3014 ms to link; ben starts; ann sends ben 100 bytes; ben stops; ben posts 1 times; \
         server posts 1 times; ben reads the group; server posts 1 times; ann queues 1100 readings for ben",
    ),
    (
        "a stop hands over",
        "servers keep 24 mails for 24 hours; ann has a round trip of 140 ms; ann needs 0 ms to dial and 3500 ms to link; \
         ben has a round trip of 460 ms; ben starts; ann sends everyone 4800 bytes; ann cancels the last message to ben",
    ),
    (
        "a stop hands over",
        "cat is restored after an exchange with server; ben queues 8100 readings for cat; ben starts; ben posts 2 times; \
         all sleep for 7 hours; server refuses invoices; cat posts 2 times; ben stops",
    ),
    (
        "a stop hands over",
        "the seed is 970988; ann has a round trip of 300 ms; cat is restored after an exchange with ben; \
         ann needs 0 ms to dial and 3400 ms to link; ann sends cat 820 bytes; ben queues 490 readings for cat; \
         cat asks ann for 0 bytes",
    ),
    (
        "a periodic job empties its outbox",
        "the seed is 940428; the team has 3 servers; ann is a tab; ann has a round trip of 582 ms; \
         ann is cut off for 10 seconds; ann queues 31 readings for ben; 12 seconds pass; ann runs a periodic job",
    ),
    (
        "ended mail frees its room",
        "ann has 160 kbit/s; cat sends ann 640000 bytes that expire in 48 seconds; all sleep for 3 hours; \
         ann receives for 1600 ms; cat stays online",
    ),
    (
        "ended mail frees its room",
        "servers keep 24 mails for 24 hours; cat starts; ann sends cat 100 bytes; cat stops; \
         ann sends cat 550 bytes that expire in 280 seconds; ann sends cat 640000 bytes that expire in 49000 seconds; \
         ann sends cat 70 bytes; all sleep for 13 hours; all sleep for 2 hours; ann sends cat 12 bytes",
    ),
    (
        "ended mail frees its room",
        "servers keep 24 mails for 24 hours; ann sends cat 100 bytes; ann sends cat 550 bytes that expire in 280 seconds; \
         ann sends cat 640000 bytes that expire in 49000 seconds; all sleep for 13 hours; ann sends cat 34000 bytes; \
         all sleep for 2 hours; ann sends cat 12 bytes",
    ),
    (
        "a periodic job empties its outbox",
        "the seed is 911059; ann is a tab; ann has a round trip of 569 ms; ben has a round trip of 69 ms; \
         ben has 7000 kbit/s; ben needs 0 ms to dial and 520 ms to link; ben starts; ann sends ben 100 bytes; ben stops; \
         1 guests join the team; 2 guests join the team; ann sends ben 440 bytes; 1 guests join the team; \
         ann removes a guest; ann sends ben 60000001 bytes; 2 guests join the team; ann is cut off for 10 seconds; \
         ann queues 1100 readings for ben; 12 seconds pass; ann runs a periodic job",
    ),
    (
        "arrived means delivered",
        "the seed is 911355; ben has a round trip of 150 ms; ann has a round trip of 470 ms; ann starts; \
         ben sends ann 100 bytes; ann stops; ann reads without acknowledging; all sleep for 7 hours; \
         all sleep for 7 hours; ann stays online; all sleep for 15 hours; ben stays online",
    ),
    (
        "a stop hands over",
        "1 guests join the team; ann sends ben 720 bytes; ben leaves the group; ann is cut off for 38 seconds; \
         cat sends ben 100 bytes; ann removes a guest; ann sends ben 85 bytes",
    ),
    (
        "a stop hands over",
        "the seed is 901867; ben has a round trip of 279 ms; cat sends ben 140 bytes; ben runs a periodic job; \
         all sleep for 27 hours; ben queues 2 readings for cat; ben sends cat 130 bytes; ben sends cat 19 bytes; \
         cat stays online; ben queues 49 readings for cat",
    ),
    (
        "ended mail frees its room",
        "the seed is 800995; the team has 2 servers; ann is a tab; ann has a round trip of 307 ms; ann has 255 kbit/s; \
         ben has a round trip of 192 ms; ben starts; ann sends ben 100 bytes; ben stops; ann sends ben 442384 bytes; \
         ann cancels all messages to ben before the server is restored; ann stays online",
    ),
    (
        "the sender may leave",
        "the seed is 300024; all routers are ordinary; ann has a round trip of 77 ms; ben is a tab; \
         ben has a round trip of 78 ms; ben has 161 kbit/s; ben starts; ann sends ben 100 bytes; ben stops; ben starts; \
         cat starts; cat streams 59 live messages to ben; server stops; server starts; ben sends ann 607 bytes",
    ),
    (
        "a home may go back in time",
        "the seed is 5007; ann is reverted after an exchange with ben; ann stays online",
    ),
    (
        "a periodic job empties its outbox",
        "the seed is 200050; cat has a round trip of 372 ms; cat needs 0 ms to dial and 2700 ms to link; \
         cat is cut off for 10 seconds; cat sends everyone 54 bytes; 12 seconds pass; cat runs a periodic job",
    ),
    (
        "a start uses the current state",
        "the seed is 200077; ann owns the group; ben has a round trip of 370 ms; ben has 360 kbit/s; \
         ann sends ben 370000 bytes; server posts 1 times; ben reads the group",
    ),
    (
        "a start uses the current state",
        "the seed is 102485; ben has 360 kbit/s; ann sends ben 390000 bytes; server posts 1 times; ben reads the group",
    ),
    (
        "a stop hands over",
        "the seed is 191; the team has 2 servers; cat asks ben for 10 bytes",
    ),
    (
        "a stop hands over",
        "the seed is 186; the team has 3 servers; ben asks ann for 10 bytes",
    ),
    (
        "a stop hands over",
        "cat queues 12000 readings for ann; ann limits the receive queue to 80000 bytes; ann sends cat 51000 bytes; \
         cat receives for 1800 ms; ann stays online",
    ),
    (
        "a stop hands over",
        "cat limits the receive queue to 84000 bytes; ben queues 9100 readings for cat; cat sends ben 84000 bytes; \
         ben receives for 1100 ms; cat stays online",
    ),
    (
        "a start uses the current state",
        "ann has a round trip of 450 ms; ann starts; ann sends everyone 120 bytes; cat asks server for 240 bytes",
    ),
    (
        "a start uses the current state",
        "the seed is 82; the team has 2 servers; ben asks ann for 10 bytes",
    ),
    (
        "a start uses the current state",
        "the seed is 101608; the team has 2 servers; ben asks cat for 0 bytes",
    ),
    (
        "a start uses the current state",
        "the seed is 101511; the team has 3 servers; server posts 1 times; ben reads the group",
    ),
    (
        "nobody waits for an absent peer",
        "the seed is 101453; the team has 3 servers; servers keep 16 mails for 24 hours; cat has a round trip of 129 ms; \
         ann needs 2132 ms to dial and 7262 ms to link; ann starts; cat sends ann 100 bytes; cat sends ann 120000 bytes; \
         cat sends ann 30000 bytes; ann stops; ann receives for 1300 ms",
    ),
    (
        "a start uses the current state",
        "cat is removed from the group; server posts 1 times; ben is removed from the group; all sleep for 4 hours; \
         ann reads the group",
    ),
    (
        "a stop hands over",
        "ben owns the group; ann has a round trip of 49 ms; ann starts; ben posts 2 times; ann posts 1 times; ann stops",
    ),
    (
        "the sender may leave",
        "ann sends ben an invoice of 100 bytes; ann accepts invoices; ann sends ben an invoice of 100 bytes; \
         ben gets the next mail 20 seconds late; ben stays online",
    ),
    (
        "a stop hands over",
        "the seed is 100110; the team has 2 servers; servers keep 12 mails for 24 hours; ann owns the group; \
         ann has a round trip of 264 ms; cat sends ann 30721 bytes; ann receives for 273 ms; \
         ann queues 24 readings for ben; cat queues 54 readings for ben; ann reads the group",
    ),
    (
        "a removed member reads nothing new",
        "ben owns the group; ben is cut off for 39 seconds; cat is removed from the group; 40 seconds pass; \
         ben runs a periodic job; server posts 1 times; cat reads the group",
    ),
    (
        "a stop hands over",
        "cat owns the group; cat is cut off for 51 seconds; cat posts 2 times; cat runs a periodic job; \
         40 seconds pass; cat runs a periodic job",
    ),
    (
        "a periodic job empties its outbox",
        "ann is cut off for 10 seconds; ann queues 12000 readings for server; 12 seconds pass; ann runs a periodic job",
    ),
    (
        "ended mail frees its room",
        "servers keep 12 mails for 24 hours; ann sends ben 360000 bytes; ann cancels all messages to ben; \
         ann sends ben 31000 bytes",
    ),
    (
        "ended mail frees its room",
        "servers keep 24 mails for 24 hours; ann sends ben 510000 bytes; ann sends ben 4000 bytes; \
         cat sends ben 14 bytes; ann sends ben 30000 bytes; ann sends ben 21000 bytes that expire in 32000 seconds; \
         all sleep for 169 hours; ann sends ben 100000 bytes",
    ),
    (
        "ended mail frees its room",
        "servers keep 24 mails for 24 hours; ann sends ben 150 bytes; ann cancels the last message to ben; \
         ann sends ben 170000 bytes; ben stays online; all sleep for 34 hours; ann stays online",
    ),
    (
        "ended mail frees its room",
        "servers keep 64 mails for 24 hours; ann sends ben 1600000 bytes; \
         ann sends ben 87 bytes that expire in 28000 seconds; ben stays online; all sleep for 28 hours; \
         ann stays online",
    ),
    (
        "ended mail frees its room",
        "the team has 3 servers; servers keep 24 mails for 24 hours; ann is a tab; ann has 1035 kbit/s; ann starts; \
         ann sends ben 193919 bytes; ann cancels all messages to ben; all sleep for 32 hours; ann sends ben 25 bytes; \
         server is killed 23 ms into the next step for 720 ms; ann sends ben 500000 bytes",
    ),
    (
        "the sender may leave",
        "servers keep 64 mails for 24 hours; ann accepts invoices; ann sends ben 1200000 bytes",
    ),
    (
        "the sender may leave",
        "servers keep 64 mails for 24 hours; ben accepts invoices; ben sends ann 1700000 bytes; ben sends ann 36 bytes",
    ),
    (
        "the sender may leave",
        "ann is restored after an exchange with ben; ben sends ann 98000 bytes; \
         ann limits the receive queue to 100000 bytes; ben sends ann 510 bytes; ann stays online",
    ),
    (
        "the sender may leave",
        "ben is restored after an exchange with ann; ben gets the next mail 17 seconds late; \
         ann queues 1400 readings for ben; ben stays online",
    ),
    (
        "a stop hands over",
        "ben is restored after an exchange with ann; ann sends ben 390 bytes; ann repeats the last send to ben; \
         ann sends ben 50 bytes; ann repeats the last send to ben; ann sends ben 11 bytes; \
         ann repeats the last send to ben; ann posts 84 times; cat sends ben 27000 bytes; \
         cat repeats the last send to ben; ben leaves the group; server posts 1 times; ben reads the group; \
         cat reads the group",
    ),
    (
        "the sender may leave",
        "the seed is 46; the team has 3 servers; ben has a round trip of 166 ms; ann queues 1900000 bytes for ben; \
         ben posts 2 times; ann sends ben 16 bytes",
    ),
    (
        "the sender may leave",
        "the seed is 600307; the team has 3 servers; ann has a round trip of 144 ms; \
         server is killed 417 ms into the next step for 2274 ms; ann sends cat 110 bytes; ann sends cat 32 bytes; \
         ann starts; 4 seconds pass; server stops 860 ms into the next step for 3000 ms; ann sends cat 160000 bytes",
    ),
    (
        "the sender may leave",
        "the seed is 116; the team has 2 servers; ann sends ben 120000 bytes that expire in 3400 seconds",
    ),
    (
        "a periodic job empties its outbox",
        "ann has a round trip of 520 ms; ben has a round trip of 580 ms; ben starts; ann sends everyone 270000 bytes; \
         ann runs a periodic job",
    ),
    (
        "a start uses the current state",
        "the team has 2 servers; ann owns the group; server posts 1 times; ben reads the group",
    ),
    (
        "a start uses the current state",
        "cat is removed from the group; ben is removed from the group; server posts 2 times; \
         ben is invited to the group; cat is invited to the group; ann reads the group",
    ),
    (
        "nobody waits for an absent peer",
        "the seed is 240; the team has 2 servers; ann has a round trip of 87 ms; ann has 504 kbit/s; \
         ann sends server 29 bytes; ann asks cat for 33475 bytes; server receives for 390 ms; \
         ann sends server 89 bytes; ann accepts invoices; cat receives for 150 ms",
    ),
    (
        "a home may go back in time",
        "the seed is 300154; ann has 156 kbit/s; ben needs 2000 ms to dial and 240 ms to link; \
         ann queues 10000 readings for ben; ann limits the outbox to 190000 bytes; ann queues 40 bytes for ben; \
         ann is reverted after an exchange with ben",
    ),
    (
        "a start uses the current state",
        "the seed is 500051; servers keep 24 mails for 24 hours; ben has 310 kbit/s; ann sends everyone 210000 bytes; \
         ann sends ben 640000 bytes; ann sends ben 710000 bytes; ben stays online; server posts 1 times; \
         ben reads the group",
    ),
];

#[test]
#[ignore = "slow"]
fn sim_shrunk_lives_keep_their_promises() {
    for (promise, steps) in REGRESSIONS {
        assert_keeps(promise, steps);
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_life_catches_each_broken_variant() {
    for &broken in BrokenLife::ALL {
        let (promise, steps) = match broken {
            BrokenLife::HastyRuns => (
                "an empty receive means no mail",
                "ben receives for 0 ms; ben has a round trip of 400 ms; ann sends ben 100 bytes; ben receives for 100 ms",
            ),
            BrokenLife::RingMailOnly => ("the sender may leave", "ann sends ben 100 bytes"),
            BrokenLife::ChainedExpiry => (
                "the sender may leave",
                "servers keep 64 mails for 24 hours; ann sends ben 100 bytes that expire in 86400 seconds; \
                 all sleep for 15 hours; ann sends ben 100 bytes; all sleep for 15 hours; ben stays online",
            ),
            BrokenLife::DiscardedEarlyMail => (
                "the sender may leave",
                "ann sends ben 100 bytes; ann sends ben 100 bytes; ben gets the next mail 20 seconds late; ben stays online",
            ),
            BrokenLife::HastyExpiry => (
                "arrived means delivered",
                "ann sends ben 100 bytes that expire in 3600 seconds; ben stays online; all sleep for 2 hours; \
                 ann stays online",
            ),
            BrokenLife::UncheckedCopies => (
                "the sender may leave",
                "ann sends ben 100 bytes before the server is restored; ben stays online",
            ),
            BrokenLife::EvictingServers => (
                "the sender may leave",
                "servers keep 12 mails for 24 hours; ann sends ben 100 bytes; cat sends ben 270000 bytes; \
                 cat sends ben 100 bytes; cat sends ben 100 bytes; cat sends ben 100 bytes; cat sends ben 100 bytes; \
                 ben stays online",
            ),
            BrokenLife::RepeatedLive => (
                "live messages are fresh, and never repeated",
                "servers repeat live frames; ann streams 20 live messages to ben",
            ),
            BrokenLife::KeptMail => (
                "ended mail frees its room",
                "ann sends ben 300000 bytes; ann cancels all messages to ben; ann stays online",
            ),
            BrokenLife::IdleRuns => (
                "a periodic job empties its outbox",
                "ann is cut off for 10 seconds; ann queues 100 bytes for ben; 12 seconds pass; ann runs a periodic job",
            ),
            BrokenLife::AssumedAnswer => (
                "nobody waits for an absent peer",
                "ann is cut off for 15 seconds; ann lists the members",
            ),
            BrokenLife::UnsavedRemoval => (
                "a removed member reads nothing new",
                "cat is removed from the group; server stops; server starts; server posts 1 times; cat reads the group",
            ),
            BrokenLife::SilentMembers => (
                "presence shows who is here",
                "ann enters the room; ben enters the room; ben is killed; the room settles",
            ),
            BrokenLife::OpenRoom => (
                "a room is for its members",
                "ann enters the room; ben enters the room; ben is removed from the group; 5 seconds pass; \
                 ann sends the room 5 live messages",
            ),
            other => panic!("no life is known to catch {other}"),
        };
        let steps = format!("{MEETING}; {steps}");
        assert_keeps(promise, &steps);
        let report = steps
            .parse::<Life>()
            .unwrap()
            .with_broken(broken)
            .run()
            .report;
        assert!(
            report.by_law.contains_key(promise),
            "{broken}: {:?}",
            report.first
        );
    }
}

/// None of these conditions is an exception in the manual.
#[test]
#[ignore = "slow"]
fn sim_a_broken_variant_is_caught_on_ordinary_lines_and_after_old_trouble() {
    const MAIL: &str = "ben receives for 0 ms; ben has a round trip of 400 ms; ann sends ben 100 bytes; ben receives for 100 ms";
    const STOP: &str = "ann queues 120 bytes for ben";
    let hasty = BrokenLife::HastyRuns;
    for (broken, promise, condition, steps) in [
        (
            hasty,
            "an empty receive means no mail",
            "ben loses 1 packets in 1000",
            MAIL,
        ),
        (
            hasty,
            "an empty receive means no mail",
            "ben is a tab",
            MAIL,
        ),
        (hasty, "a stop hands over", "ann has 100000 kbit/s", STOP),
        (hasty, "a stop hands over", "ann has 512 kbit/s", STOP),
        (
            hasty,
            "a stop hands over",
            "ann has a round trip of 400 ms",
            STOP,
        ),
        (
            hasty,
            "a stop hands over",
            "the team has 2 servers; server2 stops; 40 seconds pass",
            STOP,
        ),
        (
            BrokenLife::RingMailOnly,
            "the sender may leave",
            "ben blocks ann; ben unblocks ann",
            "ann sends ben 100 bytes",
        ),
    ] {
        let steps = format!("{MEETING}; {condition}; {steps}");
        assert_keeps(promise, &steps);
        // An earlier step may fail too, but the condition must not excuse the last.
        let life = steps.parse::<Life>().unwrap().with_broken(broken);
        let last = format!("in step {},", steps.split(';').count());
        let violations = life.run().report.first;
        let mut found = violations
            .iter()
            .filter(|violation| violation.law == promise);
        assert!(
            found.any(|violation| violation.words.starts_with(&last)),
            "{}: {violations:?}",
            life.command()
        );
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_restart_of_the_server_neither_stalls_an_upload_nor_keeps_cancelled_mail() {
    for restart in ["stops", "is killed"] {
        let upload = format!(
            "servers keep 64 mails for 24 hours; {MEETING}; ann has 2000 kbit/s; ann starts; 3 seconds pass; \
             server {restart} 4000 ms into the next step for 500 ms; ann sends ben 1500000 bytes"
        );
        assert_keeps("a stop hands over", &format!("{upload}; ann stops"));
        let cancel = "ann cancels all messages to ben; ann stays online";
        assert_keeps("ended mail frees its room", &format!("{upload}; {cancel}"));
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_restored_server_keeps_no_cancelled_mail() {
    assert_keeps(
        "ended mail frees its room",
        "ann sends ben 300000 bytes; ann cancels all messages to ben before the server is restored; ann stays online",
    );
}

#[test]
#[ignore = "slow"]
fn sim_messages_expire_by_their_real_age_after_lonely_wakes() {
    let steps =
        "ann wakes 300 times alone with readings for ben; ben stays online; ann stays online";
    assert_keeps("the sender may leave", steps);
    assert_keeps("arrived means delivered", steps);
}

#[test]
#[ignore = "slow"]
fn sim_turns_suffice_although_a_break_outlasts_the_mail() {
    assert_keeps(
        "arrived means delivered",
        "servers keep 64 mails for 24 hours; ann sends ben 100 bytes; \
         ann sends ben 100 bytes that expire in 86400 seconds; all sleep for 48 hours; ann stays online; \
         ben stays online; ann stays online",
    );
}

/// The nodes' entropy belongs to the thread, which a sweep reuses.
#[test]
fn sim_a_life_has_the_same_trace_alone_and_after_another() {
    let trace = |steps: &str| steps.parse::<Life>().unwrap().run().report.trace;
    let steps = "the seed is 2; ann sends server 100 bytes";
    let alone = std::thread::spawn(move || trace(steps)).join().unwrap();
    assert_ne!(trace("the seed is 1; ann sends server 100 bytes"), alone);
    assert_eq!(trace(steps), alone);
}

#[test]
fn the_guide_lists_each_checked_promise() {
    let guide = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/delivery.md");
    let guide = std::fs::read_to_string(guide).unwrap().to_lowercase();
    let listed = guide.lines().filter_map(|line| {
        let (number, rest) = line.split_once(". **")?;
        number
            .parse::<u32>()
            .ok()
            .and(Some(rest.split_once(".**")?.0))
    });
    let listed = std::collections::BTreeSet::from_iter(listed);
    assert_eq!(listed, Coverage::default().promises.into_keys().collect());
}

/// Set `SIM_SEED` and `SIM_LIVES` to try others.
#[test]
#[ignore = "slow"]
fn sim_lives_keep_every_promise() {
    let setting = |name| {
        std::env::var(name)
            .ok()
            .map(|value| value.parse::<u64>().unwrap())
    };
    let first = setting("SIM_SEED").unwrap_or(1);
    let lives = setting("SIM_LIVES").unwrap_or(Coverage::SWEEP_LIVES_MIN);
    let mut coverage = Coverage::default();
    let mut failures = Vec::new();
    for seed in first..first + lives {
        let life = Life::draw(seed);
        let result = life.run();
        coverage.add(&result.coverage);
        if let Some(violation) = result.report.first.first() {
            println!("seed {seed}: {violation:?}");
            failures.push((life, violation.law));
        }
    }
    println!("{coverage:#?}");
    if let Some((life, law)) = failures.first() {
        panic!(
            "{} lives fail; the first shrinks to: {}",
            failures.len(),
            life.shrink(law).command()
        );
    }
    assert_eq!(coverage.unreached(), [""; 0]);
}

#[test]
#[ignore = "slow"]
fn sim_a_failure_shrinks_to_its_cause() {
    let steps = "cat starts; cat stops; ann has a round trip of 100 ms; ann queues 123 bytes for ben; 3 seconds pass";
    let life = steps
        .parse::<Life>()
        .unwrap()
        .with_broken(BrokenLife::HastyRuns);
    assert_eq!(
        life.shrink("a stop hands over").to_string(),
        "ann queues 120 bytes for ben"
    );
}
