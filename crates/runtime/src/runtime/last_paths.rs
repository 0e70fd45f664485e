//! Saves how the node last reached its peers, for its next start.

use std::fs::File;
use std::io::Read;

use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_home::HomeDir;
use overlane_link::Links;
use overlane_peer::driver::link::dialling::LastPaths;

use super::saver::Saver;

const FILE: &str = "last-paths";

/// Call it before the first dial. The paths are only hints, so an unreadable file counts as empty.
pub(super) fn open(home: HomeDir, links: &Links) -> Saver {
    let changes = links.restore_paths(read(&home).unwrap_or_default());
    Saver::spawn(changes, move |paths: LastPaths| {
        if let Err(error) = home.save_local_file(FILE, Some(&to_vec(&paths))) {
            tracing::warn!(%error, "cannot save how the peers were reached, so the next start may link more slowly");
        }
    })
}

fn read(home: &HomeDir) -> Option<LastPaths> {
    let file = File::open(home.dir().join(FILE)).ok()?;
    let mut bytes = Vec::new();
    file.take(LastPaths::ENCODED_MAX_BYTES as u64)
        .read_to_end(&mut bytes)
        .ok()?;
    from_slice(&bytes).ok()
}
