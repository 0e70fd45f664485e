//! Pinned seeds. Any change of the protocol shifts the traces, so an outdated pin only costs time.

use std::fs;
use std::path::Path;

use overlane_sim::Sim;

/// The seeds up to this one are tried if the pinned seed fails.
const SEARCHED_MAX: u64 = 40;

/// Returns a seed for which `occurs` holds. If that is not the pinned one, it is printed, and cached in the target
/// directory so that the next run tries it first.
pub(crate) fn find_seed(name: &str, pinned: u64, mut occurs: impl FnMut(u64) -> bool) -> u64 {
    let test = std::thread::current();
    let key = format!("seed-{}-{name}-{pinned}", test.name().unwrap_or_default());
    let file = key.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join(file);
    let cached = fs::read_to_string(&cache)
        .ok()
        .and_then(|text| text.parse().ok());
    let mut tried = std::collections::BTreeSet::new();
    let mut seeds = cached.into_iter().chain([pinned]).chain(1..=SEARCHED_MAX);
    let found = seeds.find(|&seed| tried.insert(seed) && occurs(seed));
    let seed = found.unwrap_or_else(|| panic!("{name}: no seed up to {SEARCHED_MAX} shows it"));
    if seed != pinned {
        println!("{name}: pin seed {seed} in place of {pinned}");
    }
    if seed != cached.unwrap_or(pinned)
        && let Err(error) = fs::write(&cache, seed.to_string())
    {
        println!("{name}: cannot cache the seed: {error}");
    }
    seed
}

/// Returns a seed on which a broken variant violates all of `laws`.
pub(crate) fn catch(
    variant: &str,
    pinned: u64,
    laws: &[&str],
    sim: impl Fn(u64) -> Sim<'static>,
) -> u64 {
    find_seed(variant, pinned, |seed| {
        let report = sim(seed).run_until_violated(laws);
        laws.iter().all(|law| report.by_law.contains_key(*law))
    })
}
