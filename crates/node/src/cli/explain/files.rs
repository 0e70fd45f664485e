//! Codes of shared folders and of file names in messages.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "delivery/bad_file_name",
        "The message's file name is empty, too long, or a path.",
        "give the name alone, without directories",
    ),
    entry(
        "share/bad_manifest",
        "The folder's list of files is malformed, too large or contains an unsafe path. Nothing was written.",
        "ask the owner to share the folder again with a current version of Overlane",
    ),
    entry(
        "share/folder_too_large",
        "The folder has too many entries, or a path in it is too long or too deep.",
        "share its subfolders separately, or pack it into an archive and share that",
    ),
    entry(
        "share/not_shared",
        "Only the node that shares a file or folder can print its ticket.",
        "choose a reference that `{overlane} ref list` shows as shared",
    ),
];
