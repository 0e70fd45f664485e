//! Makes room at the limits of stored references and of peers.
//!
//! Invariant: eviction releases only what a ticket can bring back, what is already revoked, or what
//! belongs to a node that the overlay has removed. It never touches a download that is running here.

use overlane_core::ordered::OrderedSet;
use overlane_relay::refs::table::{LinkId, Local};

use super::files::Note;
use super::rows::KeptRow;
use super::{References, Token};

/// Downloads make room once less than this fraction of a link's imports is free. The rest is for
/// the redemptions that are in flight.
const SPARE_IMPORTS_DIVISOR: u32 = 16;

impl References {
    /// Releases the oldest finished download, from any owner or from the one on `link`.
    pub(super) fn evict_download(&mut self, link: Option<LinkId>, now_ms: u64) {
        let oldest = self.finished_downloads(link).next();
        if let Some(token) = oldest {
            // Only forgetting this node's own objects can fail.
            let _ = self.forget(token, now_ms);
        }
    }

    /// Keeps the references from one owner below that link's limit.
    pub(super) fn make_room_for_import(&mut self, link: LinkId, now_ms: u64) {
        let limit = self.limits.imports;
        let nearly_full = (limit - limit / SPARE_IMPORTS_DIVISOR) as usize;
        let view = self.tables.link(link);
        if view.is_some_and(|view| view.imports >= nearly_full) {
            self.evict_download(Some(link), now_ms);
        }
    }

    /// Evicts the peer that loses least: one that shares nothing, one that the overlay has removed,
    /// or an unreachable one that shares only files. Returns whether there was one.
    pub(super) fn evict_peer(&mut self, now_ms: u64) -> bool {
        let unlinked = || {
            let remotes = self.remotes.iter();
            remotes.filter(|(_, remote)| !remote.linked && remote.asked.is_none())
        };
        let idle = unlinked().find(|(link, remote)| self.is_idle(*link, remote.bootstrap));
        let removed = || unlinked().find(|(_, remote)| self.policies.member(remote.did).is_err());
        let with_files = || {
            let replaceable = self.replaceable();
            let unreachable = unlinked().filter(|(_, remote)| !remote.is_reachable());
            unreachable
                .filter(|(link, remote)| {
                    self.tables.names(*link).all(|name| {
                        name.revoked.is_some()
                            || replaceable.contains(&name.local)
                            || remote.bootstrap.map(Local::Object) == Some(name.local)
                            // The answer to a call that the peer has made.
                            || name.ours && matches!(name.local, Local::Promise(_))
                                && !self.has_calls_from(*link)
                    })
                })
                .min_by_key(|(_, remote)| remote.floor)
        };
        let Some((link, _)) = idle.or_else(removed).or_else(with_files) else {
            return false;
        };
        for token in self.finished_downloads(Some(link)).collect::<Vec<_>>() {
            let _ = self.forget(token, now_ms);
        }
        self.forget_remote(link);
        true
    }

    fn has_calls_from(&self, link: LinkId) -> bool {
        self.calls_of.contains_key(&super::Source::Link(link))
    }

    /// The objects that a peer can get again: shared files, finished downloads and the bootstrap object.
    fn replaceable(&self) -> OrderedSet<Local> {
        let is_share = |row: &KeptRow| matches!(Note::read(&row.note), Some(Note::Shared { .. }));
        let rows = self.kept.values();
        let files = rows.filter(|row| is_share(row) || self.is_finished_download(row));
        let bootstrap = self.numbers.bootstrap.map(Local::Object);
        files.map(|row| row.local).chain(bootstrap).collect()
    }

    /// Oldest first.
    fn finished_downloads(&self, link: Option<LinkId>) -> impl Iterator<Item = Token> {
        let is_from_link = move |row: &KeptRow| match (link, row.local) {
            (None, _) => true,
            (Some(_), Local::Object(object)) => self.tables.owner(object) == link,
            (Some(_), Local::Promise(_)) => false,
        };
        let rows = self.kept.iter();
        rows.filter(move |(_, row)| is_from_link(row) && self.is_finished_download(row))
            .map(|(token, _)| *token)
    }

    /// A running download has a handle besides the stored one. An interrupted one counts as
    /// finished, because it resumes from its partial file with the ticket alone.
    fn is_finished_download(&self, row: &KeptRow) -> bool {
        self.tables.handles(row.local) <= 1
            && matches!(Note::read(&row.note), Some(Note::Fetched { .. }))
    }
}
