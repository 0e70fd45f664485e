//! Mail, groups and references in the simulator: mail for offline nodes while holders crash, leave
//! and lie; group posts while members come and go; and calls to shared objects.

use overlane_sim::{Act, BrokenDelivery, Deliveries, Faults, Report, Sim, SimConfig};

use crate::{assert_kept, catch, find_seed, run};

/// A ring whose nodes send mail and little else.
fn ring(nodes: usize, minutes: u64, seed: u64) -> SimConfig {
    SimConfig {
        nodes,
        minutes,
        seed,
        messages_per_minute: 2,
        mails_per_minute: 6,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    }
}

/// Runs successive seeds until every counter that `counts` returns has been non-zero.
fn until_all_came<const N: usize>(config: &SimConfig, counts: impl Fn(&Report) -> [u64; N]) {
    let mut all = [0; N];
    for seed in config.seed..config.seed + 6 {
        let config = config.clone();
        let report = run(SimConfig { seed, ..config });
        assert_kept(&report);
        for (all, came) in all.iter_mut().zip(counts(&report)) {
            *all += came;
        }
        if all.iter().all(|&it| it > 0) {
            return;
        }
    }
    panic!("not everything came: {all:?}");
}

/// In this run a store fails while mail is being taken, and the application gets an error. The mail
/// may wait again or the take may be durable anyway; neither is a violation.
#[test]
#[ignore = "slow"]
fn sim_mail_a_failed_take_is_no_holder_loss() {
    find_seed("a failed take", 1, |seed| {
        let config = SimConfig {
            faults: "churn,disk".parse().unwrap(),
            mails_per_minute: 30,
            ..ring(5, 3, seed)
        };
        let mut met = false;
        let tracer = |line: &str| {
            met |= line.contains("could not take mail") && line.ends_with("replay/store_failed");
        };
        let report = Sim::traced(config, tracer).unwrap().run(|_| ());
        assert_kept(&report);
        report.counts.stores_failed > 0 && met
    });
}

#[test]
#[ignore = "slow"]
fn sim_mail_is_taken_once_under_all_faults() {
    let config = SimConfig {
        mails_per_minute: 8,
        ..ring(6, 2, 12)
    };
    until_all_came(&config, |report| {
        let mail = &report.counts.mail;
        [
            mail.held,
            mail.delivered,
            mail.taken,
            mail.left_alone,
            mail.let_go,
            mail.handed_on,
        ]
    });
}

#[test]
#[ignore = "slow"]
fn sim_mail_to_online_nodes_is_not_held() {
    let report = run(SimConfig {
        faults: Faults::none(),
        ..ring(6, 1, 1)
    });
    assert_kept(&report);
    let mail = &report.counts.mail;
    // Mail sent before its sender has joined the ring has no route yet.
    assert!(mail.delivered > 0, "{mail:?}");
    assert_eq!((mail.held, mail.waited), (0, 0), "{mail:?}");
}

#[test]
#[ignore = "slow"]
fn sim_groups_deliver_every_post_only_to_members() {
    let config = SimConfig {
        messages_per_minute: 1,
        mails_per_minute: 0,
        groups: 1,
        ..ring(6, 2, 2)
    };
    until_all_came(&config, |report| {
        let groups = &report.counts.groups;
        [
            groups.groups,
            groups.joined,
            groups.removed,
            groups.posts,
            groups.came,
            groups.caught_up,
        ]
    });
}

/// One host of each group lies in every way that it can, the other is honest.
#[test]
#[ignore = "slow"]
fn sim_groups_survive_a_lying_host() {
    let config = SimConfig {
        messages_per_minute: 1,
        mails_per_minute: 0,
        groups: 2,
        hostile: [Act::Hosts].into_iter().collect(),
        ..ring(7, 2, 1)
    };
    until_all_came(&config, |report| {
        let groups = &report.counts.groups;
        [
            groups.joined,
            groups.removed,
            groups.posts,
            groups.came,
            groups.lies,
            groups.not_taken,
        ]
    });
}

/// References are shared, fetched, called, released and revoked while nodes crash, stores fail and
/// links break.
#[test]
#[ignore = "slow"]
fn sim_references_serve_once_and_never_after_revocation() {
    let config = SimConfig {
        mails_per_minute: 0,
        references_per_minute: 40,
        ..ring(5, 2, 1)
    };
    until_all_came(&config, |report| {
        let references = &report.counts.references;
        [
            references.fetched,
            references.heard_back,
            references.let_go,
            references.taken_back,
            references.heard,
            report.counts.kills + report.counts.power_cuts,
        ]
    });
}

#[test]
#[ignore = "slow"]
fn sim_epochs_outlast_bursts_slow_services_and_absent_clients() {
    find_seed("bursts, slow services and absent clients", 2, |seed| {
        let mut missing = vec![
            "a burst of calls",
            "is slow",
            "evicts a holder",
            "releases a holder",
        ];
        let config = SimConfig {
            mails_per_minute: 0,
            references_per_minute: 40,
            ..ring(4, 2, seed)
        };
        let tracer = |line: &str| missing.retain(|text| !line.contains(text));
        assert_kept(&Sim::traced(config, tracer).unwrap().run(|_| ()));
        missing.is_empty()
    });
}

#[test]
#[ignore = "slow"]
fn sim_a_fatal_call_fails_and_an_absent_client_is_released() {
    find_seed("a fatal call and an absent client", 1, |seed| {
        let mut missing = vec![
            "a call ends node",
            "has failed a call",
            "times out a holder",
        ];
        let config = SimConfig {
            mails_per_minute: 0,
            references_per_minute: 40,
            ..ring(4, 5, seed)
        };
        let tracer = |line: &str| missing.retain(|text| !line.contains(text));
        assert_kept(&Sim::traced(config, tracer).unwrap().run(|_| ()));
        missing.is_empty()
    });
}

/// Restores and rollbacks take the group and reference stores back too.
#[test]
#[ignore = "slow"]
fn sim_posts_keep_their_order_across_reverts_and_the_order_of_arrival_is_caught() {
    let config = |seed| SimConfig {
        faults: "churn".parse().unwrap(),
        messages_per_minute: 1,
        mails_per_minute: 0,
        groups: 1,
        references_per_minute: 10,
        ..ring(6, 3, seed)
    };
    let deliveries = || Deliveries::new(1).with_conditions(&"restores,rollbacks".parse().unwrap());
    catch(
        "arrival-order",
        11,
        &["posts are read in their author's order"],
        |seed| {
            let mut broken = deliveries();
            broken.broken = Some(BrokenDelivery::ArrivalOrder);
            Sim::new(config(seed))
                .unwrap()
                .with_deliveries(broken)
                .unwrap()
        },
    );
    find_seed("reverted groups and references", 1, |seed| {
        let mut reverted = [("the groups of", false), ("the references of", false)];
        let tracer = |line: &str| {
            reverted
                .iter_mut()
                .for_each(|(text, came)| *came |= line.contains(*text))
        };
        let sim = Sim::traced(config(seed), tracer).unwrap();
        assert_kept(&sim.with_deliveries(deliveries()).unwrap().run(|_| ()));
        reverted.iter().all(|(_, came)| *came)
    });
}
