//! Handles the user's requests.

use overlane_core::group::{GroupError, GroupId, GroupKey, GroupKind};
use overlane_logs::{EnvelopeId, LogId, LogsError, Numbering, Refusal};

use super::history::{History, Role};
use super::owner::Occasion;
use super::regained::{NonceTail, end_nonces_with};
use super::rows::GroupRow;
use super::signatures::Draft;
use super::state::{Group, HostRequest};
use super::{
    ASKS_WAITING_MAX, Admissions, Ask, AskId, GROUPS_MAX, GroupOptions, GroupTicket, GroupView,
    Groups, GroupsError, POSTS_PER_ASK, POSTS_WAITING_MAX, Posted, Reply, is_name, is_same_name,
};
use crate::Now;

/// The maximum number of eviction batches that one post waits for when it needs room in its log.
const ROOM_PARTS_MAX: usize = 64;

impl Groups {
    /// Handles a request. Returns `None` if the reply must wait for other nodes.
    pub(super) fn handle_request(
        &mut self,
        id: AskId,
        ask: Ask,
        now: Now,
    ) -> Result<Option<Reply>, GroupsError> {
        Ok(Some(match ask {
            Ask::Create { name, hosts } => {
                let options = GroupOptions {
                    hosts,
                    ..GroupOptions::default()
                };
                Reply::Group(Box::new(self.create(name, options, now)?))
            }
            Ask::CreateWith { name, options } => {
                Reply::Group(Box::new(self.create(name, options, now)?))
            }
            Ask::Write { table, writes } => Reply::Posted(self.write_entries(table, writes, now)?),
            Ask::Invite {
                group,
                account,
                member,
                hosts,
                earlier_posts,
            } => {
                let admissions = Admissions {
                    members: member.map(|key| (account, key)).into_iter().collect(),
                    hosts: hosts.then_some(account).into_iter().collect(),
                    earlier_posts,
                    skips_former: false,
                    writers: Vec::new(),
                };
                if !self.admit(group, &admissions, now)? {
                    return Err(GroupsError::InAlready { account });
                }
                Reply::Ticket(Box::new(self.ticket(group)?))
            }
            Ask::Remove { group, account } => {
                self.check_tag(LogId::group(group), account, false)?;
                self.remove(group, account, now)?;
                Reply::Group(Box::new(self.view(&LogId::group(group))?))
            }
            Ask::Join { ticket, name } => {
                self.check_waiting()?;
                self.join(id, ticket, name, now)?;
                return Ok(None);
            }
            Ask::Post { group, bodies } => {
                Reply::Posted(self.post(group, &bodies, &[], now, |_, _| {})?)
            }
            Ask::Retry { group, posts } => Reply::Posted(self.retry_refused(group, &posts, now)?),
            Ask::Discard { group, posts } => {
                self.discard_refused(group, &posts, now)?;
                Reply::Discarded
            }
            Ask::Read {
                group,
                from,
                most,
                complete,
            } => Reply::Page(self.page(group, from, most, complete, now)?.page),
            Ask::Numbers => Reply::Numbers(self.numbers()),
            Ask::Sync { group, with } => {
                self.check_waiting()?;
                let host = self.host_for(group, with)?;
                self.queue_request(LogId::group(group), host, HostRequest::Sync(id), now);
                return Ok(None);
            }
            Ask::Plan { group, with } => {
                self.check_waiting()?;
                let host = self.host_for(group, with)?;
                self.queue_request(LogId::group(group), host, HostRequest::Plan(id), now);
                return Ok(None);
            }
            Ask::Leave { group } => {
                self.leave(group, now)?;
                Reply::Left
            }
            Ask::List => {
                let logs: Vec<_> = self.groups.keys().copied().collect();
                let views = logs.iter().map(|log| self.view(log));
                Reply::Groups(views.collect::<Result<_, _>>()?)
            }
        }))
    }

    fn create(
        &mut self,
        name: String,
        options: GroupOptions,
        now: Now,
    ) -> Result<GroupView, GroupsError> {
        let GroupOptions {
            kind,
            mut hosts,
            writers,
            for_tag,
            history,
        } = options;
        let rule = for_tag.map(|tag| self.draft_rule(&tag, history));
        let rule = rule.transpose()?;
        if rule.is_some() {
            self.retire_namesake(&name);
        }
        let name = self.check_name(&name)?;
        hosts.iter().try_for_each(|it| self.check_allowed(*it))?;
        let drawn = self.draw();
        let nonce: [u8; 16] = drawn.first_chunk().copied().unwrap_or_default();
        let group = GroupId::of(self.network, self.did, &nonce);
        hosts.push(self.did);
        let row = GroupRow {
            name,
            owner: self.did,
            least_revision: 0,
            hosts: Vec::new(),
            roster: None,
        };
        let mut history = History::default();
        history.admit(self.did, Role::Member, now.wall_ms);
        for host in hosts {
            history.admit(host, Role::Host, now.wall_ms);
        }
        let log = LogId::group(group);
        let mut created = Group::new(row);
        created.order.has_start = true;
        self.groups.insert(log, created);
        if let Err(refused) =
            self.sign_roster(log, nonce, history, Occasion::Grant(kind, &writers), now)
        {
            self.groups.remove(&log);
            return Err(refused);
        }
        if let Some(rule) = rule {
            self.start_rule(log, rule, now)?;
        }
        self.view(&log)
    }

    fn join(
        &mut self,
        id: AskId,
        ticket: GroupTicket,
        name: Option<String>,
        now: Now,
    ) -> Result<(), GroupsError> {
        if self.is_removed_from_overlay {
            return Err(GroupsError::RemovedFromOverlay);
        }
        self.check_hosts(ticket.group)?;
        let log = LogId::group(ticket.group);
        if let Some(known) = self.groups.get_mut(&log) {
            // A readmitted node may have learned of its return before its user joins.
            let was_removed =
                known.is_out(&self.did) || known.histories.merged.removed_ms(&self.did) > 0;
            if was_removed
                && known.roster.is_some()
                && name.is_none_or(|name| is_same_name(&name, &known.row.name))
            {
                self.rejoin(id, log, now);
                return Ok(());
            }
            // A repeat ends with the join in progress, so that its caller finds the group ready too.
            if !known.joining.is_empty() {
                known.joining.push(id);
                self.waiting += 1;
                return Ok(());
            }
            let name = known.row.name.clone();
            return Err(GroupsError::KnownAlready { name });
        }
        self.start_joining(ticket, name, now)?;
        if let Some(group) = self.groups.get_mut(&log) {
            group.joining.push(id);
            self.waiting += 1;
        }
        Ok(())
    }

    /// Stores a group that this node lacks, and starts to ask its hosts for the roster.
    pub(super) fn start_joining(
        &mut self,
        ticket: GroupTicket,
        name: Option<String>,
        now: Now,
    ) -> Result<(), GroupsError> {
        let log = LogId::group(ticket.group);
        if self.are_all_excluded(&ticket.hosts) {
            return Err(GroupsError::HostsRemoved { name: None });
        }
        self.check_overlay(ticket.owner, &ticket.hosts)?;
        if self.leaf && ticket.owner != self.did && ticket.hosts.contains(&self.did) {
            return Err(GroupsError::LeafCannotHost);
        }
        let name = self.check_name(&name.unwrap_or(ticket.name))?;
        let row = GroupRow {
            name,
            owner: ticket.owner,
            least_revision: ticket.revision,
            hosts: ticket.hosts,
            roster: None,
        };
        self.groups.insert(log, Group::new(row));
        self.has_unreported_rosters = true;
        // A group that was left may be joined again. Its posts that are not deleted yet remain.
        self.stop_leaving(log);
        if self.left.remove(&log) {
            let row = super::rows::key(super::rows::LEFT_ROWS, &log, &[]);
            self.logs.put_row(row, None);
        }
        self.store_group(log);
        self.update_syncs(log, now);
        Ok(())
    }

    /// Writes posts, which are durable here by the time of the reply. A host numbers them at once;
    /// elsewhere they wait for the host's numbers.
    ///
    /// `record` is called for each post, and what it writes joins that post's transaction.
    pub(super) fn post(
        &mut self,
        group: GroupId,
        bodies: &[Vec<u8>],
        tails: &[NonceTail],
        now: Now,
        mut record: impl FnMut(&mut Self, EnvelopeId),
    ) -> Result<Vec<Posted>, GroupsError> {
        let posts = bodies.len();
        if posts > POSTS_PER_ASK {
            return Err(GroupsError::TooManyPosts { posts });
        }
        let log = LogId::group(group);
        self.check_not_removed(log, now)?;
        self.check_hosts(group)?;
        let numbering = self.logs.numbering(&log);
        let own = self.check(numbering)? == Numbering::Own;
        if !own {
            let waiting = self.logs.waiting(&log);
            let staged = self.check(waiting)?;
            if staged.saturating_add(posts) > POSTS_WAITING_MAX {
                return Err(GroupsError::PostsWaiting);
            }
        }
        let key = self.writing_key(group, false)?;
        let author = self.did;
        let hosts = self
            .groups
            .get(&log)
            .is_some_and(|known| known.is_host(&author));
        self.check_room(bodies)?;
        let has_used_quota = self.logs.has_used_quota(&log, &author);
        if self.check(has_used_quota)? {
            return Err(Refusal::AtLimit { author }.into());
        }
        // Earlier posts that are still waiting must be numbered first.
        while self.groups.get(&log).is_some_and(|it| it.numbers_waiting) {
            self.commit(now);
            self.number_waiting_posts(now);
            if let Some(cause) = self.failure.clone() {
                return Err(GroupsError::StoreFailed { cause });
            }
        }
        // All are built before any is stored, so that one oversized post leaves none behind.
        let (marks, mut nonces) = self.next_marks(&log, posts, now)?;
        end_nonces_with(&mut nonces, tails);
        let drafts = bodies
            .iter()
            .cloned()
            .zip(nonces)
            .map(|(body, nonce)| Draft {
                body,
                nonce,
                key_version: None,
            });
        let envelopes = self.write_posts(group, key, drafts.collect(), now)?;
        let mut posted = Vec::with_capacity(posts);
        if self.unsent(&log)? == 0
            && let Some(known) = self.groups.get_mut(&log)
        {
            known.order.unsent_since_ms = now.wall_ms;
        }
        for (envelope, mark) in envelopes.into_iter().zip(marks) {
            if self.logs.is_full() {
                self.commit(now);
            }
            // The posts before a refused one are stored, and no later post may overtake them.
            let id = self
                .post_with_room(log, envelope, now)
                .inspect_err(|_| self.sync_soon(&log, now))?;
            self.wrote(&log, mark);
            record(self, id);
            posted.push(match own {
                true => self.posted(&log, id)?,
                false => Posted { id, seq: None },
            });
        }
        if !hosts && self.send_direct(log, &posted, now).is_none() {
            self.sync_soon(&log, now);
        }
        Ok(posted)
    }

    /// The key for this node's next posts, or with `is_entry` for its next entries of a table, if it may write them.
    pub(super) fn writing_key(
        &self,
        group: GroupId,
        is_entry: bool,
    ) -> Result<GroupKey, GroupsError> {
        let known = self.groups.get(&LogId::group(group));
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        let roster = known
            .roster
            .as_ref()
            .ok_or_else(|| self.missing_roster(group, known))?;
        let author = self.did;
        if !known.has(&author) {
            return Err(GroupError::NotAMember { group, author }.into());
        }
        match known.kind() {
            GroupKind::Table if !is_entry => return Err(GroupError::IsTable.into()),
            GroupKind::Log | GroupKind::OwnerLog if is_entry => {
                return Err(GroupError::NotATable.into());
            }
            _ if roster.lets_write(&author) => {}
            GroupKind::Table => return Err(GroupError::NotAWriter { author }.into()),
            GroupKind::Log | GroupKind::OwnerLog => {
                return Err(GroupError::OnlyOwnerPosts {
                    owner: known.row.owner,
                }
                .into());
            }
        }
        if known.is_key_exposed() {
            return Err(GroupsError::Diverged);
        }
        if known.lacks_key(&author) {
            return Err(GroupsError::MemberKeyUnknown { account: author });
        }
        let epoch = roster.subject().epoch();
        Ok(known.key().cloned().ok_or(GroupError::NoKey { epoch })?)
    }

    /// Stores a post. A log over its retention limit evicts one batch at a time
    /// ([`EVICTED_PER_CALL`](overlane_logs::bounds::EVICTED_PER_CALL)), and this waits for at
    /// most [`ROOM_PARTS_MAX`] batches.
    pub(super) fn post_with_room(
        &mut self,
        log: LogId,
        envelope: Vec<u8>,
        now: Now,
    ) -> Result<EnvelopeId, GroupsError> {
        for _ in 0..ROOM_PARTS_MAX {
            let (envelope, own) = (envelope.clone(), self.own());
            let id = self.logs.post(log, envelope, own, now.wall_ms);
            if !matches!(id, Err(LogsError::Peer(Refusal::Busy))) {
                return self.check(id);
            }
            self.commit(now);
        }
        let id = self.logs.post(log, envelope, self.own(), now.wall_ms);
        self.check(id)
    }

    fn leave(&mut self, group: GroupId, now: Now) -> Result<(), GroupsError> {
        let log = LogId::group(group);
        let known = self.groups.get(&log);
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        let owner = known.row.owner;
        let members = known.others();
        let has_roster = known.roster.is_some();
        if self.leave_rule(log, now)? {
            return Ok(());
        }
        if owner == self.did && members > 0 {
            return Err(GroupsError::OwnerStays { members });
        }
        if owner != self.did && has_roster {
            self.start_leaving(log, owner, now);
        }
        self.delete_group(log);
        Ok(())
    }

    /// Fails the requests that wait for a group, and forgets it.
    pub(super) fn delete_group(&mut self, log: LogId) {
        let group = GroupId(log.0);
        for id in self.take_requests(&log) {
            let refused = Err(GroupsError::NotKnown { group });
            self.held.push(super::Effect::Answer(id, refused));
        }
        self.forget_group(log);
        // Another group may be waiting for its name.
        self.tagged.review_soon();
    }

    fn take_requests(&mut self, log: &LogId) -> Vec<AskId> {
        let Some(group) = self.groups.get_mut(log) else {
            return Vec::new();
        };
        let mut ids = std::mem::take(&mut group.joining);
        for sync in group.syncs.values_mut() {
            let requests = std::mem::take(&mut sync.requests).into_iter();
            ids.extend(requests.map(|(HostRequest::Sync(id) | HostRequest::Plan(id))| id));
        }
        self.waiting = self.waiting.saturating_sub(ids.len());
        ids
    }

    fn check_waiting(&self) -> Result<(), GroupsError> {
        match self.waiting < ASKS_WAITING_MAX {
            true => Ok(()),
            false => Err(GroupsError::AsksFull),
        }
    }

    /// Returns the name as it is stored.
    fn check_name(&self, name: &str) -> Result<String, GroupsError> {
        let name = super::name::stored(name);
        if !is_name(&name) {
            return Err(GroupsError::BadName);
        }
        let mut groups = self.groups.iter();
        if let Some((log, namesake)) =
            groups.find(|(_, group)| is_same_name(&group.row.name, &name))
        {
            // The new group probably replaces this one, so leaving it is a better remedy than another name.
            self.check_hosts(GroupId(log.0))?;
            let name = namesake.row.name.clone();
            return Err(GroupsError::NameTaken { name });
        }
        match self.groups.len() < GROUPS_MAX {
            true => Ok(name),
            false => Err(GroupsError::Full),
        }
    }
}
