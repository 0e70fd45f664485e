//! Runs the fuzz harnesses on the committed corpus, on mutations of it, and on random input.

use overlane_relay::refs::wire::Frame;
use proptest::prelude::*;
use proptest::sample::Index;
use std::path::Path;

use crate::harness;

type Harness = fn(&[u8]);

const HARNESSES: [(&str, Harness); 3] = [
    ("inbox_frame", harness::inbox_frame),
    ("refs_frame", harness::refs_frame),
    ("refs_tables", harness::refs_tables),
];

fn corpus(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fuzz/corpus")
        .join(name);
    let mut files: Vec<_> = folder
        .read_dir()
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.sort();
    assert!(!files.is_empty(), "{} has seeds", folder.display());
    files
        .iter()
        .map(|file| std::fs::read(file).unwrap())
        .collect()
}

#[test]
fn golden_corpus_holds() {
    for (name, harness) in HARNESSES {
        corpus(name).iter().for_each(|bytes| harness(bytes));
    }
}

/// Corpus entries must decode, or they would exercise almost no code.
#[test]
fn golden_corpus_of_frames_is_frames() {
    for bytes in corpus("refs_frame") {
        Frame::from_bytes(&bytes).unwrap();
    }
    for bytes in corpus("inbox_frame") {
        // The same target reads the frames about servers' copies.
        if overlane_relay::inbox::CopyFrame::from_bytes(&bytes).is_err() {
            overlane_relay::inbox::Frame::from_bytes(&bytes).unwrap();
        }
    }
}

proptest! {
    #[test]
    fn prop_any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..512)) {
        HARNESSES.iter().for_each(|(_, harness)| harness(&bytes));
    }

    #[test]
    fn prop_mutated_corpus_is_read_or_refused(
        which in 0..HARNESSES.len(),
        seeds in proptest::collection::vec(any::<Index>(), 1..5),
        changes in proptest::collection::vec((any::<Index>(), any::<u8>()), 0..4),
    ) {
        let (name, harness) = HARNESSES[which];
        let corpus = corpus(name);
        // Concatenate seeds, since a harness may read its input as a sequence of steps.
        let mut bytes: Vec<u8> = seeds.iter().flat_map(|seed| seed.get(&corpus).clone()).collect();
        for (at, value) in changes {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        harness(&bytes);
    }
}
