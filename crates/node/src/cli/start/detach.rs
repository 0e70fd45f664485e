//! Releases what the background node has inherited from the caller of `start`.

use std::fs;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};

use overlane_node::home::Settings;

/// The descriptors below this one are the standard streams.
const FIRST_INHERITED: RawFd = 3;

/// The descriptors that are closed on a system that does not list the open ones.
const UNLISTED_END: RawFd = 4_096;

const LISTINGS: [&str; 2] = ["/dev/fd", "/proc/self/fd"];

/// Leaves the caller's session, closes its descriptors and leaves its working directory, except
/// where the configuration depends on them. The process must have no other thread or open file yet.
pub(super) fn detach(settings: &Settings) {
    // This fails only for the leader of a process group, which `start` does not create.
    let _ = rustix::process::setsid();
    let key = &settings.config.key;
    let files: Vec<&PathBuf> = key.file.iter().chain(&key.passphrase_file).collect();
    for descriptor in open_descriptors() {
        let names = LISTINGS.map(|folder| Path::new(folder).join(descriptor.to_string()));
        if descriptor >= FIRST_INHERITED && !files.iter().any(|file| names.contains(file)) {
            // The listing's own descriptor is closed already.
            let _ = nix::unistd::close(descriptor);
        }
    }
    // A database's URL and environment can name files too, which each connection reads.
    if files.iter().all(|file| file.is_absolute()) && settings.config.postgres_url.is_none() {
        overlane_daemon::api::leave_working_directory();
    }
}

fn open_descriptors() -> Vec<RawFd> {
    let number = |entry: fs::DirEntry| entry.file_name().to_str()?.parse::<RawFd>().ok();
    match LISTINGS.iter().find_map(|folder| fs::read_dir(folder).ok()) {
        Some(entries) => entries.flatten().filter_map(number).collect(),
        None => (FIRST_INHERITED..UNLISTED_END).collect(),
    }
}
