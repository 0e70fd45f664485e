//! Codes of `overlane bench`.

use super::{Entry, THEIRS, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "bench/bad_answer",
        "The other side of a benchmark rejected a message or sent an invalid answer.",
        THEIRS,
    ),
    entry(
        "bench/bad_ticket",
        "A benchmark needs the other machine's consent, in the form of a benchmark ticket.",
        "run `overlane bench --serve` on the other machine, and pass the ticket that it prints",
    ),
    entry(
        "bench/folder",
        "The directory for a benchmark's temporary stores could not be created.",
        "choose an existing, writable directory with --dir",
    ),
    entry(
        "bench/stalled",
        "The other side of a benchmark stopped answering.",
        "check that `overlane bench --serve` still runs there, and run the benchmark again",
    ),
];
