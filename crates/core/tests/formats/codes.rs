//! The code that `#[derive(Coded)]` and `#[derive(Codes)]` generate.

use overlane_core::catalogue::THEIRS;
use overlane_core::{Coded, Codes, Fault};

#[derive(Debug, thiserror::Error, Coded)]
enum Inner {
    /// The queue is full,
    /// for now.
    ///
    /// This paragraph is for programmers.
    #[code("test/full", RefusedByBound)]
    #[remedy = "wait"]
    #[error("full")]
    QueueFull,
    /// The frame is too large.
    #[code("test/too_large", if *bytes > 9 { Rejected } else { PeerMisbehaved })]
    #[remedy(THEIRS)]
    #[error("too large")]
    TooLarge { bytes: u8 },
}

#[derive(Debug, thiserror::Error, Coded)]
enum Outer {
    #[error(transparent)]
    Transparent(Inner),
    #[code(of = cause, Usage)]
    #[error("wrapped")]
    Wrapped { cause: Inner },
    #[code(like = Inner::QueueFull)]
    #[error("shared")]
    Shared,
    #[code(like = Inner::TooLarge, Unreachable)]
    #[error("reclassified")]
    Reclassified,
    #[code(code, StoreFailedClosed)]
    #[error("chosen")]
    Chosen { code: &'static str },
}

#[derive(Codes)]
enum Condition {
    #[code(like = Inner::QueueFull)]
    Waiting,
}

#[test]
fn each_form_of_declaration_gives_its_code_and_fault() {
    let large = |bytes| Outer::Transparent(Inner::TooLarge { bytes });
    let cause = Inner::QueueFull;
    let code = "test/other";
    for (error, code, fault) in [
        (large(9), "test/too_large", Fault::PeerMisbehaved),
        (large(10), "test/too_large", Fault::Rejected),
        (Outer::Wrapped { cause }, "test/full", Fault::Usage),
        (Outer::Shared, "test/full", Fault::RefusedByBound),
        (Outer::Reclassified, "test/too_large", Fault::Unreachable),
        (Outer::Chosen { code }, code, Fault::StoreFailedClosed),
    ] {
        assert_eq!((error.code(), error.fault()), (code, fault), "{error:?}");
    }
    assert_eq!(Condition::Waiting.code(), "test/full");
    assert_eq!(Inner::QUEUE_FULL, "test/full");
}

#[test]
fn an_entry_has_the_first_paragraph_and_the_remedy() {
    let entries = Inner::ENTRIES.iter();
    assert_eq!(
        Vec::from_iter(entries.map(|entry| [entry.code, entry.meaning, entry.to_do])),
        [
            ["test/full", "The queue is full, for now.", "wait"],
            ["test/too_large", "The frame is too large.", THEIRS],
        ]
    );
}
