//! Checks the authors' reports of refused and lost posts against the hosts' stores.
//!
//! Invariant: after healing, no member lists a post that the group's hosts hold.

use overlane_core::group::GroupId;
use overlane_peer::groups::Groups;
use overlane_relay::log::{LogId, LogStore};
use overlane_storage_native::LogsStore;

use crate::world::World;

const TRUE_LOSS: &str = "a report of loss is true";

impl World<'_> {
    /// The first false report of a member, with the invariant that it violates.
    pub(crate) fn false_loss(
        &mut self,
        group: GroupId,
        members: &[usize],
        hosts: &[usize],
    ) -> Option<(&'static str, String)> {
        let log = LogId::group(group);
        members.iter().find_map(|&author| {
            let reports = self.group_machine(author)?.refused_posts(group).ok()?;
            let post = reports.into_iter().find(|post| {
                let mut number_at = |host| {
                    self.group_machine(host)?
                        .logs()
                        .store()
                        .seq_of(&log, &post.id)
                        .ok()?
                };
                !hosts.is_empty() && hosts.iter().all(|&host| number_at(host).is_some())
            })?;
            let text = format!(
                "node {author} lists post {} as {}, but its hosts hold it",
                post.id, post.code
            );
            Some((TRUE_LOSS, text))
        })
    }

    fn group_machine(&mut self, node: usize) -> Option<&mut Groups<LogsStore>> {
        Some(&mut self.running(node)?.groups.as_mut()?.groups)
    }
}
