//! The production stores for mail, groups and references, on simulated disks that can crash.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

use overlane_core::{Did, TransactionDigest};
use overlane_host::rounds::{Machine, MailMachine, run_round};
use overlane_logs::{LogId, LogStore as _, SEPARATE_SLOT};
use overlane_peer::inbox::{Job, TakeId, Told, Work};
use overlane_peer::{Now, SendId};
use overlane_storage_native::disk::{Disk, Image, Seeded};
use overlane_storage_native::{LogsStore, RefsStore};

use super::check::StoredMail;
use super::store::{crashed, plan};

const FOLDER: &str = "/home/logs";

/// After this many operations, the disk discards the history that no crash can lose.
const EFFECTS_KEPT: usize = 256;

/// A worker that owns a store.
pub(super) trait StoreWorker {
    /// Whether no input is pending, and no write has an unknown outcome.
    fn rests(&self) -> bool;

    /// Commits the pending inputs, and discards their outputs.
    fn finish(&mut self);
}

/// The disk under one store.
#[derive(Debug, Default)]
pub(super) struct LogsDisk {
    disk: Disk,
    /// An older image, to which a forgetful disk reverts.
    earlier: Option<Image>,
    flushes: u64,
    /// The last process ended without a write in flight.
    pub(super) ended_at_rest: bool,
    /// The space that other programs leave free, if they fill the volume.
    free_bytes: Option<u64>,
}

/// A node's mail worker.
#[derive(Debug)]
pub(super) struct MailWorker {
    pub(super) machine: MailMachine,
    /// The time of the latest job or round.
    pub(super) now: Now,
    pub(super) work: VecDeque<Work>,
    /// A round is scheduled.
    pub(super) due: bool,
    /// The store's flush count at the last inspection.
    pub(super) inspected_at: Option<u64>,
    pub(super) takes: BTreeMap<TakeId, TransactionDigest>,
    pub(super) next_take: u64,
    /// The mails in flight, with their digests once they are signed.
    pub(super) sending: BTreeMap<SendId, Option<TransactionDigest>>,
    /// The mail that the last transaction was given. The same transaction may have deleted it.
    pub(super) deposited: Vec<(TransactionDigest, StoredMail)>,
}

/// An account's inbox, and a server's copies of it.
fn logs_of(owner: Did) -> [LogId; 2] {
    [LogId::inbox(&owner), LogId::copies(&owner)]
}

impl MailWorker {
    pub(super) fn new(machine: MailMachine, now: Now) -> Self {
        Self {
            machine,
            now,
            work: VecDeque::new(),
            due: false,
            inspected_at: None,
            takes: BTreeMap::new(),
            next_take: 0,
            sending: BTreeMap::new(),
            deposited: Vec::new(),
        }
    }

    /// Runs a round, which is one transaction.
    pub(super) fn work(&mut self) -> Vec<Told> {
        let feed = |machine: &mut MailMachine, now| {
            let Some(work) = self.work.pop_front() else {
                return false;
            };
            let claimed = match &work.job {
                Job::Deposit { payload, .. } => crate::drive::signed(payload)
                    .map(|signed| (signed.stream.destination, signed.digest)),
                _ => None,
            };
            machine.handle(work, now);
            let logs = machine.keeper.inboxes().logs();
            if let Some((owner, digest)) = claimed
                && let Some(entry) = logs_of(owner)
                    .iter()
                    .find_map(|log| logs.entry_of(log, &overlane_recon::Id(digest.0)).ok()?)
            {
                let until_ms = entry.expires_ms;
                let is_copy = entry.slot == SEPARATE_SLOT;
                self.deposited.push((
                    digest,
                    StoredMail {
                        owner,
                        until_ms,
                        is_copy,
                    },
                ));
            }
            true
        };
        run_round(&mut self.machine, || self.now, feed, &mut drop);
        if self.machine.failure().is_some() {
            self.deposited.clear();
        }
        self.machine.poll_output().unwrap_or_default()
    }

    /// The stored mails. `None` if nothing has changed since the last call, or the store has failed.
    pub(super) fn inspect(&mut self) -> Option<BTreeMap<TransactionDigest, StoredMail>> {
        let inboxes = self.machine.keeper.inboxes();
        let flushes = inboxes.logs().counters().flushes;
        if self.inspected_at.replace(flushes) == Some(flushes) {
            return None;
        }
        let mut mails = BTreeMap::new();
        let owners = [inboxes.owners(), inboxes.copy_owners()]
            .concat()
            .into_iter();
        for (owner, log) in owners.flat_map(|owner| logs_of(owner).map(|log| (owner, log))) {
            let store = inboxes.logs().store();
            let entries = store.entries(&log, 0, usize::MAX).ok()?;
            mails.extend(entries.into_iter().map(|it| {
                let until_ms = it.expires_ms;
                let is_copy = it.slot == SEPARATE_SLOT;
                (
                    TransactionDigest(it.id.0),
                    StoredMail {
                        owner,
                        until_ms,
                        is_copy,
                    },
                )
            }));
        }
        Some(mails)
    }
}

impl StoreWorker for MailWorker {
    fn rests(&self) -> bool {
        // Only the next start shows whether a failed transaction is durable.
        self.work.is_empty() && self.machine.failure().is_none()
    }

    fn finish(&mut self) {
        while !self.work.is_empty() {
            self.work();
        }
    }
}

impl LogsDisk {
    pub(super) fn open_store(&mut self) -> Result<LogsStore, String> {
        // A disk that has crashed or was restored has no capacity.
        if self.free_bytes.is_some() {
            self.leave_free(self.free_bytes);
        }
        let store = LogsStore::open_on(self.disk.vfs(), Path::new(FOLDER));
        store.map_err(|error| error.to_string())
    }

    pub(super) fn open_references(&mut self) -> Result<RefsStore, String> {
        let store = RefsStore::open_on(self.disk.vfs(), Path::new(FOLDER));
        store.map_err(|error| error.to_string())
    }

    /// Other programs fill the volume up to this much free space, or free it again.
    pub(super) fn leave_free(&mut self, free_bytes: Option<u64>) {
        self.free_bytes = free_bytes;
        self.disk.set_capacity(u64::MAX);
        if let Some((used_bytes, free_bytes)) = self.disk.used_bytes().zip(free_bytes) {
            self.disk.set_capacity(used_bytes + free_bytes);
        }
    }

    /// Records a write. A `forgetful` disk may lose it in a power cut.
    pub(super) fn wrote(&mut self, forgetful: bool) {
        self.flushes += 1;
        if forgetful && self.flushes % 32 == 1 {
            self.earlier = Some(self.disk.image());
        }
        if self.disk.position() > EFFECTS_KEPT {
            self.disk.forget_settled();
        }
    }

    /// A backup of the store.
    pub(super) fn image(&self) -> Image {
        self.disk.image()
    }

    /// Replaces the store of a stopped node with a copy.
    pub(super) fn revert(&mut self, copy: &Image) {
        self.disk = Disk::from_image(copy);
    }

    /// Opens a store that has just been reverted, before other programs fill its volume again.
    pub(super) fn open_reverted(&self) -> Result<LogsStore, overlane_core::store::StoreError> {
        LogsStore::open_on(self.disk.vfs(), Path::new(FOLDER))
    }

    /// Shuts down gracefully.
    pub(super) fn close(&mut self, mut worker: impl StoreWorker) {
        worker.finish();
        self.ended_at_rest = worker.rests();
    }

    /// Kills the process. With `handed`, its pending writes have reached the operating system.
    pub(super) fn kill(&mut self, mut worker: impl StoreWorker, handed: bool) {
        self.ended_at_rest = worker.rests();
        if handed {
            worker.finish();
        }
        self.disk.cut_off(|| drop(worker));
    }

    /// Cuts the power at a random point of the pending writes, if there are any.
    pub(super) fn cut(&mut self, mut worker: impl StoreWorker, rng: &mut Seeded) {
        self.ended_at_rest = worker.rests();
        let from = self.disk.position();
        worker.finish();
        self.disk.cut_off(|| drop(worker));
        self.disk = crashed(&self.disk, from, rng);
        if let Some(earlier) = &self.earlier {
            self.disk = Disk::from_image(earlier);
        }
    }

    /// Cuts the power while the store is being opened.
    pub(super) fn cut_while_opening(&mut self, rng: &mut Seeded) {
        self.cut_while(Self::open_store, rng);
    }

    /// The same for a reference store.
    pub(super) fn cut_while_opening_references(&mut self, rng: &mut Seeded) {
        self.cut_while(Self::open_references, rng);
    }

    fn cut_while<S>(&mut self, open: impl FnOnce(&mut Self) -> S, rng: &mut Seeded) {
        let from = self.disk.position();
        let opened = open(self);
        self.disk.cut_off(|| drop(opened));
        self.disk = crashed(&self.disk, from, rng);
    }

    /// Makes one of the next disk operations fail.
    pub(super) fn fail(&mut self, rng: &mut Seeded) {
        self.disk.fail(plan(rng));
    }

    /// Removes the injected fault, and returns whether there was one.
    pub(super) fn heal(&mut self) -> bool {
        self.disk.heal()
    }
}

#[cfg(test)]
mod tests {
    use overlane_host::setup::Setup;
    use overlane_storage_native::disk::{FaultKind, FaultPlan};

    use super::*;
    use crate::node::NETWORK;

    /// A holder deletes mail after a handoff. If that write fails, the mail may still be gone at the next
    /// start.
    #[test]
    fn a_process_whose_transaction_failed_does_not_end_at_rest() {
        for fails in [false, true] {
            let mut disk = LogsDisk::default();
            let machine = Setup::default().open_mail(
                overlane_logs::AnyLogs::new(disk.open_store().unwrap()),
                NETWORK,
                Did([1; 20]),
                Default::default(),
                1,
            );
            let mut worker = MailWorker::new(
                machine.unwrap(),
                Now {
                    wall_ms: 1,
                    steady_ms: 0,
                },
            );
            if fails {
                disk.disk.fail(FaultPlan {
                    kind: FaultKind::FileFlush,
                    at: 1,
                    for_good: false,
                });
            }
            worker.work.push_back(Work {
                job: Job::Taken(TransactionDigest([2; 32])),
                now_ms: 1,
                holds_place: false,
            });
            disk.close(worker);
            assert_eq!(disk.ended_at_rest, !fails);
        }
    }
}
