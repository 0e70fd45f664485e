//! Each member's application follows its groups, and keeps its position over restarts.

use overlane_peer::groups::{Ask, PAGE_MAX, PostView};

use super::groups::{GroupRequest, GroupWorker};
use super::world::World;

impl World<'_> {
    /// The readers of a group ask for their next page.
    pub(super) fn follow_group(&mut self, number: usize) -> Option<()> {
        let group = self.groups.get(number)?;
        let (members, group) = (group.members.clone(), group.ticket.as_ref()?.group);
        for node in members {
            let from = self
                .reader_checker
                .cursor(number, self.nodes.get(node)?.did);
            let reads = |request: &GroupRequest| matches!(request, GroupRequest::Follow(of) if *of == number);
            let worker = self
                .running(node)
                .and_then(|running| running.groups.as_ref());
            let is_ready = |worker: &GroupWorker| !worker.requested.values().any(reads);
            if worker.is_some_and(is_ready) && self.is_in_group(node, number) {
                let ask = Ask::Read {
                    group,
                    from,
                    most: PAGE_MAX,
                    complete: true,
                };
                self.ask_groups(node, ask, GroupRequest::Follow(number));
            }
        }
        Some(())
    }

    pub(super) fn followed(
        &mut self,
        node: usize,
        number: usize,
        posts: &[PostView],
    ) -> Option<()> {
        let did = self.nodes.get(node).filter(|_| !posts.is_empty())?.did;
        self.note_gaps(node);
        for post in posts {
            let once = self.reader_checker.read(number, did, post.seq, post.id);
            let order = post.body.as_ref().map_or(Ok(()), |body| {
                self.reader_checker
                    .read_body(number, did, post.author, body)
            });
            for (law, text) in [once.err(), order.err()].into_iter().flatten() {
                self.record_violation(law, text);
            }
        }
        Some(())
    }

    /// A second reader keeps a cursor outside its node, and so never goes back with it.
    pub(super) fn read_with_cursor(&mut self, node: usize, number: usize) -> Option<()> {
        let (did, now) = (self.nodes.get(node)?.did, self.now_at(node));
        let group = self.groups.get(number)?.ticket.as_ref()?.group;
        let cursor = self.reader_checker.outside(number, did).cursor.clone();
        let groups = &mut self.running(node)?.groups.as_mut()?.machine.groups;
        let page = groups.read_after(group, cursor, PAGE_MAX, now).ok()?;
        if let Err((law, text)) = self.reader_checker.outside(number, did).read(page) {
            self.record_violation(law, format!("node {node}, group {number}: {text}"));
        }
        Some(())
    }

    /// A node's operator looks up the gaps that it has reported.
    pub(super) fn note_gaps(&mut self, node: usize) -> Option<()> {
        let (did, now) = (self.nodes.get(node)?.did, self.now_at(node));
        let statuses = self
            .running(node)?
            .groups
            .as_mut()?
            .machine
            .groups
            .statuses(now);
        for status in statuses.ok()? {
            let number = self.group_of(status.group);
            for (number, gap) in status.gaps.iter().filter_map(|gap| Some((number?, gap))) {
                self.reader_checker.reported_late(
                    number,
                    did,
                    gap.author,
                    gap.skipped_ms,
                    gap.late,
                );
                self.group_checker.numbers_alone(number, did);
            }
        }
        Some(())
    }

    /// Describes a post that a member's node has, and that its reader has not read.
    pub(super) fn unread_post(&self, number: usize) -> Option<String> {
        let members = self.groups.get(number)?.members.iter();
        members
            .filter(|node| self.is_in_group(**node, number))
            .find_map(|node| {
                let did = self.nodes.get(*node)?.did;
                let mut stored = self.group_checker.last_read(number, did);
                let id = stored.find(|id| !self.reader_checker.has_seen(number, did, id))?;
                Some(format!(
                    "the reader at node {node} missed post {id} of group {number}"
                ))
            })
    }

    pub(super) fn is_in_group(&self, node: usize, number: usize) -> bool {
        self.groups.get(number).is_some_and(|group| {
            let removed = group.removed_at.is_some() && group.members.last() == Some(&node);
            !removed && (group.members.first() == Some(&node) || group.joined.contains(&node))
        })
    }
}
