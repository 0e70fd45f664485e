//! The store's part in the copies of mail that servers keep: registration, serving, and replication between servers.
//!
//! Invariants:
//!
//! - A server keeps copies only for a recipient that has **registered** by requesting a listing, so no mail is reported
//!   as held where its recipient would not fetch it.
//! - A recipient's copies are exchanged only with its **replicas**: this node's servers, and those that it has named.
//! - No copy is replicated to its sender, whose outbox is as reachable as its mail store.

use overlane_core::identity::{Signer, VerifyContext};
use overlane_core::mail::{HeldMail, REMOVAL_DIGESTS_MAX};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::transaction::Payload;
use overlane_core::wire::cbor::{Reader, Writer, from_slice, to_vec};
use overlane_core::{Coded, Did, Fault, TransactionDigest};
use overlane_logs::{AnyError, AnyLogs, LogId, LogStore, LogsError, Peer as LogPeer, mail_id};
use overlane_relay::inbox::bounds::{LISTING_MAX, SERVERS_MAX};
use overlane_relay::inbox::{CopyFrame, Discard, Frame, Inboxes, InboxesError, Listing};

use crate::{CopyNote, Fatal, Keeper, RECONCILE_WAITING_MAX, Told, claims};

/// The key prefix of registrations, with their version. The recipient follows, and the value lists its servers.
const RECIPIENT_ROWS: [u8; 2] = [0x87, 1];

/// The key of the overlay owner's terms, with their version. The value is `[copies, lifetime_ms]`.
const TERMS_ROW: [u8; 2] = [0x88, 1];

/// The most registered recipients. Further ones have only the ring's holders.
pub(crate) const RECIPIENTS_MAX: usize = 65_536;

/// Unchanged copies are advertised after 2, 4, 8 … maintenance runs, and then once in this many: about an hour.
const ADVERTISE_EVERY: u64 = 256;

#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// This node's servers.
    servers: Vec<Did>,
    /// The registered recipients, each with the servers that it has named.
    recipients: OrderedMap<Did, Vec<Did>>,
    /// The unregistered nodes that were asked to register since the start.
    invited: OrderedSet<Did>,
    held: OrderedMap<Did, Held>,
    /// Queued reconciliations, and the one that is running: the recipient, and the other server.
    waiting: OrderedSet<(Did, Did)>,
    running: Option<(Did, Did)>,
    /// See [`CopyNote::Replaces`].
    replacement: Option<(TransactionDigest, TransactionDigest)>,
}

/// The copies for one recipient.
#[derive(Debug)]
struct Held {
    mails: u64,
    /// The maintenance runs since their number changed.
    age: u64,
}

fn row(recipient: Did) -> Vec<u8> {
    [&RECIPIENT_ROWS[..], &recipient.0].concat()
}

impl Copies {
    pub(crate) fn read(inboxes: &mut Inboxes<AnyLogs>) -> Result<Self, InboxesError<AnyError>> {
        let mut copies = Self::default();
        let store = inboxes.logs().store();
        for (key, value) in store.rows(&RECIPIENT_ROWS).map_err(LogsError::Store)? {
            let servers = Reader::new(&value).list(SERVERS_MAX).unwrap_or_default();
            copies
                .recipients
                .extend(key.last_chunk().map(|did| (Did(*did), servers)));
        }
        for (_, terms) in store.rows(&TERMS_ROW).map_err(LogsError::Store)? {
            inboxes.adopt_copy_terms(from_slice(&terms).unwrap_or_default());
        }
        Ok(copies)
    }
}

impl Keeper {
    pub(crate) fn handle_copy_note(&mut self, note: CopyNote) {
        match note {
            CopyNote::Servers(servers) => self.copies.servers = servers,
            CopyNote::Silent(server) => self.drain.forget_server(&server),
            CopyNote::Deferred(digest) => self.drain.handle_deferred(digest),
            CopyNote::Replaces(new, old) => self.copies.replacement = Some((new, old)),
            // A metered leaf requests a listing only when it is asked to.
            CopyNote::Linked(node) => {
                let Copies {
                    recipients,
                    invited,
                    held,
                    ..
                } = &mut self.copies;
                let may_invite = !recipients.contains_key(&node) && invited.len() < RECIPIENTS_MAX;
                if held.contains_key(&node) || (may_invite && invited.insert(node)) {
                    self.send(node, &CopyFrame::Offer);
                }
            }
            CopyNote::Processed(..) | CopyNote::Count(..) | CopyNote::RemovalsChanged => {}
        }
    }

    pub(crate) fn handle_copy_frame(&mut self, from: Did, frame: CopyFrame, now_ms: u64) -> Fatal {
        if self.inboxes.logs().is_full() {
            self.inboxes.flush(now_ms)?;
        }
        match frame {
            CopyFrame::List { servers, after } => {
                let listing = self.inboxes.list_copies(&from, after, now_ms)?;
                self.send(from, &CopyFrame::Listing(Box::new(listing)));
                if after.is_none() {
                    self.register(from, servers);
                    self.update_replica(from)?;
                }
            }
            CopyFrame::Get(digests) => {
                for digest in digests {
                    let mail = self.inboxes.read_copy(&from, digest)?;
                    self.send(
                        from,
                        &mail.map_or(CopyFrame::Gone(digest), |mail| {
                            CopyFrame::Mail(digest, mail)
                        }),
                    );
                }
            }
            CopyFrame::Check {
                nonce,
                recipient,
                mails,
            } => {
                let (missing, has_room) = self
                    .inboxes
                    .check_copies(&recipient, from, &mails, now_ms)?;
                let has_room = has_room && self.copies.recipients.contains_key(&recipient);
                self.send(
                    from,
                    &CopyFrame::Checked {
                        nonce,
                        missing,
                        has_room,
                    },
                );
            }
            CopyFrame::Retract {
                nonce,
                recipient,
                mails,
            } => {
                let deleted = self.inboxes.retract(recipient, from, &mails, now_ms)?;
                self.touched.insert(recipient);
                self.replicate_retraction(recipient, &deleted);
                self.send(from, &CopyFrame::Retracted { nonce, recipient });
            }
            CopyFrame::Survey(survey) => self.handle_survey(from, survey, now_ms)?,
            CopyFrame::Listing(listing) => self.handle_listing(from, listing)?,
            CopyFrame::Mail(digest, mail) => match self.drain.handle_copy(&mail, now_ms) {
                Ok(mail) => {
                    self.told.extend(mail.map(Box::new).map(Told::Fetched));
                    self.notify_peer(&CopyNote::Processed(
                        from,
                        CopyFrame::Mail(digest, Vec::new()),
                    ));
                }
                Err(_) => {
                    self.bad_frames += 1;
                    return self.handle_copy_frame(from, CopyFrame::Gone(digest), now_ms);
                }
            },
            CopyFrame::Gone(digest) => {
                self.drain.handle_copy_missing(digest);
                self.notify_peer(&CopyNote::Processed(from, frame));
            }
            frame => self.handle_replication(from, frame, now_ms)?,
        }
        Ok(())
    }

    fn handle_listing(&mut self, server: Did, mut listing: Box<Listing>) -> Fatal {
        let membership = self.policies.gate().current();
        if membership.is_some_and(|membership| membership.owner() == server)
            && self.inboxes.adopt_copy_terms(listing.terms)
        {
            self.inboxes
                .logs()
                .put_row(TERMS_ROW.to_vec(), Some(to_vec(&listing.terms)));
        }
        if listing.after.is_none() {
            self.update_replica(server)?;
        }
        self.drain.handle_listing(server, &mut listing);
        self.notify_peer(&CopyNote::Processed(server, CopyFrame::Listing(listing)));
        Ok(())
    }

    /// Stores a sender's mail as a copy, and forwards it to the replicas.
    pub(crate) fn keep_copy(
        &mut self,
        payload: &[u8],
        by: LogPeer,
        signer: &Signer,
        now_ms: u64,
    ) -> Fatal {
        let Some((owner, digest)) = claims(payload) else {
            return Ok(());
        };
        let context = VerifyContext {
            network: self.network,
            now_ms,
        };
        let replacement = self.copies.replacement.take();
        let replaced = replacement.and_then(|(new, old)| (new == digest).then_some(old));
        let mut is_full = false;
        if self.copies.recipients.contains_key(&owner)
            && self.policies.member(by.account).is_ok()
            && let Ok(payload) =
                Payload::from_frame(payload).and_then(|payload| payload.verify(&context))
            && payload.origin() == by.account
        {
            if self.inboxes.logs().is_full() {
                self.inboxes.flush(now_ms)?;
            }
            let opened = self.open_copies(owner);
            match opened.and_then(|_| {
                self.inboxes
                    .replace_copy(payload, replaced, by, signer, now_ms)
            }) {
                Ok(None) => return Ok(()),
                Ok(Some(mail)) => {
                    // The deletion goes first, because a replica may be full too.
                    let deleted = replaced.filter(|old| self.inboxes.is_retracted(*old));
                    self.replicate_retraction(owner, deleted.as_slice());
                    let frame = CopyFrame::Replica(mail).to_bytes();
                    let replicas = self.replicas(owner).into_iter();
                    let others = replicas.filter(|server| *server != by.account);
                    self.told
                        .extend(others.map(|server| Told::Say(server, frame.clone())));
                    return Ok(());
                }
                Err(error) if error.fault() == Fault::StoreFailedClosed => return Err(error),
                Err(error) => is_full = error.code().ends_with("_full"),
            }
        }
        self.send(by.account, &CopyFrame::Declined { digest, is_full });
        Ok(())
    }

    // Registration.

    fn register(&mut self, recipient: Did, servers: Vec<Did>) {
        let known = self.copies.recipients.get(&recipient);
        let is_new = known.is_none();
        // A recipient that has just started does not know all of its servers yet.
        let is_unchanged =
            known.is_some_and(|known| servers.iter().all(|server| known.contains(server)));
        if recipient == self.own
            || is_unchanged
            || (is_new && self.copies.recipients.len() >= RECIPIENTS_MAX)
        {
            return;
        }
        let mut value = Writer::new();
        value.list(&servers);
        self.inboxes
            .logs()
            .put_row(row(recipient), Some(value.into_bytes()));
        if is_new && !servers.is_empty() {
            self.replicate(
                recipient,
                &CopyFrame::Recipients(vec![recipient]).to_bytes(),
            );
        }
        self.copies.recipients.insert(recipient, servers);
    }

    pub(crate) fn unregister(&mut self, recipient: Did) {
        if self.copies.recipients.remove(&recipient).is_some() {
            self.inboxes.logs().put_row(row(recipient), None);
        }
    }

    // Replication.

    fn replicas(&self, owner: Did) -> Vec<Did> {
        let named = self.copies.recipients.get(&owner).into_iter().flatten();
        let all: OrderedSet<Did> = named.chain(&self.copies.servers).copied().collect();
        all.into_iter()
            .filter(|server| ![owner, self.own].contains(server))
            .collect()
    }

    fn is_replica(&self, server: Did, owner: Did) -> bool {
        owner != self.own && self.replicas(owner).contains(&server)
    }

    fn replicate(&mut self, owner: Did, frame: &[u8]) {
        for server in self.replicas(owner) {
            self.told.push(Told::Say(server, frame.to_vec()));
        }
    }

    fn open_copies(&mut self, owner: Did) -> Result<LogId, InboxesError<AnyError>> {
        let replicas = self.replicas(owner);
        self.touched.insert(owner);
        self.inboxes.open_copies(owner, &replicas)
    }

    fn handle_replication(&mut self, from: Did, frame: CopyFrame, now_ms: u64) -> Fatal {
        match frame {
            CopyFrame::Replica(mail) => {
                let owner = HeldMail::from_bytes(&mail)
                    .ok()
                    .map(|mail| mail.destination());
                if let Some(owner) = owner.filter(|owner| self.is_replica(from, *owner)) {
                    let log = self.open_copies(owner)?;
                    self.inboxes.keep_replica(log, &mail, from, now_ms)?;
                }
            }
            CopyFrame::Compare(owner)
                if self.is_replica(from, owner)
                    && self.copies.waiting.len() < RECONCILE_WAITING_MAX =>
            {
                self.copies.waiting.insert((owner, from));
            }
            CopyFrame::Recipients(recipients) if self.copies.servers.contains(&from) => {
                for recipient in recipients {
                    self.register(recipient, Vec::new());
                }
            }
            CopyFrame::Discarded(owner, digests) if self.is_replica(from, owner) => {
                self.touched.insert(owner);
                self.inboxes.discard_copies(owner, &digests, now_ms)?;
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn replicate_retraction(&mut self, owner: Did, deleted: &[TransactionDigest]) {
        for digests in deleted.chunks(REMOVAL_DIGESTS_MAX) {
            self.replicate(
                owner,
                &CopyFrame::Discarded(owner, digests.to_vec()).to_bytes(),
            );
        }
    }

    /// Forwards a recipient's removal or discard to the replicas, which it may not know.
    pub(crate) fn replicate_deletion(&mut self, owner: Did, frame: &[u8]) {
        if !self.copies.held.contains_key(&owner) {
            return;
        }
        if let Ok(discard) = Discard::from_bytes(frame) {
            self.replicate(
                owner,
                &CopyFrame::Discarded(owner, discard.digests().to_vec()).to_bytes(),
            );
        } else if matches!(Frame::from_bytes(frame), Ok(Frame::Remove(removal)) if removal.signer() == owner)
        {
            self.replicate(owner, frame);
        }
    }

    /// If a node that has just made contact is a server, sends it what it may have missed.
    fn update_replica(&mut self, node: Did) -> Fatal {
        if self.copies.servers.contains(&node) {
            for recipients in
                Vec::from_iter(self.copies.recipients.keys().copied()).chunks(LISTING_MAX)
            {
                self.send(node, &CopyFrame::Recipients(recipients.to_vec()));
            }
        }
        for owner in Vec::from_iter(self.copies.held.keys().copied()) {
            if self.is_replica(node, owner) {
                self.open_copies(owner)?;
                self.send(node, &CopyFrame::Compare(owner));
            }
        }
        Ok(())
    }

    /// Reminds recipients and replicas of the copies here, with backoff.
    pub(crate) fn advertise_copies(&mut self) -> Fatal {
        let mut due = Vec::new();
        for (&owner, Held { age, .. }) in &mut self.copies.held {
            *age += 1;
            if *age > 1 && (age.is_power_of_two() || age.is_multiple_of(ADVERTISE_EVERY)) {
                due.push(owner);
            }
        }
        for owner in due {
            self.open_copies(owner)?;
            self.send(owner, &CopyFrame::Offer);
            self.replicate(owner, &CopyFrame::Compare(owner).to_bytes());
        }
        Ok(())
    }

    /// Starts the next queued reconciliation, unless one is running. The inboxes use the logs' other exchanges.
    pub(crate) fn reconcile_copies(&mut self, now_ms: u64) -> Fatal {
        if let Some((owner, with)) = self.copies.running
            && self
                .inboxes
                .logs()
                .is_syncing(&LogId::copies(&owner), &with)
        {
            return Ok(());
        }
        self.copies.running = self.copies.waiting.pop_first();
        let Some((owner, with)) = self.copies.running else {
            return Ok(());
        };
        let opened = self.open_copies(owner);
        match opened.and_then(|log| Ok(self.inboxes.logs().start_sync(log, with, now_ms)?)) {
            Err(error) if error.fault() == Fault::StoreFailedClosed => return Err(error),
            _ => {}
        }
        let own = self.ledger.mails_to(owner).map(mail_id).collect();
        let log = LogId::copies(&owner);
        self.inboxes.logs().skip_authors(log, with, own);
        Ok(())
    }

    // Outputs.

    /// Reports the numbers of copies that have changed.
    pub(crate) fn report_copies(&mut self) -> Fatal {
        let mut owners = self.touched.clone();
        if self.reports_holdings {
            owners.extend(self.inboxes.copy_owners());
            owners.extend(self.copies.held.keys());
        }
        for owner in owners {
            let mails = self.inboxes.copies_held(&owner)?;
            if mails != self.copies.held.get(&owner).map_or(0, |held| held.mails) {
                match mails {
                    0 => self.copies.held.remove(&owner),
                    _ => self.copies.held.insert(owner, Held { mails, age: 0 }),
                };
                self.notify_peer(&CopyNote::Count(owner, mails));
            }
        }
        Ok(())
    }

    pub(crate) fn send(&mut self, to: Did, frame: &CopyFrame) {
        self.told.push(Told::Say(to, frame.to_bytes()));
    }

    fn notify_peer(&mut self, note: &CopyNote) {
        self.told.push(Told::Say(self.own, note.to_bytes()));
    }
}
