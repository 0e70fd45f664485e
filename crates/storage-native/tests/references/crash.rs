//! Crashes the reference store at every point, with lost and torn writes.

use std::collections::HashSet;

use overlane_relay::refs::store::Store as _;
use overlane_relay::refs::table::Change;
use overlane_storage_native::testkit::{CrashChoices, Disk, Image, Mutant};

use super::script::{Owner, Rows, Step, open, rows, steps};

const CHOICES: CrashChoices = CrashChoices {
    exhaustive_max: 5,
    samples: 24,
    seed: 7,
    last_kept: false,
};

/// Effects of one step: before the first, the store holds `before`; after the last, `after`.
struct Span {
    from: usize,
    to: usize,
    before: Rows,
    after: Rows,
}

fn run(disk: &Disk, steps: &[Step]) -> Result<Vec<Span>, String> {
    let mut owner = Owner::default();
    let mut spans: Vec<Span> = Vec::new();
    for step in [Step::Reopen].iter().chain(steps) {
        let before = spans.last().map(|span| span.after.clone());
        let before = before.unwrap_or_default();
        let from = disk.position();
        let done = owner.step(disk, step);
        done.map_err(|error| format!("{step:?} on a sound disk: {error}"))?;
        spans.push(Span {
            from,
            to: disk.position(),
            after: step.after(&before),
            before,
        });
    }
    Ok(spans)
}

/// Opens a crash image and writes to it. Both its contents and the new write must survive the loss
/// of everything unflushed.
fn check(image: &Image, allowed: &[&Rows]) -> Result<(), String> {
    let disk = Disk::from_image(image);
    let mut store = open(&disk).map_err(|error| format!("does not open: {error}"))?;
    let shown = rows(&mut store).map_err(|error| format!("does not read: {error}"))?;
    if !allowed.contains(&&shown) {
        return Err(format!(
            "shows {} rows, neither those before nor those after",
            shown.len()
        ));
    }
    let probe = Change {
        key: vec![255],
        value: Some(vec![9; 700]),
    };
    let going_on = store.commit(vec![probe.clone()]);
    going_on.map_err(|error| format!("does not go on: {error}"))?;
    let expected = Step::Commit(vec![probe]).after(&shown);
    let nothing_kept = CrashChoices {
        exhaustive_max: 0,
        samples: 1,
        ..CHOICES
    };
    let mut found = Err(String::from("no image"));
    let recording = disk.recording();
    recording.crash_images(recording.len(), nothing_kept, |image| {
        let again = open(&Disk::from_image(&image)).and_then(|mut store| rows(&mut store));
        found = match again {
            Ok(again) if again == expected => Ok(()),
            Ok(again) => Err(format!("shows {} rows", again.len())),
            Err(error) => Err(error.to_string()),
        };
    });
    found.map_err(|why| format!("after going on and a crash: {why}"))
}

/// Checks every crash image, and returns the number of distinct ones.
fn enumerate(steps: &[Step]) -> Result<usize, String> {
    let disk = Disk::new();
    let spans = run(&disk, steps)?;
    let recording = disk.recording();
    let mut seen = HashSet::new();
    let mut violation = None;
    for position in 0..=recording.len() {
        let ended = spans.iter().rev().find(|span| span.to == position);
        let within = spans
            .iter()
            .find(|span| span.from < position && position < span.to);
        let allowed: Vec<&Rows> = match (ended, within) {
            (Some(span), _) => vec![&span.after],
            (None, Some(span)) => vec![&span.before, &span.after],
            (None, None) => vec![],
        };
        if allowed.is_empty() {
            continue;
        }
        recording.crash_images(position, CHOICES, |image| {
            if violation.is_none() && seen.insert((allowed.len(), image.digest())) {
                let checked = check(&image, &allowed);
                violation = checked
                    .err()
                    .map(|why| format!("crash at effect {position}, seed {}: {why}", CHOICES.seed));
            }
        });
    }
    violation.map_or(Ok(seen.len()), Err)
}

#[test]
#[ignore = "slow"]
fn crash_references_commits_are_atomic() {
    let images = enumerate(&steps()).unwrap_or_else(|why| panic!("{why}"));
    println!("references: {images} distinct crash images, 0 violations");
    assert!(images > 1_000, "{images}");
}

#[test]
#[ignore = "slow"]
fn law_references_every_broken_variant_is_caught_by_a_crash() {
    for mutant in [
        Mutant::NoDatabaseFlush,
        Mutant::NoFrameFlush,
        Mutant::NoFolderFlush,
        Mutant::KindFirst,
    ] {
        let caught = mutant.run(|| enumerate(&steps()));
        println!("{mutant:?}: {caught:?}");
        assert!(caught.is_err(), "{mutant:?} passes");
    }
}
