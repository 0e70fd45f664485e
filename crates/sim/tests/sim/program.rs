//! The `overlane-sim` program, as a user runs it.

use std::process::{Command, Output};

use serde_json::Value;

fn run(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_overlane-sim"));
    command.args(arguments).output().unwrap()
}

#[test]
fn cli_a_violation_sets_the_exit_code_and_names_its_command() {
    let steps = "ann queues 120 bytes for ben";
    let passed = run(&["--life", "--steps", steps]);
    assert!(passed.status.success(), "{passed:?}");
    assert!(
        passed.stdout.starts_with(b"seed 0 passed: 0 violations"),
        "{passed:?}"
    );

    let failed = run(&[
        "--life",
        "--broken",
        "hasty-runs",
        "--steps",
        steps,
        "--json",
    ]);
    assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    let result: Value = serde_json::from_slice(&failed.stdout).unwrap();
    assert_eq!(
        result["command"],
        format!("overlane-sim --life --broken hasty-runs --steps '{steps}'")
    );
}

#[test]
fn cli_a_defect_that_the_run_cannot_show_is_refused_with_its_remedy() {
    for (arguments, remedy) in [
        ("--broken plain-chord", "only shows with --internet"),
        ("--broken kept-mail", "only shows with --life"),
        ("--life --broken plain-chord", "takes one of hasty-runs"),
        ("--broken nothing", "early-release"),
    ] {
        let refused = run(&Vec::from_iter(arguments.split(' ')));
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains(remedy),
            "{refused:?}"
        );
    }
}
