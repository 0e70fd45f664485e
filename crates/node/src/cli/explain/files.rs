//! Codes of paths, shared folders and file names in messages.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "api/private_path",
        "The node sees another file at this path, or none. The system service has its own /tmp and no access to home directories.",
        "use `{overlane} backup DIR` or `{overlane} share PATH`, which work with any path, or name a directory that the node shares with you",
    ),
    entry(
        "backup/denied",
        "This user may not read the backup.",
        "give the backup to the user who will run the node with `chown -R`, in a directory that this user can enter",
    ),
    entry(
        "backup/interrupted",
        "The node stopped during the backup, or gave up on a destination that took no data for 20 seconds. Nothing was kept.",
        "back up again; for a destination that stalls, stop the node first",
    ),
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
        "share/no_room",
        "The node cannot read the content in place, and a copy would take over half of the free space in its home.",
        "move the content to a directory that the node can read, such as /srv, or free disk space",
    ),
    entry(
        "share/not_shared",
        "Only the node that shares a file or folder can print its ticket.",
        "choose a reference that `{overlane} ref list` shows as shared",
    ),
];
