//! Checks the authors' reports of refused and lost posts against the hosts' stores.
//!
//! Invariant: after healing, no member lists a post that the group's hosts have had. If they have evicted it, the
//! member first runs `group sync`, as the report advises.

use overlane_core::group::GroupId;
use overlane_logs::LogId;
use overlane_peer::groups::Ask;

use crate::groups::GroupRequest;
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
            let reports = self
                .running(author)?
                .groups
                .as_mut()?
                .machine
                .groups
                .refused_posts(group)
                .ok()?;
            let post = reports.into_iter().find(|post| {
                !hosts.is_empty()
                    && hosts
                        .iter()
                        .all(|&host| self.has_had(host, &log, &post.id).is_some())
            })?;
            if hosts
                .iter()
                .any(|&host| self.has_had(host, &log, &post.id) == Some(false))
            {
                self.ask_groups(author, Ask::Sync { group, with: None }, GroupRequest::Sync);
            }
            let text = format!(
                "node {author} lists post {} as {}, but its hosts have had it",
                post.id, post.code
            );
            Some((TRUE_LOSS, text))
        })
    }
}

#[cfg(test)]
mod tests {
    use overlane_logs::{Change, LogStore};

    use super::*;
    use crate::{Faults, Sim, SimConfig};

    #[test]
    #[ignore = "slow"]
    fn sim_a_false_report_of_loss_is_caught() {
        let config = SimConfig {
            nodes: 4,
            minutes: 1,
            groups: 1,
            faults: Faults::none(),
            ..SimConfig::default()
        };
        let mut world = Sim::new(config).unwrap().world;
        world.run(&mut |_| (), &[]);
        let known = &world.groups[0];
        let (group, member, host) = (
            known.ticket.as_ref().unwrap().group,
            known.members[1],
            known.host,
        );
        let held = world.group_checker.due(0, world.true_ms())[0];
        for (id, violated) in [([0; 32], None), (held.0, Some(TRUE_LOSS))] {
            let key = [&[0x99][..], &group.0, &id].concat();
            let value = Some(b"\x83\x01\x00\x72group/lost_by_host".to_vec());
            let groups = &mut world
                .running(member)
                .unwrap()
                .groups
                .as_mut()
                .unwrap()
                .machine
                .groups;
            groups
                .logs()
                .store()
                .commit(vec![Change::Row { key, value }])
                .unwrap();
            assert_eq!(
                world
                    .false_loss(group, &[member], &[host])
                    .map(|(law, _)| law),
                violated
            );
        }
    }
}
