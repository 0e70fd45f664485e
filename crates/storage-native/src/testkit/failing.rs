//! Fault injection: for every scenario, kind of fault and N, the N-th applicable call fails, once
//! or permanently. The store must then refuse further writes, and must match the model when it is
//! reopened after either a process restart or a power cut.

use super::scenario::{self, AMPLE_BUDGET_BYTES, Changes, Model, Owner, Scenario, batch};
use super::{CrashChoices, Disk, FaultKind, FaultPlan, Image, Step, Subject, name};
use crate::StoreAdmin;
use overlane_core::store::StoreError;

/// The coverage of a fault-injection run.
#[derive(Debug, Clone, Copy, Default)]
pub struct FailingReport {
    /// Runs in which a call failed.
    pub runs: u64,
    /// Of these, runs that the store survived, such as an interruption or a short read or write.
    pub carried_on: u64,
    /// Images opened again after a failure.
    pub images: u64,
}

/// Fails every call of these scenarios in turn.
///
/// # Errors
/// The first violation, with the details needed to reproduce it.
pub fn every_call(
    subject: &dyn Subject,
    scenarios: &[Scenario],
    choices: CrashChoices,
) -> Result<FailingReport, String> {
    let mut report = FailingReport::default();
    for scenario in scenarios {
        for (kind, for_good) in FaultKind::ALL
            .into_iter()
            .flat_map(|kind| [(kind, false), (kind, true)])
        {
            for at in 1.. {
                let plan = FaultPlan { kind, at, for_good };
                let run = Run {
                    subject,
                    scenario,
                    plan,
                    choices,
                };
                let fired = run.run(&mut report).map_err(|violation| {
                    format!(
                        "{}, “{}”, {plan:?}, seed {}: {violation}",
                        subject.name(),
                        scenario.name,
                        choices.seed
                    )
                })?;
                if !fired {
                    break;
                }
            }
        }
    }
    Ok(report)
}

struct Run<'a> {
    subject: &'a dyn Subject,
    scenario: &'a Scenario,
    plan: FaultPlan,
    choices: CrashChoices,
}

impl Run<'_> {
    /// Whether a call failed at all.
    fn run(&self, report: &mut FailingReport) -> Result<bool, String> {
        let disk = Disk::new();
        let mut model = Model::new();
        let mut in_flight = Changes::new();
        let mut owner = Owner::default();
        disk.fail(self.plan);
        let mut failure = None;
        for step in std::iter::once(&Step::Reopen).chain(&self.scenario.steps) {
            match owner.take(self.subject, &disk, step) {
                Ok(()) => model = scenario::after(&model, &step.changes()),
                // An unreadable record counts as damaged. A batch that touches it is refused before
                // any write, so the store stays usable.
                Err(StoreError::BadRecord { .. }) => {}
                Err(error) => {
                    in_flight = step.changes();
                    failure = Some(error);
                    break;
                }
            }
        }
        if failure.is_some() && owner.is_open() {
            owner.store().map_or(Ok(()), stays_closed)?;
        }
        drop(owner);
        let fired = disk.heal();
        if !fired {
            return failure.map_or(Ok(false), |error| {
                Err(format!("failed unprovoked: {error}"))
            });
        }
        report.runs = report.runs.saturating_add(1);
        if failure.is_none() {
            report.carried_on = report.carried_on.saturating_add(1);
        }
        self.afterwards(&disk, &model, &in_flight, report)?;
        Ok(true)
    }

    /// Checks the store after a process restart, and after a power cut at the same moment.
    fn afterwards(
        &self,
        disk: &Disk,
        model: &Model,
        in_flight: &Changes,
        report: &mut FailingReport,
    ) -> Result<(), String> {
        let mut violation = None;
        let mut judge = |image: &Image, when: &str| {
            report.images = report.images.saturating_add(1);
            let judged = scenario::open(self.subject, &Disk::from_image(image))
                .map_err(|error| format!("does not open: {error}"))
                .and_then(|(_, scan)| scenario::judge(&scan, model, in_flight));
            violation = violation
                .take()
                .or(judged.err().map(|why| format!("{when}: {why}")));
        };
        disk.recording()
            .crash_images(disk.position(), self.choices, |image| {
                judge(&image, "after a crash");
            });
        self.go_on(disk, model, in_flight)?;
        violation.map_or(Ok(()), Err)
    }

    /// Restarts the process without a reboot, so the page cache still shows what a failed flush
    /// lost. Data committed before or after the restart must survive a crash at any point of the
    /// recovery.
    fn go_on(&self, disk: &Disk, model: &Model, in_flight: &Changes) -> Result<(), String> {
        let from = disk.position();
        let (mut store, scan) = scenario::open(self.subject, disk)
            .map_err(|error| format!("after a restart: does not open: {error}"))?;
        let shown = scenario::judge(&scan, model, in_flight)
            .map_err(|violation| format!("after a restart: {violation}"))?;
        let opened = disk.position();
        let probe = vec![(name(900), Some(vec![9; 700]))];
        store
            .write(&batch(&probe))
            .map_err(|error| format!("after a restart: {error}"))?;
        drop(store);
        let after = scenario::after(&shown, &probe);
        // Only a failed flush leaves a state that recovery itself can get wrong.
        if self.plan.kind == FaultKind::FileFlush {
            for position in from..opened {
                self.crash_at(disk, position, model, in_flight)?;
            }
        }
        self.crash_at(disk, disk.position(), &after, &Changes::new())
    }

    fn crash_at(
        &self,
        disk: &Disk,
        position: usize,
        model: &Model,
        in_flight: &Changes,
    ) -> Result<(), String> {
        let mut violation = None;
        disk.recording()
            .crash_images(position, self.choices, |image| {
                let judged = self
                    .subject
                    .open(&Disk::from_image(&image), AMPLE_BUDGET_BYTES)
                    .and_then(|mut store| store.scan())
                    .map_err(|error| format!("does not open: {error}"))
                    .and_then(|scan| scenario::judge(&scan, model, in_flight));
                violation = violation.take().or(judged.err());
            });
        violation.map_or(Ok(()), |why| {
            Err(format!(
                "after a restart and a crash at effect {position}: {why}"
            ))
        })
    }
}

fn stays_closed(store: &mut dyn StoreAdmin) -> Result<(), String> {
    match store.write(&[]) {
        Err(StoreError::Poisoned { .. }) => Ok(()),
        other => Err(format!("a failed store went on: {other:?}")),
    }
}
