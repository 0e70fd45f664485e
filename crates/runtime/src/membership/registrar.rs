//! Serialises changes to the membership, saves them and publishes them.
//!
//! A change that this node decides (an invitation, admission, removal or join) takes effect only
//! once it is durable. A change that was signed elsewhere takes effect before it is
//! saved, so that no slow or full disk holds up a removal, and saving it is retried.
//! Admissions that arrive during a save share the next one.

use std::collections::HashSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use overlane_core::identity::Signer;
use overlane_core::overlay::{
    Charter, Credential, Invitation, InvitationId, SignedNames, SignedRoster,
};
use overlane_core::{Coded, Did};
use overlane_home::HomeDir;
use overlane_link::Admission;
use overlane_peer::Event;
use overlane_peer::membership::{Gate, OtherProtocol};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::refusals::{Refusals, RefusedNode};
use super::servers::has_reusable_ticket;
use super::sightings::{SAVE_LINKS, SAVE_NEWS, Sightings};
use super::start::refuse_restored_founder;
use super::{
    Choice, Denied, IssuedInvitation, Membership, MembershipError, MembershipStore, Name,
    OverlaySettings, at_start,
};
use crate::contacts::{ContactList, Contacts, name_inviter, valid_name};
use crate::runtime::{Clock, Identity, Waits, WeakDriver};

/// The delay before a failed save is retried.
pub(super) const SAVE_RETRY: Duration = Duration::from_secs(5);

/// A handle to the membership of a running node.
#[derive(Clone)]
pub(crate) struct Registrar(Arc<Shared>);

struct Shared {
    gate: Gate,
    identity: Arc<Identity>,
    contacts: Contacts,
    sightings: Sightings,
    /// Offers that wait for the next save. The limit on handshakes in progress bounds them.
    offers: Mutex<Vec<WaitingOffer>>,
    /// Held during a save. Only blocking threads lock it.
    disk: Mutex<Disk>,
    /// Held while the gate is compared and replaced, but never during a save.
    publishing: Mutex<()>,
    /// Whether the published membership is ahead of the saved one.
    is_unsaved: AtomicBool,
    /// Wakes the task that completes the directory.
    directory_due: Notify,
    refusal: Mutex<Option<(String, String)>>,
    refused_nodes: Mutex<Refusals>,
    /// Set before the first handshake.
    waits: OnceLock<Waits>,
    /// Wakes [`Registrar::run`].
    wake: Notify,
}

struct Disk {
    store: Option<Box<dyn MembershipStore>>,
    is_closed: bool,
    /// The invitations in the saved membership.
    invitations: HashSet<InvitationId>,
}

struct WaitingOffer {
    peer: Did,
    credential: Option<Credential>,
    reply: oneshot::Sender<Result<Credential, Denied>>,
}

impl Disk {
    fn save(&mut self, membership: &Membership) -> Result<(), MembershipError> {
        // A home without a saved membership is closed again at its next start.
        if membership.is_closed() {
            return Ok(());
        }
        if self.is_closed {
            return Err(MembershipError::Stopped);
        }
        let cause = "the node has no membership store";
        let store = self.store.as_mut();
        let store = store.ok_or_else(|| MembershipError::NotSaved(cause.to_owned()))?;
        let saved = store.save(membership);
        saved.inspect_err(|error| tracing::error!(%error, "cannot save a membership change"))
    }
}

impl Registrar {
    /// The registrar of an open node.
    pub(crate) fn new(
        store: Option<Box<dyn MembershipStore>>,
        identity: Arc<Identity>,
        contacts: Contacts,
    ) -> Self {
        let disk = Disk {
            store,
            is_closed: false,
            invitations: HashSet::new(),
        };
        let gate = Gate::default();
        contacts.follow(gate.clone());
        Self(Arc::new(Shared {
            gate,
            identity,
            contacts,
            sightings: Sightings::default(),
            offers: Mutex::default(),
            disk: Mutex::new(disk),
            publishing: Mutex::default(),
            is_unsaved: AtomicBool::new(false),
            directory_due: Notify::new(),
            refusal: Mutex::default(),
            refused_nodes: Mutex::default(),
            waits: OnceLock::new(),
            wake: Notify::new(),
        }))
    }

    /// Loads the membership, or creates the one that `settings` ask for.
    pub(crate) async fn open(
        settings: OverlaySettings,
        identity: Arc<Identity>,
        contacts: Contacts,
    ) -> Result<Self, MembershipError> {
        let node = (identity.network(), identity.did());
        let owner = settings.is_own.then_some(node.1).or(settings.choice.owner);
        let choice = Choice {
            owner,
            ..settings.choice
        };
        let this = Self::new(settings.store, identity, contacts);
        let load = move |shared: &Shared, disk: &mut Disk| {
            let saved = disk.store.as_mut().map_or(Ok(None), |it| it.load())?;
            let known = match disk.store.as_deref() {
                Some(store) if owner == Some(node.1) => super::or_founded(saved.clone(), store)?,
                _ => saved.clone(),
            };
            if let Some(mut membership) = at_start(known, choice, node)? {
                if disk.store.as_ref().is_some_and(|store| store.is_confined()) {
                    membership.confine();
                }
                if shared
                    .contacts
                    .home()
                    .is_some_and(HomeDir::has_published_guests)
                {
                    shared
                        .contacts
                        .list()
                        .label_old_tickets(&mut membership, Clock::wall_ms());
                }
                disk.invitations = invitations_of(&membership);
                if saved.as_ref() != Some(&membership) {
                    disk.save(&membership)?;
                }
                if let Some(home) = shared.contacts.home() {
                    shared.sightings.load(home);
                }
                shared.enrol(&membership);
                shared.gate.publish(membership);
            }
            Ok(())
        };
        this.with_disk(load).await?;
        Ok(this)
    }

    /// Lets admissions wait for the changes that this node has missed.
    pub(crate) fn follow_readiness(&self, waits: Waits) {
        let _ = self.0.waits.set(waits);
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.0.gate
    }

    pub(crate) fn contacts(&self) -> &Contacts {
        &self.0.contacts
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.0.identity
    }

    pub(super) fn sightings(&self) -> &Sightings {
        &self.0.sightings
    }

    pub(super) fn directory_due(&self) -> &Notify {
        &self.0.directory_due
    }

    /// Merges a neighbour's page of names.
    pub(crate) fn receive_names(&self, page: SignedNames) {
        let _ = self.0.apply(|membership, _| {
            membership.handle_names(page);
            Ok(())
        });
    }

    /// Notes the member that `event` shows to be online.
    pub(crate) fn observe(&self, event: &Event) {
        let (sightings, is_private) = (self.sightings(), || self.gate().current().is_some());
        match event {
            Event::LinkUp { link, peer } => {
                sightings.link(*link, *peer, true, is_private());
                self.directory_due().notify_one();
            }
            Event::LinkDown { link, peer, .. } => sightings.link(*link, *peer, false, is_private()),
            Event::Admitted { stream, .. } => self.note_traffic(stream.origin),
            _ => {}
        }
    }

    /// A transaction or a live frame of `account` has arrived.
    pub(crate) fn note_traffic(&self, account: Did) {
        if self.gate().current().is_some() {
            self.sightings().traffic(account);
        }
    }

    pub(super) fn refusal(&self) -> Option<(String, String)> {
        self.0.refusal.lock().clone()
    }

    pub(super) fn refused_nodes(&self) -> Vec<RefusedNode> {
        self.0.refused_nodes.lock().all()
    }

    /// The code with which this node has lately refused the handshake of `peer`.
    pub(crate) fn refusal_of(&self, peer: Did) -> Option<&'static str> {
        self.0.refused_nodes.lock().code_of(peer)
    }

    /// Applies a neighbour's charter at once, ahead of the rosters that follow it.
    pub(crate) fn receive_charter(&self, from: Did, charter: &Charter) {
        let adopted = self
            .0
            .apply(|it, signer| it.handle_charter(charter, signer));
        if let Err(error) = adopted {
            tracing::warn!(%from, %error, "ignoring a charter");
        }
    }

    /// Applies the charter in a handshake even if the peer is then refused. A thief may have told
    /// this node that the peer was removed, to keep the news of a recovery from it.
    fn take_charter(&self, peer: Did, credential: Option<&Credential>) {
        if let Some((current, credential)) = self.gate().current().zip(credential)
            && credential.owner == current.overlay().owner
            && credential.charter != *current.charter()
        {
            self.receive_charter(peer, &credential.charter);
        }
    }

    /// Applies a neighbour's roster at once, ahead of any mail that follows it.
    pub(crate) fn receive(&self, from: Did, roster: SignedRoster) {
        let adopted = self.0.apply(|it, signer| it.handle_roster(roster, signer));
        if let Err(error) = adopted {
            tracing::warn!(%from, %error, "ignoring a roster");
        }
    }

    /// Reports changes to the driver and to `on_change`, and saves them, until the driver has ended.
    pub(crate) async fn run(self, driver: WeakDriver, on_change: impl Fn() + Send) {
        tokio::select! {
            () = self.maintain_directory(driver.clone()) => {}
            () = self.follow_changes(driver, on_change) => {}
            () = self.save_records() => {}
            () = super::tickets::log_warnings(self.gate()) => {}
        }
    }

    /// Saves the sightings and the enrolled contacts whenever that is due, until the node shuts down.
    async fn save_records(&self) {
        let save = |shared: &Shared, disk: &mut Disk| {
            shared.save_records(disk);
            Ok(disk.is_closed)
        };
        loop {
            self.sightings().save_due().await;
            if !matches!(self.with_disk(save).await, Ok(false)) {
                return;
            }
        }
    }

    async fn follow_changes(&self, driver: WeakDriver, on_change: impl Fn() + Send) {
        let mut is_behind = false;
        loop {
            let woken = self.0.wake.notified();
            match is_behind {
                true => drop(timeout(SAVE_RETRY, woken).await),
                false => woken.await,
            }
            on_change();
            self.directory_due().notify_one();
            let changed = driver.post(|host, now| host.peer_mut().handle_membership_changed(now));
            if changed.await.is_none() {
                return;
            }
            let catch_up = |shared: &Shared, disk: &mut Disk| {
                Ok((!disk.is_closed).then(|| !shared.catch_up(disk)))
            };
            match self.with_disk(catch_up).await {
                Ok(Some(still)) => is_behind = still,
                _ => return,
            }
        }
    }

    /// Saves the changes that other nodes have sent. A failure is logged, and retried later.
    pub(super) async fn save_now(&self) {
        let _ = self
            .with_disk(|shared, disk| Ok(disk.is_closed || shared.catch_up(disk)))
            .await;
    }

    /// Waits for a save in progress and refuses later ones. Another process may take the home next.
    pub(crate) async fn close(&self) {
        let close = |shared: &Shared, disk: &mut Disk| {
            shared.catch_up(disk);
            shared.save_records(disk);
            shared.contacts.close();
            (disk.store, disk.is_closed) = (None, true);
            Ok(())
        };
        let _ = self.with_disk(close).await;
        self.0.wake.notify_one();
    }

    /// Saves `invitation`, which makes an open node private, and ends the team of a founder that is alone.
    pub(super) async fn accept(&self, invitation: Invitation) -> Result<(), MembershipError> {
        self.with_disk(move |shared, disk| {
            let node = (shared.identity.network(), shared.identity.did());
            shared.commit(disk, |current| {
                let mut next = Membership::invited(current, node, &invitation, Clock::wall_ms())?;
                name_inviter(&mut next, &invitation);
                if let Some(home) = shared.contacts.home() {
                    refuse_restored_founder(home, current)?;
                }
                *shared.refusal.lock() = None;
                shared.gate.clear_own_refusal();
                Ok(((), Some(next)))
            })
        })
        .await
    }

    /// Makes a change that this node decides. It first runs on a copy, so that a refusal never waits
    /// for the disk. Dropping the future does not interrupt a change.
    pub(super) async fn edit(
        &self,
        change: impl Fn(&mut Membership, &Signer) -> Result<(), MembershipError> + Send + 'static,
    ) -> Result<(), MembershipError> {
        let current = self.gate().current();
        if self.0.attempt(current.as_deref(), &change)?.1.is_none() {
            return Ok(());
        }
        self.with_disk(move |shared, disk| shared.commit(disk, |it| shared.attempt(it, &change)))
            .await
    }

    /// Judges an offer as a node that admits accounts. Only a change waits for the disk.
    async fn decide_offer(
        &self,
        peer: Did,
        credential: Option<Credential>,
    ) -> Result<Credential, Denied> {
        // Another administrator may have ended the ticket while this node was off, by removing an account that has it.
        if let Some((team, shown)) = self.gate().current().zip(credential.as_ref())
            && has_reusable_ticket(&team, peer, shown)
            && let Some(waits) = self.0.waits.get()
        {
            waits.ready().await;
        }
        let current = self.gate().current();
        let judge = judging(peer, credential.clone(), self.contacts().list());
        if let (answer, None) = self.0.attempt(current.as_deref(), judge).map_err(denial)? {
            return Ok(answer);
        }
        let (reply, answer) = oneshot::channel();
        self.0.offers.lock().push(WaitingOffer {
            peer,
            credential,
            reply,
        });
        let shared = Arc::clone(&self.0);
        spawn_blocking(move || shared.commit_offers(&mut shared.disk.lock()));
        answer.await.unwrap_or(Err(Denied::Unavailable))
    }

    /// Applies a change that a handshake brought, even if it cannot be saved.
    async fn adopt<T: Send>(
        &self,
        change: impl FnOnce(&mut Membership, &Signer) -> Result<T, MembershipError> + Send,
    ) -> Result<T, Denied> {
        let (value, is_changed) = self.0.apply(change).map_err(denial)?;
        if is_changed {
            let saved = self.with_disk(|shared, disk| Ok(shared.catch_up(disk)));
            saved.await.map_err(denial)?;
        }
        Ok(value)
    }

    async fn with_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared, &mut Disk) -> Result<T, MembershipError> + Send + 'static,
    ) -> Result<T, MembershipError> {
        let shared = Arc::clone(&self.0);
        let done = spawn_blocking(move || work(&shared, &mut shared.disk.lock())).await;
        done.map_err(|error| MembershipError::NotSaved(error.to_string()))?
    }
}

impl Shared {
    /// Runs `change` on a copy, and returns the copy if it differs.
    fn attempt<T>(
        &self,
        current: Option<&Membership>,
        change: impl FnOnce(&mut Membership, &Signer) -> Result<T, MembershipError>,
    ) -> Result<(T, Option<Membership>), MembershipError> {
        let current = current.ok_or(MembershipError::NotPrivate)?;
        let mut next = current.clone();
        let value = change(&mut next, &self.identity.signer())?;
        Ok((value, (next != *current).then_some(next)))
    }

    /// Publishes a change without waiting for the disk. Also returns whether anything changed.
    fn apply<T>(
        &self,
        change: impl FnOnce(&mut Membership, &Signer) -> Result<T, MembershipError>,
    ) -> Result<(T, bool), MembershipError> {
        let _publishing = self.publishing.lock();
        let (value, next) = self.attempt(self.gate.current().as_deref(), change)?;
        let Some(next) = next else {
            return Ok((value, false));
        };
        self.gate.publish(next);
        self.is_unsaved.store(true, Ordering::SeqCst);
        self.wake.notify_one();
        Ok((value, true))
    }

    /// Saves a change and then publishes it. It starts over if [`apply`](Self::apply) ran meanwhile.
    fn commit<T>(
        &self,
        disk: &mut Disk,
        change: impl Fn(Option<&Membership>) -> Result<(T, Option<Membership>), MembershipError>,
    ) -> Result<T, MembershipError> {
        loop {
            let base = self.gate.current();
            let (value, next) = change(base.as_deref())?;
            let Some(next) = next else {
                return Ok(value);
            };
            self.save(disk, &next)?;
            let publishing = self.publishing.lock();
            if self.gate.current().as_ref().map(Arc::as_ptr) == base.as_ref().map(Arc::as_ptr) {
                self.gate.publish(next);
                let published = self.gate.current();
                drop(publishing);
                self.wake.notify_one();
                if let Some(published) = published {
                    self.enrol(&published);
                }
                return Ok(value);
            }
        }
    }

    /// Judges every waiting offer, and answers them after one save.
    fn commit_offers(&self, disk: &mut Disk) {
        let offers = std::mem::take(&mut *self.offers.lock());
        let answers = self.commit(disk, |current| {
            let (mut answers, mut next) = (Vec::new(), None);
            for offer in &offers {
                let judge = judging(offer.peer, offer.credential.clone(), self.contacts.list());
                let judged = self.attempt(next.as_ref().or(current), judge);
                answers.push(judged.map_err(denial).map(|(answer, changed)| {
                    next = changed.or(next.take());
                    answer
                }));
            }
            Ok((answers, next))
        });
        // After a failed save, the dropped replies refuse the offers.
        for (offer, answer) in offers.into_iter().zip(answers.unwrap_or_default()) {
            let _ = offer.reply.send(answer);
        }
    }

    /// Lets the contacts from earlier releases follow a membership. The disk must be locked.
    fn enrol(&self, membership: &Membership) {
        if self.contacts.reconcile(membership) {
            self.sightings.save_within(SAVE_NEWS);
        }
    }

    fn save(&self, disk: &mut Disk, membership: &Membership) -> Result<(), MembershipError> {
        // Unsaved names and tags can be derived again only while their invitation is on record.
        let invitations = invitations_of(membership);
        if !disk.invitations.is_subset(&invitations) {
            self.save_records(disk);
        }
        disk.save(membership)?;
        disk.invitations = invitations;
        Ok(())
    }

    /// A failure is retried later, and holds up no change to the membership.
    fn save_records(&self, disk: &Disk) {
        let Some(membership) = self.gate.current().filter(|_| !disk.is_closed) else {
            return;
        };
        let sightings = self.sightings.save(self.contacts.home(), &membership);
        if let Err(error) = self
            .contacts
            .save_reconciled()
            .and(sightings.map_err(Into::into))
        {
            tracing::warn!(%error, "cannot save the names or last-seen times of members; will retry");
            self.sightings.save_within(SAVE_LINKS);
        }
    }

    /// Saves the published membership if the disk is behind. Returns whether it is up to date.
    fn catch_up(&self, disk: &mut Disk) -> bool {
        let is_saved = !self.is_unsaved.swap(false, Ordering::SeqCst)
            || self
                .gate
                .current()
                .is_none_or(|it| self.save(disk, &it).is_ok());
        self.is_unsaved.fetch_or(!is_saved, Ordering::SeqCst);
        if let Some(current) = self.gate.current() {
            self.enrol(&current);
        }
        is_saved
    }
}

#[async_trait]
impl Admission for Registrar {
    fn credential(&self) -> Option<Credential> {
        let mut credential = self.gate().current()?.credential();
        credential.name = self.0.contacts.list().own_name().map(str::to_owned);
        Some(credential)
    }

    async fn offer(
        &self,
        peer: Did,
        credential: Option<Credential>,
    ) -> Result<Option<Credential>, Denied> {
        let Some(current) = self.gate().current() else {
            return Ok(None);
        };
        self.take_charter(peer, credential.as_ref());
        let shown = credential.clone();
        let name = (shown.as_ref()).and_then(|shown| valid_name(shown.name.as_deref()?).ok());
        let judged = if current.is_owner() || current.is_admin() {
            self.decide_offer(peer, credential).await
        } else {
            self.adopt(judging(peer, credential, self.contacts().list()))
                .await
        };
        let answer = judged.inspect_err(|denied| {
            self.0.refused_nodes.lock().note(RefusedNode {
                did: peer,
                claimed_name: name.clone(),
                code: denied.code(),
                at_ms: Clock::wall_ms(),
            });
        })?;
        self.sightings().claim(peer, name.clone());
        let is_guest =
            |issued: &IssuedInvitation| issued.is_private && issued.admitted.contains(&peer);
        if let Some(name) = name
            && shown.as_ref().is_some_and(|shown| shown.pass.is_none())
            && self
                .gate()
                .current()
                .is_some_and(|current| current.invitations().iter().any(is_guest))
            && let Err(error) = self.contacts().name_guest(peer, name).await
        {
            tracing::warn!(%peer, %error, "cannot name a member");
        }
        self.gate().note(peer, shown.as_ref());
        Ok(Some(answer))
    }

    async fn answer(&self, peer: Did, credential: Option<Credential>) -> Result<(), Denied> {
        if self.gate().current().is_some() {
            self.take_charter(peer, credential.as_ref());
            let shown = credential.clone();
            let judged = self.adopt(move |it, _| Ok(it.handle_answer(peer, credential.as_ref())?));
            judged.await?;
            self.gate().note(peer, shown.as_ref());
        }
        *self.0.refusal.lock() = None;
        self.gate().clear_own_refusal();
        Ok(())
    }

    fn accepted(&self, peer: Did, version: Option<String>) {
        if self.gate().current().is_some() {
            self.sightings().handshake(peer, version);
            self.0.refused_nodes.lock().forget(peer);
        }
        self.gate().note_same_protocol(peer);
    }

    fn met_other_protocol(&self, other: OtherProtocol) {
        let (peer, protocol) = (other.peer, other.protocol);
        if self.gate().note_other_protocol(other) {
            tracing::warn!(%peer, protocol, "a node has another protocol; `overlane --home DIR doctor` names the one to upgrade");
        }
    }

    fn had_no_room(&self, peer: Did, code: &'static str) {
        if self.gate().current().is_some() {
            self.0.refused_nodes.lock().note(RefusedNode {
                did: peer,
                claimed_name: None,
                code,
                at_ms: Clock::wall_ms(),
            });
        }
    }

    fn refused(&self, code: &str, message: &str) {
        self.gate().note_own_refusal(code);
        if code.starts_with("overlay/") {
            *self.0.refusal.lock() = Some((code.to_owned(), message.to_owned()));
        }
    }
}

impl fmt::Debug for Registrar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registrar").finish_non_exhaustive()
    }
}

fn invitations_of(membership: &Membership) -> HashSet<InvitationId> {
    (membership.invitations().iter())
        .map(|issued| issued.id())
        .collect()
}

/// The change that judges an offer of `peer`.
fn judging(
    peer: Did,
    credential: Option<Credential>,
    contacts: Arc<ContactList>,
) -> impl FnOnce(&mut Membership, &Signer) -> Result<Credential, MembershipError> + Send {
    move |membership, signer| {
        // Only a claim can need the name, whose shape takes time to compute.
        let joining = credential.as_ref().filter(|shown| shown.claim.is_some());
        let name = joining.and_then(|shown| valid_name(shown.name.as_deref()?).ok());
        let name = name.as_deref().map(Name::new);
        let name = name.filter(|name| !contacts.reserves(name, peer, membership));
        Ok(membership.accept_offer(
            peer,
            credential.as_ref(),
            name.as_ref(),
            signer,
            Clock::wall_ms(),
        )?)
    }
}

/// The refusal that another node receives for `error`. It omits local paths.
fn denial(error: MembershipError) -> Denied {
    match error {
        MembershipError::Denied(denied) => denied,
        _ => Denied::Unavailable,
    }
}
