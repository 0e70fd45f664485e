//! Meshes with one deliberate defect, which the corresponding invariant test must detect.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A defect between a peer and its driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Broken {
    /// A batch is reported durable when it is submitted, and written later or never.
    DurableBeforeItIs,
    /// A store failure is reported as success.
    StoreFailureSwallowed,
    /// A verification result is delivered for the wrong frame.
    AnswersOfWorkersSwapped,
    /// A refused frame's credit is not returned.
    RefusedFrameNotCredited,
    /// A frame waits for a missing dependency while later frames overtake it.
    FrameHeldBack,
    /// Dispatch slots are freed before the application has taken their messages.
    PlacesFreedBeforeTaken,
    /// A message that should be sealed is sent in plaintext.
    SentPlain,
    /// A sealing or opening result is delivered for the wrong message.
    AnswersOfSealersSwapped,
    /// A cancellation is lost while the driver holds the message.
    CancelForgottenInHand,
    /// The mail worker's outputs are released before its writes are durable.
    MailToldBeforeDurable,
    /// Holders are told to delete mail that is in custody but not yet taken.
    MailReleasedUntaken,
    /// A holder that leaves a chain deletes its mail before the chain has it.
    MailDroppedByLeaver,
    /// A sender announces its return only to nodes that it is linked to.
    HeirsNotSought,
    /// A failure of the mail worker is not reported.
    KeeperBreaksUntold,
    /// Successors forget the keys of the nodes that they have met.
    KeysForgottenBehind,
}

thread_local!(static BROKEN: Cell<Option<Broken>> = const { Cell::new(None) });

/// Returns the defect of the meshes that this thread creates.
pub(crate) fn now() -> Option<Broken> {
    BROKEN.get()
}

/// Runs an invariant test over defective meshes and returns its failure message.
pub(crate) fn caught(broken: Broken, law: fn()) -> String {
    BROKEN.set(Some(broken));
    let said = catch_unwind(AssertUnwindSafe(law));
    BROKEN.set(None);
    let Err(said) = said else {
        panic!("{broken:?} was not caught");
    };
    match said.downcast::<String>() {
        Ok(said) => *said,
        Err(said) => (*said.downcast::<&str>().expect("words")).to_owned(),
    }
}
