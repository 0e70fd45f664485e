//! Pinned seeds. Any change of the protocol shifts the traces, so an outdated pin only costs time.

use overlane_sim::Sim;

/// The seeds up to this one are tried if the pinned seed fails.
const SEARCHED_MAX: u64 = 40;

/// Returns a seed for which `occurs` holds, and prints it if it is not the pinned one.
pub(crate) fn find_seed(name: &str, pinned: u64, mut occurs: impl FnMut(u64) -> bool) -> u64 {
    let others = (1..=SEARCHED_MAX).filter(|&seed| seed != pinned);
    let found = [pinned]
        .into_iter()
        .chain(others)
        .find(|&seed| occurs(seed));
    let seed = found.unwrap_or_else(|| panic!("{name}: no seed up to {SEARCHED_MAX} shows it"));
    if seed != pinned {
        println!("{name}: pin seed {seed} in place of {pinned}");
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
