//! Programs that open a node, do one thing and exit.

use overlane_sim::{Internet, Report, ShortRuns, Sim, SimConfig};

fn run(seed: u64, internet: Option<Internet>, is_hasty: bool) -> Report {
    let config = SimConfig {
        nodes: 7,
        minutes: 1,
        seed,
        ..SimConfig::default()
    };
    let mut settings = ShortRuns::default();
    settings.is_hasty = is_hasty;
    let sim = internet
        .into_iter()
        .fold(Sim::new(config).unwrap(), Sim::with_internet);
    sim.with_short_runs(settings).unwrap().run(|_| ())
}

#[test]
#[ignore = "slow"]
fn sim_short_programs_take_effect_over_a_slow_line() {
    for seed in 1..=3 {
        for internet in [None, Some(Internet::default())] {
            assert_eq!(run(seed, internet, false).first, [], "seed {seed}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn sim_short_programs_fail_on_a_node_that_does_not_wait() {
    let report = run(1, None, true);
    for law in ["a start uses the current state", "a stop hands over"] {
        assert!(
            report.first.iter().any(|violation| violation.law == law),
            "{:?}",
            report.first
        );
    }
}

#[test]
#[ignore = "slow"]
fn sim_short_programs_have_the_same_trace_alone_and_in_a_sweep() {
    let alone = std::thread::spawn(|| run(2, None, false)).join().unwrap();
    run(1, None, false);
    assert_eq!(run(2, None, false), alone);
}
