//! The log rules for inboxes: holder sets, mail validation and removals.

use super::bounds::{
    ALL_BYTES, CHAIN, COPIES_FULL_RECIPIENTS, DISCARDS_KEPT, INBOX_MAILS, INBOX_MAILS_MAX,
    INBOXES_MAX, REMOVALS_KEPT, SLOT_BYTES, retention,
};
use overlane_core::identity::{Verified, VerifyContext};
use overlane_core::mail::{HeldMail, Mail, MailError, Removal};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Coded, Did, NetworkId, TransactionDigest};
use overlane_logs::{Access, EnvelopeId, Judged, LogId, Refusal, Retention, Rules};
use std::collections::VecDeque;
use std::fmt;

/// Why a holder refused a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum InboxRefusal {
    /// A node was asked to hold mail for an account, but is not one of that account's successors on the ring.
    ///
    /// The node judges by its own view of the ring.
    #[code("inbox/not_a_holder", RefusedByBound)]
    #[remedy(MAY_ARRIVE)]
    #[error("this node is not a mail holder for {owner}")]
    NotAHolder {
        /// The inbox's owner.
        owner: Did,
    },
    /// The message's signature had already expired according to the holder's clock.
    #[code("inbox/not_fresh", RefusedByBound)]
    #[remedy = "check the clocks of both nodes with `date -u`; the outbox retries automatically"]
    #[error("the sender's signature expired at {last_ms}; the holder's time is {now_ms}")]
    NotFresh {
        /// The proof's expiry time.
        last_ms: u64,
        /// This node's time.
        now_ms: u64,
    },
    /// The destination has already collected this mail, so it is not stored again.
    #[code("inbox/removed", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("mail {digest} was already collected by its destination")]
    Removed {
        /// The transaction.
        digest: TransactionDigest,
    },
    /// A holder has reached its limit of inboxes and cannot create another.
    #[code("inbox/inboxes_full", RefusedByBound)]
    #[remedy(MAY_ARRIVE)]
    #[error("this node holds too many inboxes (limit {INBOXES_MAX})")]
    InboxesFull,
    /// The mail is invalid.
    #[error(transparent)]
    Mail(#[from] MailError),
    /// The inbox's log refused the request.
    #[error(transparent)]
    Log(#[from] Refusal),
}

/// An inbox known to this node.
#[derive(Debug, Clone)]
pub(super) struct Inbox {
    pub(super) owner: Did,
    /// Whether this is a server's log of copies. Its chain then consists of servers.
    pub(super) is_copies: bool,
    /// Its holders, by this node's view of the ring.
    pub(super) chain: OrderedSet<Did>,
    /// Its recent former holders, which may still hand off mail.
    pub(super) former: OrderedSet<Did>,
    /// The owner's removals, ordered by expiry time.
    pub(super) removals: OrderedMap<(u64, [u8; 32]), Verified<Removal>>,
}

/// A policy that decides whether to store mail from another holder. Its arguments are the
/// recipient, that holder, and the mail's size in bytes.
pub type MayHold = Box<dyn FnMut(Did, Did, usize) -> Result<(), Refusal> + Send>;

/// A policy that decides by a mail's origin whether to store it from another holder.
pub type MayHoldFrom = Box<dyn FnMut(Did) -> Result<(), Refusal> + Send>;

/// How much mail a holder takes, and whose. The default is a daemon's, without a policy.
pub struct InboxSettings {
    /// The most mails per inbox, clamped between one and [`INBOX_MAILS_MAX`].
    pub mails_max: u64,
    /// The most copies per recipient, up to [`COPIES_MAX`](super::bounds::COPIES_MAX). Zero selects the default.
    pub copies_max: u64,
    /// How long a new deposit is held, at most [`MAIL_LIFE_MAX_MS`](overlane_core::mail::MAIL_LIFE_MAX_MS). Mail that is
    /// already held, here or by another holder, keeps the lifetime in its hold proof.
    pub lifetime_ms: u64,
    /// Mail that they refuse is not stored, and the holder that offered it receives the reason.
    pub policies: Option<(MayHoldFrom, MayHold)>,
}

impl Default for InboxSettings {
    fn default() -> Self {
        Self {
            mails_max: INBOX_MAILS,
            copies_max: 0,
            lifetime_ms: overlane_core::mail::MAIL_LIFE_DEFAULT_MS,
            policies: None,
        }
    }
}

/// The inboxes that this node holds, or has not finished handing off.
pub struct InboxRules {
    pub(super) network: NetworkId,
    pub(super) own: Did,
    pub(super) inboxes: OrderedMap<LogId, Inbox>,
    policies: Option<(MayHoldFrom, MayHold)>,
    /// The mail that owners have discarded since this node's start, oldest first.
    discarded: VecDeque<(Did, TransactionDigest)>,
    /// The copies that their senders have retracted, and when each would have expired.
    pub(super) retracted: OrderedMap<TransactionDigest, u64>,
    pub(super) retention: Retention,
    /// The most copies per recipient. Zero stands for the limit of an inbox.
    pub(super) copies_max: u64,
    /// The accounts that the overlay has removed.
    pub(super) removed: OrderedSet<Did>,
    /// How many of a log's copies are theirs, as of its last use.
    pub(super) set_aside: OrderedMap<LogId, u64>,
}

impl fmt::Debug for InboxRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InboxRules")
            .field("own", &self.own)
            .field("inboxes", &self.inboxes)
            .field("asks", &self.policies.is_some())
            .finish_non_exhaustive()
    }
}

impl InboxRules {
    pub(super) fn new(network: NetworkId, own: Did, settings: InboxSettings) -> Self {
        Self {
            network,
            own,
            inboxes: OrderedMap::new(),
            policies: settings.policies,
            discarded: VecDeque::new(),
            retracted: OrderedMap::new(),
            retention: retention(settings.mails_max.clamp(1, INBOX_MAILS_MAX)),
            copies_max: 0,
            removed: OrderedSet::new(),
            set_aside: OrderedMap::new(),
        }
    }

    /// The most copies per recipient, beside those that are set aside.
    pub(super) fn copies_room(&self) -> u64 {
        match self.copies_max {
            0 => self.retention.entries,
            mails => mails,
        }
    }

    pub(super) fn is_copies(&self, log: &LogId) -> bool {
        self.inboxes.get(log).is_some_and(|inbox| inbox.is_copies)
    }

    /// The owners of the inboxes, or of the logs of copies.
    pub(super) fn owners(&self, is_copies: bool) -> impl Iterator<Item = Did> {
        let inboxes = self.inboxes.values();
        inboxes
            .filter(move |inbox| inbox.is_copies == is_copies)
            .map(|inbox| inbox.owner)
    }

    /// The logs here that can have an account's mail.
    pub(super) fn logs_of(&self, owner: &Did) -> Vec<LogId> {
        let logs = [LogId::inbox(owner), LogId::copies(owner)].into_iter();
        logs.filter(|log| self.inboxes.contains_key(log)).collect()
    }

    pub(super) fn open(&mut self, owner: Did, is_copies: bool) -> Result<LogId, InboxRefusal> {
        let log = match is_copies {
            true => LogId::copies(&owner),
            false => LogId::inbox(&owner),
        };
        if !self.inboxes.contains_key(&log) {
            if self.inboxes.len() >= INBOXES_MAX && self.owners(is_copies).count() >= INBOXES_MAX {
                return Err(InboxRefusal::InboxesFull);
            }
            let inbox = Inbox {
                owner,
                is_copies,
                chain: OrderedSet::new(),
                former: OrderedSet::new(),
                removals: OrderedMap::new(),
            };
            self.inboxes.insert(log, inbox);
        }
        Ok(log)
    }

    pub(super) fn set_chain(
        &mut self,
        log: &LogId,
        chain: impl IntoIterator<Item = Did>,
        former: impl IntoIterator<Item = Did>,
    ) {
        if let Some(inbox) = self.inboxes.get_mut(log) {
            let chain = chain.into_iter().take(CHAIN).collect();
            let before = std::mem::replace(&mut inbox.chain, chain);
            let left = before.into_iter().filter(|it| !inbox.chain.contains(it));
            let mut former: OrderedSet<Did> = former.into_iter().take(CHAIN).chain(left).collect();
            if former.is_empty() {
                former = std::mem::take(&mut inbox.former);
            }
            inbox.former = former;
        }
    }

    pub(super) fn holds(&self, log: &LogId) -> bool {
        let inbox = self.inboxes.get(log);
        inbox.is_some_and(|it| it.chain.contains(&self.own))
    }

    /// The removal that covers this mail, if any.
    pub(super) fn removal_of(&self, log: &LogId, id: &EnvelopeId) -> Option<&Verified<Removal>> {
        let inbox = self.inboxes.get(log)?;
        let digest = TransactionDigest(id.0);
        let names = |it: &&Verified<Removal>| it.subject().digests().binary_search(&digest).is_ok();
        inbox.removals.values().find(names)
    }

    /// Remembers a removal. Returns the addresses of those that were evicted to make room.
    pub(super) fn remember(
        &mut self,
        log: &LogId,
        address: [u8; 32],
        removal: Verified<Removal>,
    ) -> Vec<[u8; 32]> {
        let Some(inbox) = self.inboxes.get_mut(log) else {
            return Vec::new();
        };
        inbox
            .removals
            .insert((removal.life().last_ms(), address), removal);
        let mut forgotten = Vec::new();
        while inbox.removals.len() > REMOVALS_KEPT {
            forgotten.extend(inbox.removals.pop_first().map(|it| it.0.1));
        }
        forgotten
    }

    /// Remembers a discard, because a holder that has not received it yet would bring the mail back.
    pub(super) fn remember_discard(&mut self, owner: Did, digest: TransactionDigest) {
        if self.discarded.contains(&(owner, digest)) {
            return;
        }
        if self.discarded.len() >= DISCARDS_KEPT {
            self.discarded.pop_front();
        }
        self.discarded.push_back((owner, digest));
    }

    /// Forgets expired removals, and returns their addresses.
    pub(super) fn end_removals(&mut self, log: &LogId, now_ms: u64) -> Vec<[u8; 32]> {
        let Some(inbox) = self.inboxes.get_mut(log) else {
            return Vec::new();
        };
        let ongoing = inbox.removals.split_off(&(now_ms, [0; 32]));
        let ended = std::mem::replace(&mut inbox.removals, ongoing);
        ended.into_keys().map(|(_, address)| address).collect()
    }

    /// Forgets an inbox unless it still has removals. Returns whether it did.
    pub(super) fn forget(&mut self, log: &LogId) -> bool {
        let over = self
            .inboxes
            .get(log)
            .is_some_and(|it| it.removals.is_empty());
        over && self.inboxes.remove(log).is_some()
    }

    /// Validates mail from another holder, as of the time that it was first held.
    pub(super) fn read(
        &self,
        log: &LogId,
        bytes: &[u8],
        now_ms: u64,
    ) -> Result<Mail, InboxRefusal> {
        let inbox = self.inboxes.get(log);
        let network = self.network;
        let mail = HeldMail::from_bytes(bytes).map_err(MailError::from)?;
        let found = mail.destination();
        let owner = inbox.map_or(found, |it| it.owner);
        // A node that has left the chain only hands off mail, and accepts none.
        if !self.holds(log) {
            return Err(InboxRefusal::NotAHolder { owner });
        }
        if found != owner {
            let wanted = owner;
            return Err(MailError::WrongDestination { wanted, found }.into());
        }
        let mail = mail.verify(&VerifyContext { network, now_ms })?;
        let (digest, id) = (mail.digest(), overlane_recon::Id(mail.digest().0));
        // The ring's holders get no retraction, and would offer a refused mail again every minute.
        let is_retracted = self.is_copies(log) && self.retracted.contains_key(&digest);
        if self.removal_of(log, &id).is_some()
            || self.discarded.contains(&(owner, digest))
            || is_retracted
        {
            return Err(InboxRefusal::Removed { digest });
        }
        Ok(mail)
    }
}

impl Rules for InboxRules {
    fn access(&self, log: &LogId, peer: &Did) -> Access {
        match self.inboxes.get(log) {
            Some(inbox) if inbox.owner == *peer => Access::Member,
            Some(inbox) if inbox.chain.contains(peer) || inbox.former.contains(peer) => {
                Access::Holder
            }
            _ => Access::None,
        }
    }

    fn retention(&self, log: &LogId) -> Retention {
        if !self.is_copies(log) {
            return self.retention;
        }
        // A stolen device may have filled the room, which must not shut out the other senders until its mail expires.
        retention(self.copies_room() + self.set_aside.get(log).copied().unwrap_or(0))
    }

    fn separate_bytes(&self, log: &LogId) -> Option<u64> {
        self.is_copies(log)
            .then(|| ALL_BYTES.max(COPIES_FULL_RECIPIENTS * retention(self.copies_room()).bytes))
    }

    fn name(&self, envelope: &[u8]) -> EnvelopeId {
        claimed_name(envelope)
    }

    fn slot_bytes(&self) -> u64 {
        SLOT_BYTES
    }

    fn all_bytes(&self) -> u64 {
        ALL_BYTES
    }

    fn judge(
        &mut self,
        log: &LogId,
        envelope: &[u8],
        from: &Did,
        now_ms: u64,
    ) -> Result<Judged, Refusal> {
        let mail = self.read(log, envelope, now_ms);
        let mail = mail.map_err(|error| Refusal::rules(&error))?;
        if let Some((may_hold_from, may_hold)) = &mut self.policies {
            may_hold_from(mail.origin())?;
            may_hold(mail.destination(), *from, envelope.len())?;
        }
        Ok(judged(&mail))
    }
}

/// The ID that a mail claims, before any validation.
pub(super) fn claimed_name(envelope: &[u8]) -> EnvelopeId {
    match HeldMail::from_bytes(envelope) {
        Ok(mail) => overlane_logs::mail_id(mail.hold().digest()),
        Err(_) => overlane_logs::address(envelope),
    }
}

/// A mail's log metadata.
pub(super) fn judged(mail: &Mail) -> Judged {
    Judged {
        id: overlane_logs::mail_id(mail.digest()),
        author: mail.origin(),
        expires_ms: mail.hold_proof().until_ms(),
    }
}
