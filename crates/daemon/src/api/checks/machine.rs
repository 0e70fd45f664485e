//! Checks of the machine: the home's disk and files, the clock, and the system's limits.

use std::time::{Duration, SystemTime};

use overlane_core::Coded;
use overlane_link::socket::{RECEIVE_BUFFER_WANTED_BYTES, granted_receive_buffer_bytes};

use super::words::{size, to_do};
use super::{Facts, Running, Severity, Step};
use crate::home::{Home, StoreName};

/// The most files of one store whose dates are read. A store may have a file for each stream.
const DATED_FILES_MAX: usize = 256;

/// Less free space gets a warning, because a new snapshot is written beside the old one.
const FREE_WANTED_BYTES: u64 = 256 * 1024 * 1024;

/// With less than this free, the queues accept no message.
const FREE_NEEDED_BYTES: u64 = 512 * 1024;

/// A clock behind the newest file of the home by more than this was set back.
const SET_BACK: Duration = Duration::from_secs(60);

/// The setting that limits `SO_RCVBUF`.
const SETTING: &str = match cfg!(target_os = "linux") {
    true => "net.core.rmem_max",
    false => "kern.ipc.maxsockbuf",
};

pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let mut steps = vec![disk(&facts.home), running_clock(facts, running)];
    steps.extend(of_machine(&facts.home));
    steps.extend(deleted_stores(facts));
    steps
}

/// The warnings about the file system and the system's settings.
pub fn of_machine(home: &Home) -> Vec<Step> {
    let mut steps = Vec::new();
    if !home.is_in_postgres().unwrap_or_default() {
        steps.extend(volatile(home));
        steps.extend(unencrypted(home));
    }
    steps.extend(granted_receive_buffer_bytes().ok().and_then(limited));
    steps
}

/// One step for each store whose directory was deleted. An idle store does not notice that by itself.
fn deleted_stores(facts: &Facts) -> Vec<Step> {
    let check = |store: &StoreName| {
        let error = facts.home.check_present(*store).err()?;
        let found = format!("{error} ({})", error.code());
        let next = to_do(error.code(), &facts.overlane);
        let step = Step::good(store.name(), "check that the store exists", found);
        Some(
            step.but(Severity::Unhealthy, "its data is lost", next)
                .in_brief(error.to_string()),
        )
    };
    StoreName::ALL.iter().filter_map(check).collect()
}

/// The free space on the home's disk.
pub fn disk(home: &Home) -> Step {
    let tried = format!("measure the free space under {}", home.dir().display());
    match overlane_os::free_bytes(home.dir()) {
        Err(cause) => Step::good(
            "disk",
            tried,
            format!("cannot measure the free space: {cause}"),
        )
        .but(
            Severity::Warning,
            "the disk could fill up without warning",
            None,
        ),
        Ok(free) => room(tried, free),
    }
}

fn room(tried: String, free: u64) -> Step {
    let step = Step::good("disk", tried, format!("{} free", size(free)));
    let next = "free some space on the home's disk".to_owned();
    match free {
        ..FREE_NEEDED_BYTES => {
            let meaning = "the disk is full: new messages wait, and queued ones can still be read";
            step.but(Severity::Unhealthy, meaning, next)
        }
        FREE_NEEDED_BYTES..FREE_WANTED_BYTES => {
            let meaning = "new messages wait when the disk is full; no data is lost";
            step.but(Severity::Warning, meaning, next)
        }
        _ => step,
    }
}

/// A file dated in the future shows that the clock was set back.
pub fn clock(home: &Home) -> Step {
    let files = [home.key_path(), home.config_path(), home.lock_path()];
    let folders = [
        home.store_path(),
        home.references_path(),
        home.groups_path(),
    ];
    let inside = folders.iter().filter_map(|it| std::fs::read_dir(it).ok());
    let inside = inside
        .flat_map(|entries| entries.take(DATED_FILES_MAX))
        .flatten()
        .map(|entry| entry.path());
    let written = files.into_iter().chain(inside);
    let times = written.filter_map(|path| path.metadata().ok()?.modified().ok());
    let newest = times.max();
    let tried = "compare the clock with the newest file in the home";
    let ahead = newest.and_then(|newest| newest.duration_since(SystemTime::now()).ok());
    match ahead.filter(|ahead| *ahead > SET_BACK) {
        None => Step::good("clock", tried, "the clock has not gone backwards"),
        Some(ahead) => {
            let found = format!(
                "the clock is {} s behind the newest file in the home",
                ahead.as_secs()
            );
            let meaning = "this node and its peers may reject each other's messages";
            let next = "synchronise this machine's clock with NTP";
            Step::good("clock", tried, found).but(Severity::Bad, meaning, next.to_owned())
        }
    }
}

/// Like [`clock`], for a running node, whose linked peers are better evidence than its files.
fn running_clock(facts: &Facts, running: &Running) -> Step {
    let step = clock(&facts.home);
    let peers = super::running::clocks(&running.status);
    // A clock that was ahead and has been corrected leaves files in the future, and needs no remedy.
    if step.is_problem() && peers.is_some_and(|peers| !peers.is_problem()) {
        let found = format!("{}, but agrees with the linked peers", step.found);
        return Step::good("clock", step.tried, found);
    }
    step
}

/// Warns of a home that lives in memory.
#[cfg(target_os = "linux")]
fn volatile(home: &Home) -> Option<Step> {
    const TMPFS: u32 = 0x0102_1994;
    const RAMFS: u32 = 0x8584_58f6;
    let stores = StoreName::ALL.iter().map(|store| store.path(home));
    let (path, name) = std::iter::once(home.dir().to_owned())
        .chain(stores)
        .find_map(|path| match rustix::fs::statfs(&path).ok()?.f_type as u32 {
            TMPFS => Some((path, "tmpfs")),
            RAMFS => Some((path, "ramfs")),
            _ => None,
        })?;
    let found = format!("{} is on {name}", path.display());
    let meaning = "a reboot erases it, with its queued messages and replay records";
    let next = "stop the node and move the whole home to a disk".to_owned();
    Some(
        Step::good("filesystem", "check that the home survives a reboot", found).but(
            Severity::Advice,
            meaning,
            next,
        ),
    )
}

#[cfg(not(target_os = "linux"))]
fn volatile(_: &Home) -> Option<Step> {
    None
}

/// Warns of queues in plaintext although the key is sealed.
fn unencrypted(home: &Home) -> Option<Step> {
    let tried = "check that the queues are encrypted";
    let found = "the key is encrypted, but the queue store is not";
    let meaning = "anyone who can read the disk can read messages, even acknowledged ones";
    let next = "start or restart the node, with free space for a copy of the queue store";
    let step = Step::good("encryption", tried, found);
    home.queues_need_encryption()
        .then(|| step.but(Severity::Warning, meaning, next.to_owned()))
}

/// A warning if the system grants a smaller receive buffer than a link asks for.
fn limited(granted_bytes: usize) -> Option<Step> {
    let wanted = RECEIVE_BUFFER_WANTED_BYTES;
    let tried = format!("request a UDP receive buffer of {}", size(wanted as u64));
    let found = format!(
        "{SETTING} limits UDP receive buffers to {}",
        size(granted_bytes as u64)
    );
    let meaning = "fast transfers can lose packets here, and browsers send more slowly";
    // The BSDs count their own overhead against the limit.
    let value = if cfg!(target_os = "linux") {
        wanted
    } else {
        2 * wanted
    };
    let next = format!("as root, run `sysctl -w {SETTING}={value}`; then restart the node");
    (granted_bytes < wanted)
        .then(|| Step::good("socket", tried, found).but(Severity::Advice, meaning, next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_disk_space_warns_and_none_fails() {
        let severity = |free| room(String::new(), free).severity;
        assert_eq!(severity(0), Severity::Unhealthy);
        assert_eq!(severity(FREE_NEEDED_BYTES - 1), Severity::Unhealthy);
        assert_eq!(severity(FREE_NEEDED_BYTES), Severity::Warning);
        assert_eq!(severity(FREE_WANTED_BYTES), Severity::Good);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_setting_is_named_only_when_it_limits() {
        assert_eq!(limited(RECEIVE_BUFFER_WANTED_BYTES), None);
        let step = limited(212_992).unwrap();
        assert_eq!(step.severity, Severity::Advice);
        assert!(step.found.contains("net.core.rmem_max") && step.found.contains("208"));
        assert!(
            step.next
                .unwrap()
                .contains("sysctl -w net.core.rmem_max=4194304")
        );
    }
}
