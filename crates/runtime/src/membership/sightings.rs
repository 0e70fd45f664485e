//! When each member was last seen, and which version it ran.
//!
//! `last-seen.json` is only informational: an unreadable file is logged and counts as empty. The less
//! a change says, the later it is saved, so that an idle node rarely writes.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use overlane_core::Did;
use overlane_home::{HomeDir, HomeError};
use overlane_link::LinkId;
use overlane_peer::driver::link::protocol::is_release;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Membership;
use crate::contacts::valid_name;
use crate::runtime::Clock;

const VERSION: u32 = 1;

/// The delay before a new member or version is saved.
pub(super) const SAVE_NEWS: Duration = Duration::from_secs(2);

/// The delay before an opened or closed link is saved, and before a failed save is retried.
pub(super) const SAVE_LINKS: Duration = Duration::from_secs(60);

/// The delay before traffic is saved. After a crash, a time may be this much too early.
const SAVE_TRAFFIC: Duration = Duration::from_secs(15 * 60);

/// A member without a link counts as online for this long after its last traffic.
const ACTIVE: Duration = Duration::from_secs(10);

/// The time that the members of an earlier run get to dial a node that has started again.
const REDIAL: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sighting {
    /// Unix time.
    pub(super) seen_ms: u64,
    pub(super) version: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) claimed_name: Option<String>,
    #[serde(skip)]
    pub(super) is_linked: bool,
    /// Whether it has sent something just now, and has closed no link since.
    #[serde(skip)]
    pub(super) is_active: bool,
    /// Whether it is known from an earlier run, and may not have noticed this one yet.
    #[serde(skip)]
    pub(super) is_awaited: bool,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    members: BTreeMap<String, Sighting>,
}

/// Callers report only members, so the roster bounds its size.
#[derive(Debug, Default)]
pub(super) struct Sightings {
    state: Mutex<State>,
    /// Signals an earlier `save_at`.
    rescheduled: Notify,
}

#[derive(Debug, Default)]
struct State {
    members: BTreeMap<Did, Sighting>,
    links: BTreeMap<LinkId, Did>,
    /// When the last traffic of each member arrived.
    traffic: BTreeMap<Did, Instant>,
    /// The members that have not been seen in this run, and the end of the wait for each.
    awaited: BTreeMap<Did, Instant>,
    save_at: Option<Instant>,
}

fn read(path: &Path) -> io::Result<BTreeMap<String, Sighting>> {
    let stored: Stored = match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    match stored.version {
        VERSION => Ok(stored.members),
        other => Err(io::Error::other(format!("unknown version {other}"))),
    }
}

impl Sightings {
    /// Reads the file. Blocks.
    pub(super) fn load(&self, home: &HomeDir) {
        let path = home.last_seen_path();
        let stored = read(&path).unwrap_or_else(|error| {
            let path = path.display();
            tracing::warn!(%error, %path, "cannot read when members were last seen; starting afresh");
            BTreeMap::new()
        });
        let members = stored.into_iter().filter_map(|(did, mut it)| {
            // Releases up to 0.11.0 saved `<0.3.0` for a member that claimed none.
            it.version = it
                .version
                .filter(|saved| is_release(saved.trim_start_matches('<')));
            it.claimed_name = it.claimed_name.and_then(|name| valid_name(&name).ok());
            Some((did.parse::<Did>().ok()?, it))
        });
        let mut state = self.state.lock();
        state.members = members.collect();
        let until = Instant::now() + REDIAL;
        state.awaited = state.members.keys().map(|&did| (did, until)).collect();
    }

    /// Writes the file if anything has changed, without the accounts that the roster has dropped. Blocks.
    pub(super) fn save(&self, home: Option<&HomeDir>, of: &Membership) -> Result<(), HomeError> {
        let mut state = self.state.lock();
        let is_listed = |did: Did| of.check(did).is_ok() || of.roster().entry(did).is_some();
        state.members.retain(|&did, _| is_listed(did));
        state.traffic.retain(|_, at| at.elapsed() < ACTIVE);
        let (Some(_), Some(home)) = (state.save_at.take(), home) else {
            return Ok(());
        };
        if !state.links.is_empty() {
            self.schedule(&mut state, SAVE_TRAFFIC);
        }
        drop(state);
        let members = self.all().into_iter();
        let stored = Stored {
            version: VERSION,
            members: members.map(|(did, it)| (did.to_string(), it)).collect(),
        };
        let path = &home.last_seen_path();
        let bytes = serde_json::to_vec(&stored);
        let bytes = bytes.map_err(|error| HomeError::io("write", path)(error.into()))?;
        home.save_file(path, Some(&bytes))
    }

    /// Every sighting. A linked member is seen now, and none later, even if the clock was set back.
    pub(super) fn all(&self) -> BTreeMap<Did, Sighting> {
        let (state, now_ms) = (self.state.lock(), Clock::wall_ms());
        let mut all = state.members.clone();
        for did in state.links.values() {
            let sighting = all.entry(*did).or_default();
            (sighting.seen_ms, sighting.is_linked) = (now_ms, true);
        }
        let now = Instant::now();
        for (did, sighting) in &mut all {
            sighting.is_active = state.traffic.get(did).is_some_and(|&at| now < at + ACTIVE);
            sighting.is_awaited = state.awaited.get(did).is_some_and(|&until| now < until);
            sighting.seen_ms = sighting.seen_ms.min(now_ms);
        }
        all
    }

    pub(super) fn is_linked(&self, member: Did) -> bool {
        self.state.lock().links.values().any(|peer| *peer == member)
    }

    pub(super) fn handshake(&self, member: Did, version: Option<String>) {
        let mut state = self.state.lock();
        let sighting = self.see(&mut state, member, SAVE_LINKS);
        if std::mem::replace(&mut sighting.version, version.clone()) != version {
            self.schedule(&mut state, SAVE_NEWS);
        }
    }

    /// An accepted offer of `member` had this valid name.
    pub(super) fn claim(&self, member: Did, name: Option<String>) {
        let mut state = self.state.lock();
        self.see(&mut state, member, SAVE_LINKS).claimed_name = name;
    }

    /// Links of an open network are tracked too, because one may outlast a `join`.
    pub(super) fn link(&self, link: LinkId, peer: Did, is_up: bool, is_member: bool) {
        let mut state = self.state.lock();
        match is_up {
            true => state.links.insert(link, peer),
            false => state.links.remove(&link),
        };
        state.traffic.remove(&peer);
        if is_member {
            self.see(&mut state, peer, SAVE_LINKS);
        }
    }

    /// A transaction or a live frame of `member` has arrived, whichever way it came.
    pub(super) fn traffic(&self, member: Did) {
        let mut state = self.state.lock();
        self.see(&mut state, member, SAVE_TRAFFIC);
        state.traffic.insert(member, Instant::now());
    }

    /// Makes [`save_due`](Self::save_due) return within `delay`.
    pub(super) fn save_within(&self, delay: Duration) {
        self.schedule(&mut self.state.lock(), delay);
    }

    /// Waits until it is time to save.
    pub(super) async fn save_due(&self) {
        loop {
            let save_at = self.state.lock().save_at;
            let Some(at) = save_at else {
                self.rescheduled.notified().await;
                continue;
            };
            if timeout_at(at, self.rescheduled.notified()).await.is_err() {
                return;
            }
        }
    }

    fn see<'a>(&self, state: &'a mut State, member: Did, delay: Duration) -> &'a mut Sighting {
        state.awaited.remove(&member);
        let is_known = state.members.contains_key(&member);
        self.schedule(state, if is_known { delay } else { SAVE_NEWS });
        let sighting = state.members.entry(member).or_default();
        sighting.seen_ms = Clock::wall_ms();
        sighting
    }

    fn schedule(&self, state: &mut State, delay: Duration) {
        let at = Instant::now() + delay;
        if state.save_at.is_none_or(|it| at < it) {
            state.save_at = Some(at);
            self.rescheduled.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::NetworkId;

    use super::*;
    use crate::membership::OverlayId;

    #[test]
    fn sightings_survive_a_restart_and_traffic_is_saved_late() {
        let (dir, owner) = (tempfile::tempdir().unwrap(), Did([1; 20]));
        let (home, network) = (HomeDir::at(dir.path()), NetworkId(1));
        let membership = Membership::new(OverlayId { network, owner }, Did([2; 20]));
        let (sightings, restarted) = (Sightings::default(), Sightings::default());
        sightings.handshake(owner, Some("0.3.0".to_owned()));
        sightings.traffic(Did([3; 20]));
        assert!(sightings.state.lock().save_at.unwrap() <= Instant::now() + SAVE_NEWS);
        sightings.save(Some(&home), &membership).unwrap();
        restarted.load(&home);
        let mut expected = sightings.all();
        expected.get_mut(&owner).unwrap().is_awaited = true;
        assert_eq!(restarted.all(), expected);
        assert_eq!(Vec::from_iter(restarted.all().into_keys()), [owner]);

        let before = Instant::now();
        restarted.traffic(owner);
        assert!(restarted.all()[&owner].is_active && !restarted.all()[&owner].is_awaited);
        assert!(restarted.state.lock().save_at.unwrap() >= before + SAVE_TRAFFIC);
        restarted.handshake(owner, Some("0.3.0".to_owned()));
        assert!(restarted.state.lock().save_at.unwrap() >= before + SAVE_LINKS);

        let text = std::fs::read_to_string(home.last_seen_path()).unwrap();
        std::fs::write(home.last_seen_path(), text.replace("0.3.0", "\\u001b[2J")).unwrap();
        restarted.load(&home);
        assert_eq!(restarted.all()[&owner].version, None);
        std::fs::write(home.last_seen_path(), &text[..text.len() / 2]).unwrap();
        restarted.load(&home);
        assert!(restarted.all().is_empty() && read(&home.last_seen_path()).is_err());
        let newer = text.replace(r#""version":1"#, r#""version":2"#);
        std::fs::write(home.last_seen_path(), newer).unwrap();
        assert!(read(&home.last_seen_path()).is_err());
        assert!(read(&dir.path().join("missing")).unwrap().is_empty());
    }
}
