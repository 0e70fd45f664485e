//! A server's copies: a second log per recipient, with the receipts, removals and outcomes of an inbox.
//!
//! Invariant: a copy displaces nothing. Copies have limits of their own, beside those of the mail that the ring assigns
//! to this node, and a full log declines new ones.

use overlane_core::identity::{Signer, Verified};
use overlane_core::mail::{MAIL_LIFE_DEFAULT_MS, MAIL_LIFE_MAX_MS};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::transaction::Payload;
use overlane_core::wire::cbor::Reader;
use overlane_core::{Did, TransactionDigest};

use super::{Inboxes, OWNER_ROWS, Result, row};
use crate::inbox::bounds::{COPIES_MAX, INBOX_MAILS, LISTING_MAX};
use crate::inbox::{CopyFrame, CopyTerms, InboxRefusal, Listed, Listing, OutcomeKind};
use overlane_logs::{
    Entry, EnvelopeId, LogId, LogStore, LogsError, Peer, Refusal, Rules, SEPARATE_SLOT, mail_id,
};

/// One part in this many of a recipient's room is reserved for senders with few copies. A large message then does not
/// shut out everybody else.
const RESERVE_ONE_IN: u64 = 32;

/// How much of a recipient's `room` may be in use before a sender that has `own` copies there is declined.
fn usable_room(room: u64, own: u64) -> u64 {
    if own < INBOX_MAILS.min(room / 2) {
        room
    } else {
        room - room / RESERVE_ONE_IN
    }
}

/// The sequence of an encoded held mail.
fn sequence_of(mail: &[u8]) -> Option<u64> {
    let mut reader = Reader::new(mail);
    reader.expect_array(2).ok()?;
    Some(reader.value::<Payload>().ok()?.transaction().sequence())
}

#[doc(hidden)]
impl<S: LogStore> Inboxes<S> {
    /// Sets the most copies per recipient, up to [`COPIES_MAX`]. Zero selects the default.
    pub fn set_copies_max(&mut self, mails: u64) {
        self.copies_max = mails;
        self.logs.rules().copies_max = self.copy_terms().mails;
    }

    /// Takes another server's terms, which apply where this node has default settings. Returns whether they are new.
    pub fn adopt_copy_terms(&mut self, terms: CopyTerms) -> bool {
        let terms = if terms.mails > 0 {
            terms
        } else {
            CopyTerms::default()
        };
        let is_new = std::mem::replace(&mut self.adopted, terms) != terms;
        self.set_copies_max(self.copies_max);
        is_new
    }

    pub(super) fn copy_terms(&mut self) -> CopyTerms {
        let (mut mails, mut lifetime_ms) = (self.copies_max, self.lifetime_ms);
        if mails == 0
            && self.adopted.mails > 0
            && self.logs.rules().retention.entries == INBOX_MAILS
        {
            mails = self.adopted.mails;
            if lifetime_ms == MAIL_LIFE_DEFAULT_MS {
                lifetime_ms = self.adopted.lifetime_ms.min(MAIL_LIFE_MAX_MS);
            }
        }
        CopyTerms {
            mails: mails.min(COPIES_MAX),
            lifetime_ms,
        }
    }

    /// The accounts that have a log of copies here.
    pub fn copy_owners(&mut self) -> Vec<Did> {
        self.logs.rules().owners(true).collect()
    }

    /// The number of copies that an account can fetch, including staged changes.
    pub fn copies_held(&mut self, owner: &Did) -> Result<u64, S> {
        let log = LogId::copies(owner);
        if !self.logs.rules().is_copies(&log) {
            return Ok(0);
        }
        let set_aside = self.count_set_aside(log)?;
        Ok(self.logs.size(&log)?.0.saturating_sub(set_aside))
    }

    /// Opens an account's log of copies, which these other servers may then reconcile.
    pub fn open_copies(&mut self, owner: Did, servers: &[Did]) -> Result<LogId, S> {
        let log = LogId::copies(&owner);
        if !self.logs.rules().is_copies(&log) {
            self.logs.rules().open(owner, true)?;
            self.logs
                .put_row(row(OWNER_ROWS, &log.0, &[]), Some(owner.0.to_vec()));
        }
        self.count_set_aside(log)?;
        let rules = self.logs.rules();
        if let Some(inbox) = rules.inboxes.get_mut(&log) {
            inbox.chain = servers.iter().copied().chain([rules.own]).collect();
        }
        Ok(log)
    }

    /// Like [`handle_deposit`](Self::handle_deposit), for an open log of copies. Returns the held mail if it is new.
    pub fn keep_copy(
        &mut self,
        payload: Verified<Payload>,
        by: Peer,
        server: &Signer,
        now_ms: u64,
    ) -> Result<Option<Vec<u8>>, S> {
        self.replace_copy(payload, None, by, server, now_ms)
    }

    /// Like [`keep_copy`](Self::keep_copy). If the same origin has the copy `replaced` here, the new one takes its place.
    pub fn replace_copy(
        &mut self,
        payload: Verified<Payload>,
        replaced: Option<TransactionDigest>,
        by: Peer,
        server: &Signer,
        now_ms: u64,
    ) -> Result<Option<Vec<u8>>, S> {
        let (log, author) = (
            LogId::copies(&payload.stream().destination),
            payload.origin(),
        );
        let digest = payload.digest();
        // A deposit can be repeated after its retraction.
        if self.is_retracted(digest) {
            return Err(InboxRefusal::Removed { digest }.into());
        }
        let owner = payload.stream().destination;
        let room = self.logs.rules().copies_room();
        // After a long downtime, maintenance keeps expired copies for an hour, in case the clock is wrong.
        if self.copies_held(&owner)? >= usable_room(room, self.logs.entries_by(&log, &author)?) {
            while self.logs.expire_some(&log, true, &[], now_ms)? {}
        }
        let own = self.logs.entries_by(&log, &author)?;
        let replaced = match replaced {
            Some(digest) => self.copy_from(&log, author, digest)?,
            None => None,
        };
        // A repeated deposit needs no room, and gets its receipt again.
        if replaced.is_none()
            && self.copies_held(&owner)? >= usable_room(room, own)
            && self.logs.entry_of(&log, &mail_id(digest))?.is_none()
        {
            return Err(Refusal::ShareFull { log, author }.into());
        }
        self.deposit_in(log, payload, by, server, replaced, now_ms)
    }

    /// Stores the held mail that another server has forwarded for an open log of copies.
    pub fn keep_replica(
        &mut self,
        log: LogId,
        mail: &[u8],
        from: Did,
        now_ms: u64,
    ) -> Result<(), S> {
        let judged = self.logs.rules().judge(&log, mail, &from, now_ms)?;
        self.logs.keep(log, judged, mail, SEPARATE_SLOT, now_ms)?;
        Ok(())
    }

    /// Deletes copies that were rejected or retracted at another server.
    pub fn discard_copies(
        &mut self,
        owner: Did,
        digests: &[TransactionDigest],
        now_ms: u64,
    ) -> Result<(), S> {
        self.delete(
            LogId::copies(&owner),
            owner,
            digests,
            OutcomeKind::Evicted,
            now_ms,
        )
    }

    /// The page of an account's durable copies that starts after `after`.
    pub fn list_copies(
        &mut self,
        owner: &Did,
        after: Option<Listed>,
        now_ms: u64,
    ) -> Result<Listing, S> {
        let log = LogId::copies(owner);
        let cached = self.sequences.remove(&log).unwrap_or_default();
        let (mut sequences, mut items) = (OrderedMap::new(), Vec::new());
        for entry in &self.entries(&log)? {
            if entry.expires_ms < now_ms || self.is_set_aside(entry) {
                continue;
            }
            let sequence = match cached.get(&entry.id) {
                Some(sequence) => Some(*sequence),
                None => self.envelope(&log, entry)?.as_deref().and_then(sequence_of),
            };
            if let Some(sequence) = sequence {
                sequences.insert(entry.id, sequence);
                items.push(Listed {
                    origin: entry.author,
                    sequence,
                    digest: TransactionDigest(entry.id.0),
                });
            }
        }
        if !sequences.is_empty() {
            self.sequences.insert(log, sequences);
        }
        items.retain(|item| Some(*item) > after);
        items.sort_unstable();
        let has_more = items.len() > LISTING_MAX;
        items.truncate(LISTING_MAX);
        Ok(Listing {
            terms: self.copy_terms(),
            after,
            next: items.last().copied().filter(|_| has_more),
            items,
        })
    }

    /// The first of an origin's `mails` that is neither kept nor known to be taken, and whether there is room for more.
    pub fn check_copies(
        &mut self,
        owner: &Did,
        origin: Did,
        mails: &[u64],
        now_ms: u64,
    ) -> Result<(Option<u64>, bool), S> {
        let entries = self.entries(&LogId::copies(owner))?;
        let mut present = OrderedSet::new();
        for entry in &entries {
            if entry.author == origin && entry.expires_ms >= now_ms {
                present.insert(CopyFrame::short_digest(TransactionDigest(entry.id.0)));
            }
        }
        let room = self.logs.rules().copies_room();
        let has_room = self.copies_held(owner)? < usable_room(room, present.len() as u64);
        for outcome in self
            .outcomes
            .get(&origin)
            .into_iter()
            .flat_map(OrderedMap::values)
        {
            if outcome.kind == OutcomeKind::Taken {
                present.insert(CopyFrame::short_digest(outcome.digest));
            }
        }
        let missing = mails.iter().copied().find(|mail| !present.contains(mail));
        Ok((missing, has_room))
    }

    /// A durable copy, as held mail, unless it is set aside.
    pub fn read_copy(
        &mut self,
        owner: &Did,
        digest: TransactionDigest,
    ) -> Result<Option<Vec<u8>>, S> {
        let log = LogId::copies(owner);
        match self.logs.entry_of(&log, &mail_id(digest))? {
            Some(entry) if !self.is_set_aside(&entry) => self.envelope(&log, &entry),
            _ => Ok(None),
        }
    }

    /// Whether a mail that leaves `log` is still held here, so that it has no outcome yet.
    pub(super) fn is_in_other_log(
        &mut self,
        log: &LogId,
        owner: &Did,
        id: &EnvelopeId,
    ) -> Result<bool, S> {
        match self
            .logs
            .rules()
            .logs_of(owner)
            .into_iter()
            .find(|other| other != log)
        {
            Some(other) => Ok(self.logs.entry_of(&other, id)?.is_some()),
            None => Ok(false),
        }
    }

    pub(super) fn entries(&mut self, log: &LogId) -> Result<Vec<Entry>, S> {
        let entries = self.logs.store().entries(log, 0, usize::MAX);
        Ok(entries.map_err(LogsError::Store)?)
    }

    fn envelope(&mut self, log: &LogId, entry: &Entry) -> Result<Option<Vec<u8>>, S> {
        let envelope = self.logs.store().envelope(log, entry.seq);
        Ok(envelope.map_err(LogsError::Store)?)
    }
}
