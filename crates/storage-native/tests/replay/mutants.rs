//! The suites must catch each deliberately broken variant of a store, or they would prove nothing
//! about the real one.

use overlane_storage_native::testkit::conformance as law;
use overlane_storage_native::testkit::crash::{self, CrashPlan};
use overlane_storage_native::testkit::{
    CrashChoices, FilesSubject, JournalSubject, Mutant, Scenario, Subject, alone_scenario, failing,
    long_scenario, scenarios,
};

const CHOICES: CrashChoices = CrashChoices {
    exhaustive_max: 2,
    samples: 12,
    seed: 0,
    last_kept: false,
};

/// The one check that should catch a mutant. Running all of them would be slower.
#[derive(Clone, Copy)]
enum Detector {
    Law(fn(&dyn Subject) -> Result<(), String>),
    Crash(&'static str),
    FailingCall(&'static str),
}

impl Detector {
    fn check(self, subject: &dyn Subject) -> Result<(), String> {
        match self {
            Self::Law(law) => law(subject),
            Self::Crash(scenario) => {
                let plan = CrashPlan {
                    choices: CHOICES,
                    crash_recovery_every: 7,
                };
                crash::enumerate(subject, &named(scenario), plan).map(drop)
            }
            Self::FailingCall(scenario) => {
                failing::every_call(subject, &named(scenario), CHOICES).map(drop)
            }
        }
    }
}

fn named(name: &str) -> Vec<Scenario> {
    let mut all = scenarios();
    all.extend([long_scenario(), alone_scenario()]);
    all.retain(|scenario| scenario.name == name);
    all
}

/// Asserts that the check fails the mutant and passes the real store.
fn must_catch(mutant: Mutant, subject: &dyn Subject, by: Detector) {
    let caught = mutant.run(|| by.check(subject));
    println!("{mutant:?}: {caught:?}");
    assert!(caught.is_err(), "{mutant:?} passes");
    assert_eq!(by.check(subject), Ok(()), "the store that is not broken");
}

#[test]
fn law_files_every_broken_variant_is_caught() {
    let files = &FilesSubject;
    must_catch(
        Mutant::NoFolderFlush,
        files,
        Detector::Law(law::law_release),
    );
    must_catch(Mutant::NoValueFlush, files, Detector::Law(law::law_release));
    must_catch(Mutant::MarkerFirst, files, Detector::Law(law::law_order));
    must_catch(Mutant::MarkerWithRecord, files, Detector::Crash("remove"));
}

#[test]
#[ignore = "slow"]
fn law_journal_every_broken_variant_is_caught() {
    let journal = &JournalSubject::SHORT;
    must_catch(
        Mutant::NoFolderFlush,
        journal,
        Detector::Law(law::law_release),
    );
    must_catch(
        Mutant::NoFrameFlush,
        journal,
        Detector::Law(law::law_release),
    );
    must_catch(
        Mutant::StopAtFirstBad,
        journal,
        Detector::Law(law::law_isolation),
    );
    must_catch(Mutant::AnyName, journal, Detector::Law(law::law_own_key));
    must_catch(
        Mutant::RetryFlush,
        journal,
        Detector::Law(law::law_fail_closed),
    );
    must_catch(
        Mutant::OldSnapshotFirst,
        journal,
        Detector::Crash("many batches"),
    );
    must_catch(
        Mutant::FreeAtBegin,
        &JournalSubject::LATE,
        Detector::Crash("long"),
    );
}

#[test]
#[ignore = "slow"]
fn law_journal_every_broken_recovery_is_caught() {
    let journal = &JournalSubject::LATE;
    must_catch(
        Mutant::TrustLastFrame,
        journal,
        Detector::FailingCall("first record"),
    );
    must_catch(
        Mutant::FreeSuperseded,
        journal,
        Detector::FailingCall("alone in its segment"),
    );
}
