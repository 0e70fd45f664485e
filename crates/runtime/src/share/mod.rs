//! Shares files and folders by reference.
//!
//! One node calls [`share`] and hands out the ticket. Another node fetches the content in parts,
//! checks it against its hash, and resumes after either node was offline or restarted. The owner can
//! revoke it for everyone, with a reason.
//!
//! The content stays where it is and is read on request, so a fetch fails once it has changed.
//! Files that are added to a folder later are not shared, and do not affect its ticket. A
//! folder travels as one stream of a manifest and its files, which [`Fetch::save`] unpacks.

mod ahead;
mod content;
mod download;
mod error;
mod fetch;
mod file;
mod folder;
mod index;
mod parts;
mod save;
mod source;
mod stamp;
mod unpack;

#[doc(hidden)]
pub use content::{Content, check_room, identity};
pub use download::Download;
pub use error::ShareError;
pub use fetch::Fetch;
pub(crate) use file::service_of;
pub use file::{Offer, restore, share, share_with_summary, ticket};
pub use folder::FolderSummary;
pub use overlane_peer::refs::files::{
    About, NAME_MAX_BYTES, Note, PART_BYTES, PARTS_AHEAD, PATH_MAX_BYTES,
};
pub use source::check;
pub use stamp::Unavailable;
#[doc(hidden)]
pub use {index::Indexes, stamp::Unservable};

use crate::refs::BODY_MAX_BYTES;

const _: () = assert!(PART_BYTES <= BODY_MAX_BYTES, "a part fits an answer");

const _: () = assert!(
    PATH_MAX_BYTES + NAME_MAX_BYTES + 256 <= crate::refs::NOTE_MAX_BYTES,
    "a note fits beside a kept reference"
);
