//! The team's table. Ann owns it, the first server hosts it too, and every laptop writes to it.
//!
//! The checks know no versions. A node that shows one entry after another has decided which is newer, and no node may
//! ever decide the opposite.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::seal::SealingKey;
use overlane_peer::groups::{Ask, GroupKind, GroupOptions, GroupView, Reply, TableCursor};
use overlane_storage_native::disk::Image;

use super::coverage::{CONVERGED, NEVER_OLDER};
use super::run::Run;
use super::steps::{Verb, Who};

/// A life with none of these has no table.
pub(super) const VERBS: [Verb; 7] = [
    Verb::Put,
    Verb::Delete,
    Verb::Unlist,
    Verb::Relist,
    Verb::BackUpTable,
    Verb::RestoreTable,
    Verb::Converge,
];

const OWNER: Who = Who::Ann;
const MEMBERS: [Who; 4] = [OWNER, Who::Server, Who::Ben, Who::Cat];

/// It covers a failover, the merge of a restored owner's rosters and a periodic sync.
const SETTLING_MS: u64 = 200_000;

/// An entry, which its author, its date and its value identify.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Written {
    key: String,
    author: Did,
    written_ms: u64,
    value: Option<Vec<u8>>,
}

/// What a watcher on one node has seen.
#[derive(Debug, Default)]
struct Replica {
    cursor: TableCursor,
    entries: BTreeMap<String, Written>,
}

#[derive(Debug)]
pub(super) struct Table {
    id: GroupId,
    replicas: BTreeMap<Who, Replica>,
    /// The entries that each entry is known to have replaced.
    older: BTreeMap<Written, BTreeSet<Written>>,
    /// The nodes that were ever removed. A refusal may revert their own entries.
    removed: BTreeSet<Who>,
    backups: BTreeMap<Who, Image>,
    writes: u64,
}

impl Run<'_, '_> {
    pub(super) fn found_table(&mut self) -> Option<()> {
        let mut options = GroupOptions::default().kind(GroupKind::Table);
        for who in [Who::Ben, Who::Cat] {
            options = options.writer(self.world.account_of(who.node())?);
        }
        let name = "prices".to_owned();
        let Reply::Group(view) = self
            .call_groups(OWNER, Ask::CreateWith { name, options })?
            .ok()?
        else {
            return None;
        };
        self.table = Some(Table {
            id: view.group,
            replicas: BTreeMap::new(),
            older: BTreeMap::new(),
            removed: BTreeSet::new(),
            backups: BTreeMap::new(),
            writes: 0,
        });
        for member in MEMBERS.into_iter().filter(|&member| member != OWNER) {
            self.list_in_table(member)?;
        }
        self.pass(3_000);
        // Each watch begins now, so that it gets every deletion.
        self.watch_table()
    }

    /// A former writer returns as a reader.
    pub(super) fn list_in_table(&mut self, member: Who) -> Option<()> {
        if member == OWNER || !MEMBERS.contains(&member) {
            return Some(());
        }
        let invite = Ask::Invite {
            group: self.table.as_ref()?.id,
            account: self.world.account_of(member.node())?,
            member: SealingKey::of_account(&self.world.nodes.get(member.node())?.key()),
            hosts: member.is_server(),
            earlier_posts: false,
        };
        if let Ok(Reply::Ticket(ticket)) =
            self.as_program(OWNER, |run| run.call_groups(OWNER, invite))?
        {
            let join = Ask::Join {
                ticket: *ticket,
                name: None,
            };
            // It fails on a node that has not noticed its removal.
            let _ = self.as_program(member, |run| run.call_groups(member, join))?;
        }
        Some(())
    }

    pub(super) fn unlist_from_table(&mut self, who: Who) -> Option<()> {
        if matches!(who, Who::Ben | Who::Cat) {
            let table = self.table.as_mut()?;
            table.removed.insert(who);
            let remove = Ask::Remove {
                group: table.id,
                account: self.world.account_of(who.node())?,
            };
            // It fails for an account that is no member.
            let _ = self.as_program(OWNER, |run| run.call_groups(OWNER, remove))?;
        }
        Some(())
    }

    pub(super) fn write_key(&mut self, who: Who, key: u64, has_value: bool) -> Option<()> {
        if who.is_server() {
            return Some(());
        }
        let table = self.table.as_mut()?;
        table.writes += 1;
        let value = has_value.then(|| table.writes.to_string().into_bytes());
        let write = Ask::Write {
            table: table.id,
            writes: vec![(key.to_string(), value)],
        };
        let may_fail = !table.removed.is_empty();
        self.as_program(who, |run| {
            run.watch_table()?;
            let answer = run.call_groups(who, write)?;
            (answer.is_ok() || may_fail).then_some(())?;
            run.watch_table()
        })
    }

    /// Copies a node's group store, or with `restores` puts the last copy back. The node is off meanwhile.
    pub(super) fn copy_table(&mut self, who: Who, restores: bool) -> Option<()> {
        let was_on = self.is_on(who);
        self.stop(who)?;
        let table = self.table.as_mut()?;
        let disk = &mut self.world.nodes.get_mut(who.node())?.group_disk;
        if !restores {
            table.backups.insert(who, disk.image());
        } else if let Some(backup) = table.backups.get(&who) {
            disk.revert(backup);
            table.replicas.entry(who).or_default().entries.clear();
        }
        if was_on {
            self.start(who)?;
        }
        Some(())
    }

    fn table_view(&mut self, who: Who) -> Option<GroupView> {
        let table = self.table.as_ref()?.id;
        let worker = self.world.running(who.node())?.groups.as_mut()?;
        worker.machine.groups.view_of(table).ok()
    }

    /// Reads the changes on every running member.
    fn watch_table(&mut self) -> Option<()> {
        for who in MEMBERS {
            for entry in self.table_changes(who).unwrap_or_default() {
                let table = self.table.as_mut()?;
                let replica = table.replicas.entry(who).or_default();
                let previous = replica.entries.insert(entry.key.clone(), entry.clone());
                let Some(previous) = previous.filter(|previous| *previous != entry) else {
                    continue;
                };
                if table.removed.contains(&who) {
                    continue;
                }
                let mut older = table.older.get(&previous).cloned().unwrap_or_default();
                let is_newer = !older.contains(&entry);
                older.insert(previous.clone());
                table.older.entry(entry.clone()).or_default().extend(older);
                self.check(NEVER_OLDER, is_newer, |_| {
                    format!("{who} shows {entry:?} after {previous:?}, which had replaced it")
                });
            }
        }
        Some(())
    }

    fn table_changes(&mut self, who: Who) -> Option<Vec<Written>> {
        let now = self.world.now_at(who.node());
        let table = self.table.as_mut()?;
        let replica = table.replicas.entry(who).or_default();
        let groups = &mut self
            .world
            .running(who.node())?
            .groups
            .as_mut()?
            .machine
            .groups;
        let changes = groups
            .table_changes(table.id, "", replica.cursor, true, &|_| true, now)
            .ok()?;
        replica.cursor = changes.cursor;
        // The read may have committed, and its effects need a round.
        self.world.schedule_group_round(who.node());
        let entries = changes.entries.into_iter().map(|entry| Written {
            key: entry.key,
            author: entry.author,
            written_ms: entry.written_ms,
            value: entry.value,
        });
        Some(entries.collect())
    }

    /// Runs every member until the lines are back and the syncs have ended, and compares their values.
    pub(super) fn converge(&mut self) -> Option<()> {
        for who in MEMBERS {
            self.start(who)?;
        }
        let back_ms = MEMBERS
            .map(|who| self.machine(who).cut_until_ms)
            .into_iter()
            .max()?;
        self.pass(back_ms.saturating_sub(self.world.now_ms) + SETTLING_MS);
        self.watch_table()?;
        let listed = self.table_view(OWNER)?.members;
        let expected = self.table_values(OWNER)?;
        for who in MEMBERS {
            if listed.contains(&self.world.account_of(who.node())?) && self.table_view(who)?.member
            {
                let values = self.table_values(who)?;
                self.check(CONVERGED, values == expected, |_| {
                    format!("{who} has {values:?}, and {OWNER} has {expected:?}")
                });
            }
        }
        Some(())
    }

    fn table_values(&mut self, who: Who) -> Option<Vec<(String, Option<Vec<u8>>)>> {
        let now = self.world.now_at(who.node());
        let table = self.table.as_ref()?.id;
        let groups = &mut self
            .world
            .running(who.node())?
            .groups
            .as_mut()?
            .machine
            .groups;
        let page = groups
            .table_list(table, "", None, usize::MAX, &|_| true, now)
            .ok()?;
        self.world.schedule_group_round(who.node());
        self.check(CONVERGED, page.is_current, |_| {
            format!("{who} is not current: {page:?}")
        });
        Some(Vec::from_iter(
            page.entries
                .into_iter()
                .map(|entry| (entry.key, entry.value)),
        ))
    }
}
