//! Requests about groups.

use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::lock::Mutex;
use overlane_core::Coded;
use overlane_core::group::GroupId;
use overlane_host::Report;
use overlane_peer::Now;
use overlane_peer::groups::{
    Ask, AskId, CursorPage, Effect, FetchFrom, GroupCursor, GroupEvent, GroupTicket, GroupView,
    Groups, GroupsError, Page, PostView, Reply, is_same_name,
};

use super::peers::REJOIN_MS;
use super::{Driver, Event, Node};
use crate::error::{Error, Result};
use crate::link::platform::timeout;
use crate::stores::{CallId, Carrier, GROUPS_MAX, Handover, Input, POSTS_PER_STEP};

impl Driver {
    pub(super) fn do_group_effect(&mut self, effect: Effect, now: Now) {
        match effect {
            Effect::Say { .. } | Effect::Taken | Effect::Rosters(_) => {
                self.host.handle_report(Report::Groups(effect), now)
            }
            Effect::Answer(id, answer) => {
                if let Some(reply) = self.group_asks.remove(&id) {
                    let _ = reply.send(answer);
                }
            }
            Effect::Event(
                GroupEvent::Kept { group, .. }
                | GroupEvent::PostRefused { group, .. }
                | GroupEvent::Complete { group, .. }
                | GroupEvent::Keys { group }
                | GroupEvent::Roster { group, .. },
            ) => self.group_changed(group),
            // Every later request fails with the cause.
            Effect::Failed { .. } => {
                for (_, reader) in self.group_readers.drain(..) {
                    let _ = reader.send(());
                }
            }
        }
    }

    fn group_changed(&mut self, group: GroupId) {
        for (_, reader) in self.group_readers.extract_if(.., |it| it.0 == group) {
            let _ = reader.send(());
        }
        if !self.events.contains(&Event::Group(group)) {
            self.events.push(Event::Group(group));
        }
    }
}

impl Node {
    pub(crate) async fn ask_groups(&self, ask: Ask) -> Result<Reply> {
        let id = AskId(self.shared.next_id());
        let input = Input::Groups(Box::new(move |groups, now| groups.ask(id, ask, now)));
        self.submit_to_groups(id, input).await
    }

    async fn submit_to_groups(&self, id: AskId, input: Input) -> Result<Reply> {
        let answer = self.ask(move |driver, reply| {
            driver.group_asks.insert(id, reply);
            driver.stores.push(input);
        });
        answer.await?.map_err(|error| match error {
            // Its own message names the daemon's limit.
            GroupsError::Full => {
                let message = format_args!("too many groups (limit {GROUPS_MAX}): leave one first");
                Error::new(error.code(), error.fault(), message)
            }
            error => error.into(),
        })
    }

    /// Runs `query` in the next round, and returns its result once that round is durable.
    pub(crate) async fn query_groups<T: 'static>(
        &self,
        query: impl FnOnce(&mut Groups, Now) -> Result<T, GroupsError> + 'static,
    ) -> Result<T> {
        let answer = self.ask(|driver, reply| {
            driver.stores.push(Input::Query(Box::new(|groups, now| {
                let result = query(groups, now);
                Handover(Box::new(|| drop(reply.send(result))))
            })));
        });
        Ok(answer.await??)
    }

    pub(crate) async fn post(
        &self,
        group: GroupId,
        bodies: Vec<Vec<u8>>,
        key: Option<String>,
        call: Option<CallId>,
    ) -> Result<Reply> {
        let id = AskId(self.shared.next_id());
        let input = Input::Groups(Box::new(move |groups, now| match key {
            Some(key) => groups.post_once(id, group, &bodies, &key, now),
            None => groups.ask(id, Ask::Post { group, bodies }, now),
        }));
        let input = input.once(call, Carrier::Groups(id));
        let posted = self.submit_to_groups(id, input).await?;
        self.shared.post(move |driver| driver.group_changed(group));
        Ok(posted)
    }

    /// Joins a group, unless this node has it already. A tab without a network joins that of the ticket's node first.
    pub(crate) async fn join_group(
        &self,
        ticket: GroupTicket,
        name: Option<String>,
        from: FetchFrom,
    ) -> Result<Reply> {
        let own = self.identity().network;
        if ticket.network != own {
            return Err(GroupsError::OtherNetwork {
                invited: ticket.network,
                own,
            }
            .into());
        }
        let lock = self.join_lock(ticket.group);
        let _turn = lock.lock().await;
        self.check_group_hosts(ticket.group).await?;
        let known = self.known_group(ticket.group).await?;
        if let Some(known) = known.filter(|known| !known.removed) {
            return match name.is_none_or(|name| is_same_name(&name, &known.name)) {
                true => Ok(Reply::Group(Box::new(known))),
                false => Err(GroupsError::KnownAlready { name: known.name }.into()),
            };
        }
        self.shared.first_syncs.borrow_mut().forget(ticket.group);
        // The link that is opening may lead to a host.
        self.opened().await?;
        if let Some(url) = &ticket.url {
            let host = ticket.hosts.first().copied().unwrap_or(ticket.owner);
            let has_peers = !self.links.peers().is_empty();
            if !has_peers || !self.ping(host).await? {
                match self.join(url).await {
                    Err(error) if !has_peers => return Err(error),
                    // The host may come online in the network that this node has.
                    _ => {}
                }
            }
        }
        let id = AskId(self.shared.next_id());
        self.submit_to_groups(
            id,
            Input::Join {
                id,
                ticket,
                name,
                from,
            },
        )
        .await
    }

    pub(crate) async fn check_group_hosts(&self, group: GroupId) -> Result {
        self.query_groups(move |groups, _| groups.check_hosts(group))
            .await
    }

    /// Fails if this node was removed, so that no post will come.
    async fn check_standing(&self, group: GroupId) -> Result {
        self.query_groups(move |groups, _| groups.check_standing(group))
            .await
    }

    fn join_lock(&self, group: GroupId) -> Rc<Mutex<()>> {
        let mut joining = self.shared.joining.borrow_mut();
        joining.retain(|(_, lock)| lock.strong_count() > 0);
        let running = joining.iter().find(|(other, _)| *other == group);
        running
            .and_then(|(_, lock)| lock.upgrade())
            .unwrap_or_else(|| {
                let lock = Rc::default();
                joining.push((group, Rc::downgrade(&lock)));
                lock
            })
    }

    /// If a reload has interrupted the first join, this gives the roster a moment to arrive.
    async fn known_group(&self, group: GroupId) -> Result<Option<GroupView>> {
        let changed = self.next_change(group);
        let Reply::Groups(views) = self.ask_groups(Ask::List).await? else {
            return Err(Error::closed());
        };
        let known = views.into_iter().find(|view| view.group == group);
        if known.as_ref().is_some_and(|view| view.revision == 0) {
            timeout(REJOIN_MS, changed).await;
        }
        Ok(known)
    }

    /// Call it before a read, so that no change after that read is missed.
    pub(super) fn next_change(&self, group: GroupId) -> oneshot::Receiver<()> {
        self.shared.ask(move |driver, reply| {
            driver
                .group_readers
                .retain(|(_, reader)| !reader.is_canceled());
            driver.group_readers.push((group, reply));
        })
    }

    /// The number of a group's next post.
    pub(crate) async fn group_end(&self, group: GroupId) -> Result<u64> {
        self.await_first_sync(group).await?;
        self.query_groups(move |groups, now| Ok(groups.backlog(group, u64::MAX, now)?.end))
            .await
    }

    pub(crate) async fn leave_group(&self, group: GroupId) -> Result {
        self.ask_groups(Ask::Leave { group }).await?;
        self.shared.first_syncs.borrow_mut().forget(group);
        self.shared.post(move |it| it.group_changed(group));
        Ok(())
    }

    /// Reads stored posts. With `wait`, the page has no gaps and at least one post.
    pub(crate) async fn read_group(
        &self,
        group: GroupId,
        (from, most): (u64, usize),
        wait: bool,
    ) -> Result<Page> {
        let has_synced = self.await_first_sync(group).await?;
        loop {
            let changed = self.next_change(group);
            let mut page = self.read_page(group, (from, most), true).await?;
            if !wait || !page.posts.is_empty() {
                page.is_current &= has_synced;
                return Ok(page);
            }
            self.check_standing(group).await?;
            self.answer(changed).await?;
        }
    }

    /// Reads after a cursor. With `wait`, the page has a post, a count of missed ones, or more to follow.
    pub(crate) async fn read_after(
        &self,
        group: GroupId,
        mut cursor: GroupCursor,
        most: usize,
        wait: bool,
    ) -> Result<CursorPage> {
        let has_synced = self.await_first_sync(group).await?;
        loop {
            let changed = self.next_change(group);
            let read =
                self.query_groups(move |groups, now| groups.read_after(group, cursor, most, now));
            let mut page = read.await?;
            if !wait || !page.posts.is_empty() || page.missed > 0 || page.has_more {
                self.hide_refused_authors(&mut page.posts);
                page.is_current &= has_synced;
                return Ok(page);
            }
            cursor = page.cursor;
            self.check_standing(group).await?;
            self.answer(changed).await?;
        }
    }

    fn hide_refused_authors(&self, posts: &mut [PostView]) {
        for post in posts {
            post.body.take_if(|_| !self.gate().accepts(post.author));
        }
    }

    /// Reads in steps, so that no task of the page is long.
    /// Without `complete`, it includes the posts that wait for a key or for the end of a sync.
    pub(crate) async fn read_page(
        &self,
        group: GroupId,
        (from, most): (u64, usize),
        complete: bool,
    ) -> Result<Page> {
        let (mut posts, mut next) = (Vec::new(), Some(from));
        let mut is_current = true;
        while let Some(from) = next.filter(|_| posts.len() < most) {
            let read = Ask::Read {
                group,
                from,
                most: POSTS_PER_STEP.min(most - posts.len()),
                complete,
            };
            let Reply::Page(mut step) = self.ask_groups(read).await? else {
                return Err(Error::closed());
            };
            self.hide_refused_authors(&mut step.posts);
            posts.extend(step.posts);
            next = step.next;
            is_current = step.is_current;
        }
        Ok(Page {
            posts,
            next,
            is_current,
        })
    }
}
