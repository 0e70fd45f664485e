//! Servers, and members behind routers that do not let every pair link.

use overlane_sim::{Deliveries, Faults, Internet, Sim, SimConfig};

use crate::catch;

fn quiet(seed: u64, has_plain_chord: bool) -> Sim<'static> {
    let config = SimConfig {
        nodes: 16,
        minutes: 1,
        seed,
        faults: Faults::none(),
        messages_per_minute: 1,
        mails_per_minute: 0,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    };
    let mut internet = Internet::default();
    internet.has_plain_chord = has_plain_chord;
    Sim::new(config).unwrap().with_internet(internet)
}

#[test]
#[ignore = "slow"]
fn sim_every_pair_delivers_unless_nodes_assume_that_all_can_link() {
    let seed = catch("plain-chord", 1, &["every pair delivers"], |seed| {
        quiet(seed, true)
    });
    assert_eq!(quiet(seed, false).run(|_| ()).first, [], "seed {seed}");
}

#[test]
#[ignore = "slow"]
fn sim_every_workload_survives_faults_behind_routers() {
    let config = SimConfig {
        nodes: 10,
        minutes: 2,
        ..SimConfig::default()
    };
    let sim = Sim::new(config)
        .unwrap()
        .with_deliveries(Deliveries::new(10))
        .unwrap();
    let report = sim.with_internet(Internet::default()).run(|_| ());
    assert_eq!(report.first, []);
    assert!(
        report.counts.mail.held > 0 && report.counts.groups.came > 0 && report.counts.forwarded > 0
    );
}

#[test]
#[ignore = "slow"]
fn sim_an_attach_from_before_a_restart_makes_no_leaf_of_a_ring_node() {
    let config = SimConfig {
        nodes: 9,
        minutes: 2,
        seed: 510_087,
        messages_per_minute: 5,
        mails_per_minute: 10,
        ..SimConfig::default()
    };
    assert_eq!(
        Sim::new(config)
            .unwrap()
            .with_internet(Internet::default())
            .run(|_| ())
            .first,
        []
    );
}

#[test]
#[ignore = "slow"]
fn sim_a_team_does_not_outlive_its_server_if_spares_are_untested() {
    let mut internet = Internet::default();
    internet.trusts_claims = true;
    let laws = ["an introduced server answers", "every pair delivers"];
    catch("untested-servers", 1, &laws, |seed| {
        quiet(seed, false).with_internet(internet)
    });
}

#[test]
#[ignore = "slow"]
fn sim_copies_at_servers_survive_every_fault() {
    let config = SimConfig {
        nodes: 8,
        minutes: 1,
        messages_per_minute: 1,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    };
    let sim = Sim::new(config).unwrap().with_internet(Internet::default());
    let report = sim.with_private_overlay().run(|_| ());
    assert_eq!(report.first, []);
    assert!(report.counts.mail.held > 0);
}
