//! A team's ordinary life. A regression test is the list of steps to which a failure has shrunk.

use overlane_sim::{BrokenLife, Coverage, Life};

/// Asserts that a life keeps every promise, and that it has really checked this one.
fn assert_keeps(promise: &str, steps: &str) {
    let life: Life = steps.parse().unwrap();
    let result = life.run();
    assert_eq!(result.report.first, [], "{}", life.command());
    assert!(result.coverage.promises[promise] > 0, "{}", life.command());
}

#[test]
fn sim_promised_mail_arrives() {
    assert_keeps(
        "the sender may leave",
        "ann sends ben 100 bytes; ben stays online",
    );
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
