//! Crash enumeration: tries every prefix of a scenario's disk operations, every subset of those not
//! yet durable, and every torn write. Each image is reopened and compared with the model.

use std::collections::HashSet;

use super::scenario::{self, Changes, Model, Owner, Scenario};
use super::{CrashChoices, Disk, Image, Step, Subject, name};

/// The coverage of an enumeration.
#[derive(Debug, Clone, Copy, Default)]
pub struct CrashReport {
    /// The number of crash images, including duplicates.
    pub visited: u64,
    /// The number of distinct images, each of which was reopened.
    pub distinct: u64,
}

/// One executed step of a scenario, with its range of disk operations.
struct Span {
    from: usize,
    to: usize,
    before: Model,
    changes: Changes,
}

/// How thoroughly to enumerate.
#[derive(Debug, Clone, Copy, Default)]
pub struct CrashPlan {
    /// The crash states to try at each point.
    pub choices: CrashChoices,
    /// Recovery is itself crashed for one in this many images. Zero disables that.
    pub crash_recovery_every: u64,
}

/// Enumerates the crashes of these scenarios on one store.
///
/// # Errors
/// The first violation, with the details needed to reproduce it.
pub fn enumerate(
    subject: &dyn Subject,
    scenarios: &[Scenario],
    plan: CrashPlan,
) -> Result<CrashReport, String> {
    let mut enumeration = Enumeration::new(subject, plan);
    enumeration.run(scenarios)?;
    Ok(enumeration.report)
}

/// An enumeration that skips images already seen in earlier scenarios.
pub struct Enumeration<'a> {
    subject: &'a dyn Subject,
    plan: CrashPlan,
    /// The coverage so far.
    pub report: CrashReport,
    seen: HashSet<[u8; 32]>,
    made: bool,
}

impl<'a> Enumeration<'a> {
    /// An enumeration on one store.
    pub fn new(subject: &'a dyn Subject, plan: CrashPlan) -> Self {
        Self {
            subject,
            plan,
            report: CrashReport::default(),
            seen: HashSet::new(),
            made: false,
        }
    }

    /// Enumerates the crashes of these scenarios.
    ///
    /// # Errors
    /// The first violation, with the details needed to reproduce it.
    pub fn run(&mut self, scenarios: &[Scenario]) -> Result<(), String> {
        for scenario in scenarios {
            self.scenario(scenario).map_err(|violation| {
                format!(
                    "{}, “{}”, seed {}: {violation}",
                    self.subject.name(),
                    scenario.name,
                    self.plan.choices.seed
                )
            })?;
        }
        Ok(())
    }

    fn scenario(&mut self, scenario: &Scenario) -> Result<(), String> {
        let disk = Disk::new();
        let spans = run(self.subject, &disk, Model::new(), &scenario.steps)?;
        // Every scenario creates the store the same way, so only the first enumerates that.
        let skipped = usize::from(std::mem::replace(&mut self.made, true));
        let spans = spans.get(skipped..).unwrap_or_default();
        self.crash_all(&disk, spans, self.plan.crash_recovery_every)
    }

    fn crash_all(&mut self, disk: &Disk, spans: &[Span], recovery: u64) -> Result<(), String> {
        let recording = disk.recording();
        let mut violation = None;
        for position in 0..=recording.len() {
            let Some((before, in_flight)) = allowed(spans, position) else {
                continue;
            };
            // Within a step, images without the last effect were covered by the previous position.
            let last_kept = !spans.iter().any(|span| span.from == position);
            let choices = CrashChoices {
                last_kept,
                ..self.plan.choices
            };
            recording.crash_images(position, choices, |image| {
                self.report.visited = self.report.visited.saturating_add(1);
                if violation.is_some() || !self.seen.insert(image.digest()) {
                    return;
                }
                self.report.distinct = self.report.distinct.saturating_add(1);
                let deep = recovery != 0 && self.report.distinct.is_multiple_of(recovery);
                let checked = self.check(&image, before, in_flight, deep);
                violation = checked
                    .err()
                    .map(|why| format!("crash at effect {position}: {why}"));
            });
        }
        violation.map_or(Ok(()), Err)
    }

    fn check(
        &mut self,
        image: &Image,
        before: &Model,
        in_flight: &Changes,
        deep: bool,
    ) -> Result<(), String> {
        let disk = Disk::from_image(image);
        let (mut store, scan) = scenario::open(self.subject, &disk)
            .map_err(|error| format!("does not open: {error}"))?;
        let shown = scenario::judge(&scan, before, in_flight)?;
        let opened = disk.position();
        // The recovered state and a new write must both survive the loss of everything unflushed.
        let probe: Changes = vec![(name(900), Some(vec![9; 700]))];
        store
            .write(&scenario::batch(&probe))
            .map_err(|error| format!("does not go on: {error}"))?;
        drop(store);
        let end = disk.position();
        let after = scenario::after(&shown, &probe);
        let span = |from, to, before: &Model, changes: &Changes| Span {
            from,
            to,
            before: before.clone(),
            changes: changes.clone(),
        };
        let spans = [
            span(0, opened, before, in_flight),
            span(opened, end, &shown, &probe),
            span(end, end, &after, &Changes::new()),
        ];
        let recording = disk.recording();
        let mut violation = None;
        let nothing_kept = CrashChoices {
            exhaustive_max: 0,
            samples: 1,
            ..CrashChoices::default()
        };
        recording.crash_images(recording.len(), nothing_kept, |image| {
            let disk = Disk::from_image(&image);
            let judged = scenario::open(self.subject, &disk)
                .map_err(|error| format!("does not open: {error}"))
                .and_then(|(_, scan)| scenario::judge(&scan, &after, &Changes::new()));
            violation = judged.err();
        });
        if let Some(violation) = violation {
            return Err(format!("after recovery and a crash: {violation}"));
        }
        if deep {
            self.crash_all(&disk, &spans, 0)
                .map_err(|violation| format!("in recovery, {violation}"))?;
        }
        Ok(())
    }
}

/// The committed model and in-flight changes at this position, or `None` if it is in no step.
fn allowed(spans: &[Span], position: usize) -> Option<(&Model, &Changes)> {
    const NONE: &Changes = &Vec::new();
    // A step that has returned is committed, so only its new values are allowed.
    let ended = spans.iter().rev().find(|span| span.from == position);
    if let Some(next) = ended {
        return Some((&next.before, NONE));
    }
    spans
        .iter()
        .find(|span| span.from < position && position < span.to)
        .map(|span| (&span.before, &span.changes))
}

/// Opens the store and runs the steps. The last span is empty and holds the final model.
fn run(
    subject: &dyn Subject,
    disk: &Disk,
    model: Model,
    steps: &[Step],
) -> Result<Vec<Span>, String> {
    let mut spans = Vec::new();
    let mut model = model;
    let mut owner = Owner::of(&model);
    for step in std::iter::once(&Step::Reopen).chain(steps) {
        let from = disk.position();
        owner
            .take(subject, disk, step)
            .map_err(|error| format!("{step:?} failed on a sound disk: {error}"))?;
        let changes = step.changes();
        let before = std::mem::take(&mut model);
        model = scenario::after(&before, &changes);
        let to = disk.position();
        spans.push(Span {
            from,
            to,
            before,
            changes,
        });
    }
    drop(owner);
    let end = disk.position();
    spans.push(Span {
        from: end,
        to: end,
        before: model,
        changes: Vec::new(),
    });
    Ok(spans)
}
