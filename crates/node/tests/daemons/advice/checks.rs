//! Every check of a running node, with the test that follows its advice, and the tests that fit no other module.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::User;

/// The checks whose advice a test of this module's siblings, or of this one, follows.
const FOLLOWED: &[(&str, &str)] = &[
    (
        "access",
        "cli_the_review_after_a_restore_takes_back_each_kind_of_access",
    ),
    (
        "app",
        "cli_advice_for_an_application_keeps_its_other_settings",
    ),
    (
        "custody",
        "cli_mail_that_waits_for_a_full_queue_is_taken_once",
    ),
    (
        "delegation",
        "cli_a_delegated_node_gets_its_delegation_as_advised",
    ),
    (
        "delivery",
        "cli_a_removal_is_completed_or_undone_as_advised",
    ),
    (
        "expired",
        "cli_expired_messages_are_retried_once_whichever_end_advises_it",
    ),
    (
        "expiry",
        "cli_a_message_that_a_corrected_clock_has_expired_is_retried_once",
    ),
    (
        "exposures",
        "cli_an_exposed_port_without_a_service_or_from_a_backup_is_closed_as_advised",
    ),
    ("failing", "cli_a_failing_message_is_shown_and_parked"),
    (
        "governance",
        "cli_a_team_is_taken_off_its_server_as_advised",
    ),
    ("groups", "cli_a_group_is_wound_up_as_advised"),
    ("identity", "cli_a_copied_home_is_replaced_by_a_new_one"),
    ("leaf", "cli_a_higher_limit_lets_a_refused_leaf_in"),
    ("leaves", "cli_a_higher_limit_lets_a_refused_leaf_in"),
    (
        "links",
        "cli_a_lone_node_gains_peers_and_drops_one_that_is_gone",
    ),
    ("live", "cli_live_messages_without_a_listener_are_watched"),
    (
        "lost",
        "cli_a_message_that_a_restore_has_lost_is_repeated_under_its_id",
    ),
    ("outbox", "cli_full_queues_are_drained_as_advised"),
    ("overlay", "cli_a_removal_is_completed_or_undone_as_advised"),
    (
        "parked",
        "cli_delayed_and_parked_messages_are_retried_or_deleted",
    ),
    (
        "peers",
        "cli_a_peer_of_another_overlay_is_dropped_and_a_stranger_is_invited",
    ),
    (
        "queue",
        "cli_a_queue_is_drained_on_a_terminal_whatever_fills_it",
    ),
    (
        "queues",
        "cli_undecryptable_queues_are_regained_or_discarded",
    ),
    (
        "records",
        "cli_a_damaged_replay_record_is_cleared_and_the_node_runs_again",
    ),
    ("references", "cli_an_unattached_reference_is_revoked"),
    (
        "refused",
        "cli_a_refused_node_gets_in_as_either_end_advises",
    ),
    (
        "restore",
        "cli_a_restored_node_finds_its_missing_messages_at_their_sender",
    ),
    ("senders", "cli_full_queues_are_drained_as_advised"),
    (
        "set_aside",
        "cli_a_removed_members_mail_is_set_aside_and_released_as_either_node_advises",
    ),
    (
        "skipped",
        "cli_a_cancelled_message_brings_no_advice_to_retry_it",
    ),
    (
        "store",
        "cli_lost_stores_are_recovered_without_repeating_a_message",
    ),
    (
        "suspension",
        "cli_the_review_after_a_restore_takes_back_each_kind_of_access",
    ),
    (
        "team",
        "cli_an_owner_follows_doctor_to_names_and_a_recovery_key",
    ),
    (
        "ticket",
        "cli_an_expired_shared_ticket_is_extended_or_revoked",
    ),
];

/// The other checks, by the reason why no test follows their advice.
const NOT_FOLLOWED: &[(&str, &[&str])] = &[
    (
        "it suggests no command of this program",
        &[
            "clock",
            "clocks",
            "copies",
            "daily_keys",
            "disk",
            "filesystem",
            "holders",
            "protocol",
            "socket",
            "sql",
            "unplaced",
        ],
    ),
    (
        "its commands only show or explain something",
        &[
            "application",
            "consumers",
            "log",
            "nat",
            "ports",
            "refusals",
            "ring",
            "rollback",
            "ways",
        ],
    ),
    (
        "it needs a bug, a month, a particular disk or another server",
        &[
            "absent",
            "checks",
            "database",
            "encryption",
            "ice",
            "mail",
            "room",
        ],
    ),
];

/// The text of every file in a folder of this workspace's crates.
fn sources(folder: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(folder);
    let files = fs::read_dir(folder).expect("a folder");
    let read = |file: std::io::Result<fs::DirEntry>| fs::read_to_string(file?.path());
    files.map(|file| read(file).expect("a file")).collect()
}

#[test]
fn every_check_has_a_test_of_its_advice_or_a_reason() {
    let source = sources("daemon/src/api/checks");
    let calls = source.split("Step::good(").skip(1);
    let names = calls.filter_map(|call| call.trim_start().strip_prefix('"')?.split('"').next());
    // That check has its name in a constant.
    let checks = BTreeSet::from_iter(names.chain(["overlay"]));
    let mut listed = BTreeSet::from_iter(FOLLOWED.iter().map(|(check, _)| *check));
    listed.extend(NOT_FOLLOWED.iter().flat_map(|(_, checks)| checks.iter()));
    assert_eq!(
        Vec::from_iter(checks.symmetric_difference(&listed)),
        [&""; 0]
    );

    let tests = sources("node/tests/daemons/advice");
    for (check, test) in FOLLOWED {
        assert!(tests.contains(&format!("fn {test}()")), "{check}: {test}");
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_failing_message_is_shown_and_parked() {
    let ann = User::started("");
    ann.ok("send self poison");
    ann.ok("send self next");
    let id = ann.field("recv --no-ack --count 1 --timeout 60", "/id");
    ann.ok(&format!("nack {id} --delay 1h --reason malformed"));
    let commands = ann.commands_of("failing");
    assert!(ann.paste(&commands[0]).contains("malformed"));
    ann.paste(commands.last().unwrap());
    ann.passes("failing");
    ann.gets(&ann, &["next"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_higher_limit_lets_a_refused_leaf_in() {
    let hub = User::hub();
    hub.ok("config set leaves.max 1");
    hub.restart();
    let start = format!("start --leaf {}", hub.ticket("--uses 2"));
    let [first, second] = [(); 2].map(|()| User::new());
    first.ok(&start);
    hub.gets(&first, &[]);
    second.run(&start);
    hub.paste(&hub.commands_of("leaves")[0].replace("NUMBER", "2"));
    hub.restart();
    hub.gets(&second, &[]);
    hub.passes("leaves");
    second.passes("leaf");
}

#[test]
#[ignore = "slow"]
fn cli_live_messages_without_a_listener_are_watched() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    let send = "send hub 21 --live --namespace heat";
    hub.repeat("doctor", |said| {
        ann.run(send);
        said.contains("found no listener")
    });
    let watch = hub.prescribed("recv --live") + " --count 1 --timeout 90";
    std::thread::scope(|scope| {
        let watcher = scope.spawn(|| hub.paste(&watch));
        ann.repeat(send, |_| watcher.is_finished());
        assert!(watcher.join().unwrap().starts_with("21"));
    });
}

#[test]
#[ignore = "slow"]
fn cli_a_restored_node_finds_its_missing_messages_at_their_sender() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    ann.gets(&hub, &[]);
    ann.ok("backup copy");
    let id = hub.field("send ann pay --wait 60", "/id");
    ann.restore();
    ann.gets(&hub, &[]);
    let said = ann.sees("doctor", "on their machines");
    let listed = hub.paste_from_afar(&super::hint(&said, "outbox list --failed"));
    assert!(listed.contains(&id), "{listed}");
}
