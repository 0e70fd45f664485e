//! Serialises changes to the membership, saves them and publishes them.
//!
//! A change that this node decides (an invitation, admission, removal or join) takes effect only
//! once it is durable. A change that the owner signed elsewhere takes effect even if the disk is
//! full, so that a removal is never held up, and saving it is retried.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::overlay::{Credential, Invitation, SignedRoster};
use overlane_link::Admission;
use overlane_peer::membership::Gate;
use tokio::sync::{Notify, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{Denied, Membership, MembershipError, MembershipStore, OverlaySettings, at_start};
use crate::contacts::Contacts;
use crate::runtime::{Clock, Command, Identity};

/// The delay before a failed save is retried.
const SAVE_RETRY: Duration = Duration::from_secs(5);

/// A handle to the membership of a running node.
#[derive(Clone)]
pub(crate) struct Registrar(Arc<Shared>);

struct Shared {
    gate: Gate,
    identity: Arc<Identity>,
    contacts: Contacts,
    /// Held for the whole of a change. Only blocking threads lock it.
    disk: Mutex<Disk>,
    /// The latest unverified roster of each neighbour, so that none can displace another's.
    rosters: Mutex<BTreeMap<Did, SignedRoster>>,
    refusal: Mutex<Option<(String, String)>>,
    /// Wakes [`Registrar::run`].
    wake: Notify,
}

struct Disk {
    store: Option<Box<dyn MembershipStore>>,
    /// Whether the published membership is ahead of the saved one.
    is_behind: bool,
    is_closed: bool,
}

/// The policy for a change that cannot be saved.
#[derive(Clone, Copy, PartialEq)]
enum IfUnsaved {
    Reject,
    Apply,
}

impl Disk {
    fn save(&mut self, membership: &Membership) -> Result<(), MembershipError> {
        let cause = match self.is_closed {
            true => "the node has shut down",
            false => "the node has no membership store",
        };
        let store = self.store.as_mut();
        let store = store.ok_or_else(|| MembershipError::NotSaved(cause.to_owned()))?;
        store.save(membership)?;
        self.is_behind = false;
        Ok(())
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
            is_behind: false,
            is_closed: false,
        };
        Self(Arc::new(Shared {
            gate: Gate::default(),
            identity,
            contacts,
            disk: Mutex::new(disk),
            rosters: Mutex::default(),
            refusal: Mutex::default(),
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
        let owner = settings.is_own.then_some(node.1).or(settings.owner);
        let this = Self::new(settings.store, identity, contacts);
        let load = move |shared: &Shared, disk: &mut Disk| {
            let saved = disk.store.as_mut().map_or(Ok(None), |it| it.load())?;
            if let Some(membership) = at_start(saved.clone(), owner, node)? {
                if saved.as_ref() != Some(&membership) {
                    disk.save(&membership)?;
                }
                shared.gate.publish(membership);
            }
            Ok(())
        };
        this.with_disk(load).await?;
        this.0.contacts.name_guests(this.gate()).await;
        Ok(this)
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.0.gate
    }

    pub(super) fn refusal(&self) -> Option<(String, String)> {
        lock(&self.0.refusal).clone()
    }

    /// Queues a neighbour's roster for [`run`](Self::run).
    pub(crate) fn receive(&self, from: Did, roster: SignedRoster) {
        lock(&self.0.rosters).insert(from, roster);
        self.0.wake.notify_one();
    }

    /// Applies received rosters, retries saves and reports changes, until the driver has ended.
    pub(crate) async fn run(self, driver: mpsc::WeakSender<Command>) {
        let mut is_behind = false;
        loop {
            let woken = self.0.wake.notified();
            match is_behind {
                true => drop(timeout(SAVE_RETRY, woken).await),
                false => woken.await,
            }
            let rosters = std::mem::take(&mut *lock(&self.0.rosters));
            for (from, roster) in rosters {
                let adopt = move |it: &mut Membership, signer: &Signer| {
                    it.handle_roster(roster.clone(), signer)
                };
                if let Err(error) = self.update(IfUnsaved::Apply, adopt).await {
                    tracing::warn!(%from, %error, "ignoring a roster");
                }
            }
            let Some(driver) = driver.upgrade() else {
                return;
            };
            let changed = Command::host(|it, now| it.handle_membership_changed(now));
            if driver.send(changed).await.is_err() {
                return;
            }
            drop(driver);
            let catch_up = |shared: &Shared, disk: &mut Disk| {
                if let Some(current) = shared.gate.current().filter(|_| disk.is_behind) {
                    let _ = disk.save(&current);
                }
                Ok((!disk.is_closed).then_some(disk.is_behind))
            };
            match self.with_disk(catch_up).await {
                Ok(Some(still)) => is_behind = still,
                _ => return,
            }
        }
    }

    /// Waits for a save in progress and refuses later ones. Another process may take the home next.
    pub(crate) async fn close(&self) {
        let close = |_: &Shared, disk: &mut Disk| {
            (disk.store, disk.is_closed) = (None, true);
            Ok(())
        };
        let _ = self.with_disk(close).await;
        self.0.wake.notify_one();
    }

    /// Saves `invitation`, which makes an open node private.
    pub(super) async fn accept(&self, invitation: Invitation) -> Result<(), MembershipError> {
        self.with_disk(move |shared, disk| {
            let (current, identity) = (shared.gate.current(), &shared.identity);
            let node = (identity.network(), identity.did());
            let next =
                Membership::invited(current.as_deref(), node, &invitation, Clock::wall_ms())?;
            *lock(&shared.refusal) = None;
            shared.commit(disk, next, IfUnsaved::Reject)
        })
        .await
    }

    /// Makes a change that this node decides.
    pub(super) async fn edit(
        &self,
        change: impl Fn(&mut Membership, &Signer) -> Result<(), MembershipError> + Send + 'static,
    ) -> Result<(), MembershipError> {
        self.update(IfUnsaved::Reject, change).await
    }

    /// Applies `change`. It first runs on a copy without the lock, so that refusals and ordinary
    /// handshakes never wait for the disk. Dropping the future does not interrupt a change.
    async fn update<T: Send + 'static>(
        &self,
        if_unsaved: IfUnsaved,
        change: impl Fn(&mut Membership, &Signer) -> Result<T, MembershipError> + Send + 'static,
    ) -> Result<T, MembershipError> {
        let attempt = move |shared: &Shared| {
            let current = shared.gate.current().ok_or(MembershipError::NotPrivate)?;
            let mut next = Membership::clone(&current);
            let value = change(&mut next, &shared.identity.signer())?;
            Ok::<_, MembershipError>((value, (next != *current).then_some(next)))
        };
        if let (value, None) = attempt(&self.0)? {
            return Ok(value);
        }
        self.with_disk(move |shared, disk| {
            let (value, next) = attempt(shared)?;
            if let Some(next) = next {
                shared.commit(disk, next, if_unsaved)?;
            }
            Ok(value)
        })
        .await
    }

    async fn with_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared, &mut Disk) -> Result<T, MembershipError> + Send + 'static,
    ) -> Result<T, MembershipError> {
        let shared = Arc::clone(&self.0);
        let done = spawn_blocking(move || work(&shared, &mut lock(&shared.disk))).await;
        done.map_err(|error| MembershipError::NotSaved(error.to_string()))?
    }
}

impl Shared {
    fn commit(
        &self,
        disk: &mut Disk,
        next: Membership,
        if_unsaved: IfUnsaved,
    ) -> Result<(), MembershipError> {
        if let Err(error) = disk.save(&next) {
            if !disk.is_closed {
                tracing::error!(%error, "cannot save a membership change");
            }
            if if_unsaved == IfUnsaved::Reject {
                return Err(error);
            }
            disk.is_behind = true;
        }
        self.gate.publish(next);
        self.wake.notify_one();
        Ok(())
    }
}

#[async_trait]
impl Admission for Registrar {
    fn credential(&self) -> Option<Credential> {
        self.gate().current().map(|it| it.credential())
    }

    async fn offer(
        &self,
        peer: Did,
        credential: Option<Credential>,
    ) -> Result<Option<Credential>, Denied> {
        let Some(current) = self.gate().current() else {
            return Ok(None);
        };
        let if_unsaved = match current.is_owner() {
            true => IfUnsaved::Reject,
            false => IfUnsaved::Apply,
        };
        let judged = self.update(if_unsaved, move |it, signer| {
            Ok(it.handle_offer(peer, credential.as_ref(), signer, Clock::wall_ms())?)
        });
        let answer = judged.await.map_err(denial)?;
        self.0.contacts.name_guests(self.gate()).await;
        Ok(Some(answer))
    }

    async fn answer(&self, peer: Did, credential: Option<Credential>) -> Result<(), Denied> {
        if self.gate().current().is_some() {
            let judged = self.update(IfUnsaved::Apply, move |it, _| {
                Ok(it.handle_answer(peer, credential.as_ref())?)
            });
            judged.await.map_err(denial)?;
        }
        *lock(&self.0.refusal) = None;
        Ok(())
    }

    fn refused(&self, code: &str, message: &str) {
        if code.starts_with("overlay/") {
            *lock(&self.0.refusal) = Some((code.to_owned(), message.to_owned()));
        }
    }
}

impl fmt::Debug for Registrar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registrar").finish_non_exhaustive()
    }
}

/// The refusal that another node receives for `error`. It omits local paths.
fn denial(error: MembershipError) -> Denied {
    match error {
        MembershipError::Denied(denied) => denied,
        _ => Denied::Unavailable,
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
