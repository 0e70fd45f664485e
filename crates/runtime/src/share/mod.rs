//! File sharing, built on references. One node shares a file and hands out a ticket. Anyone with
//! the ticket can fetch the file in blocks and resume after either node goes offline or restarts.
//! The owner can revoke access, with a reason.
//!
//! The file is not copied; it is read on demand. If it changes, requests are refused. Check a
//! completed download against [`About::hash`].

mod error;
mod fetch;
mod file;
mod note;

pub use error::ShareError;
pub use fetch::Fetch;
pub(crate) use file::service_of;
pub use file::{Offer, restore, share};
pub use note::{About, Note};

use crate::refs::BODY_MAX_BYTES;

/// The maximum size of one block of a file.
pub const PART_BYTES: usize = 60 * 1024;

const _: () = assert!(PART_BYTES <= BODY_MAX_BYTES, "a part fits an answer");

/// The number of block requests that a download keeps in flight.
pub const PARTS_AHEAD: usize = 8;

/// The longest name of a file, in bytes.
pub const NAME_MAX_BYTES: usize = 255;

/// The longest path of a shared file, in bytes.
pub const PATH_MAX_BYTES: usize = 3 * 1024;

const _: () = assert!(
    PATH_MAX_BYTES + NAME_MAX_BYTES + 256 <= crate::refs::NOTE_MAX_BYTES,
    "what is noted of a file fits beside a kept reference"
);
