//! The stages after healing: rosters must merge, members must read each other's posts, and senders
//! must follow a delegated node to its new key.

use std::collections::BTreeSet;

use overlane_core::Class;

use super::{DELEGATED, OWNER};
use crate::check::access::{DISPLACED, ONE_KEY};
use crate::load::data;
use crate::world::World;

/// How long a stage of the group may take. Members poll their hosts once a minute.
const GROUP_MAX_MS: u64 = 4 * 60_000;

/// How long a roster may take to spread, or a node to join the ring. A replay fence lasts longer.
const RING_MAX_MS: u64 = 2 * 60_000;

/// The time for messages in flight to arrive, and for a new replay fence to lie in the past.
const QUIET_MS: u64 = 40_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// The overlay's rosters merge.
    #[default]
    Overlay,
    /// The group's rosters merge.
    Group,
    /// Every member has posted.
    Read,
    /// Every node has sealed a message to the delegated node, and so has cached its key.
    Cache,
    /// The delegated node was replaced.
    Rejoin,
    /// It has written to every node.
    Announce,
    /// Every node has sealed another message to it.
    Follow,
    Done,
}

#[derive(Debug, Default)]
pub(super) struct Ending {
    pub(super) stage: Stage,
    since_ms: Option<u64>,
    /// The sender and the recipient of each message that this stage waits for.
    awaited: BTreeSet<(usize, usize)>,
}

impl Ending {
    pub(super) fn dispatched(&mut self, from: usize, to: usize) {
        self.awaited.remove(&(from, to));
    }
}

fn last_post(author: usize) -> Vec<u8> {
    format!("the last post of node {author}").into_bytes()
}

impl World<'_> {
    /// Lifts the blocks and stops the removed nodes, so that all other nodes must reach each other.
    pub(crate) fn heal_access(&mut self) -> Option<()> {
        let (outcasts, scenario) = (self.outcasts(), self.access.as_mut()?);
        scenario.offline_until_ms = outcasts.clone().map(|it| (it, u64::MAX)).collect();
        for home in &scenario.homes {
            home.contacts.blocked().clear();
        }
        scenario.checker.unblock_all();
        outcasts.for_each(|node| self.retire(node));
        Some(())
    }

    /// Advances the stages, and says whether one is left.
    pub(crate) fn access_continues(&mut self) -> bool {
        self.advance_access().is_some_and(|it| it != Stage::Done)
    }

    fn advance_access(&mut self) -> Option<Stage> {
        let ending = &mut self.access.as_mut()?.ending;
        let for_ms = self.now_ms - *ending.since_ms.get_or_insert(self.now_ms);
        let (stage, awaited) = (ending.stage, ending.awaited.first().copied());
        let (verdict, next) = match stage {
            Stage::Overlay => {
                let checker = &self.access.as_ref()?.checker;
                (checker.overlay_agrees(self.outcasts().start), Stage::Group)
            }
            Stage::Group => (
                self.access.as_ref()?.checker.group_agrees(OWNER),
                Stage::Read,
            ),
            Stage::Read => (self.have_read()?, Stage::Cache),
            Stage::Cache if for_ms < QUIET_MS => return Some(stage),
            Stage::Cache => (self.names_agree()?, Stage::Rejoin),
            Stage::Rejoin if for_ms < QUIET_MS => return Some(stage),
            Stage::Rejoin => {
                let missing = self.missing().pop();
                let verdict = missing.map_or(Ok(()), |words| Err(("healing", words)));
                (verdict, Stage::Announce)
            }
            Stage::Announce | Stage::Follow => {
                let words = |(from, to)| {
                    format!("after the replacement, node {to} gets no message of node {from}")
                };
                let verdict = awaited.map_or(Ok(()), |it| Err((DISPLACED, words(it))));
                let is_last = stage == Stage::Follow;
                (verdict, if is_last { Stage::Done } else { Stage::Follow })
            }
            Stage::Done => return Some(stage),
        };
        let within_ms = match stage {
            Stage::Announce | Stage::Follow => QUIET_MS,
            Stage::Overlay | Stage::Rejoin => RING_MAX_MS,
            _ => GROUP_MAX_MS,
        };
        if verdict.is_err() && for_ms < within_ms {
            return Some(stage);
        }
        self.judge_access(verdict);
        self.begin_access_stage(next)?;
        Some(next)
    }

    fn begin_access_stage(&mut self, stage: Stage) -> Option<()> {
        self.note_fault("access stage", || format!("stage {stage:?}"));
        let mut awaited = BTreeSet::new();
        match stage {
            Stage::Read => {
                for member in self.group_members()? {
                    self.post_to_group(member, last_post(member));
                }
                // It may have been replaced during the faults.
                self.announce_delegated()?;
            }
            Stage::Cache | Stage::Follow => {
                for node in self.correspondents() {
                    self.send_one(node, DELEGATED, 64);
                    awaited.insert((node, DELEGATED));
                }
            }
            Stage::Rejoin => {
                self.ring_disturbed();
                self.replace_delegated()?;
            }
            Stage::Announce => awaited = self.announce_delegated()?,
            Stage::Overlay | Stage::Group | Stage::Done => {}
        }
        self.access.as_mut()?.ending = Ending {
            stage,
            since_ms: Some(self.now_ms),
            awaited,
        };
        Some(())
    }

    fn correspondents(&self) -> Vec<usize> {
        let remaining = 0..self.outcasts().start;
        remaining.filter(|it| *it != DELEGATED).collect()
    }

    /// The delegated node writes to every other node.
    fn announce_delegated(&mut self) -> Option<BTreeSet<(usize, usize)>> {
        let mut sent = BTreeSet::new();
        for node in self.correspondents() {
            let data = data(Class::Application, self.now_ms, 64)?;
            self.send_data(DELEGATED, self.account_of(node)?, data);
            sent.insert((DELEGATED, node));
        }
        Some(sent)
    }

    fn group_members(&self) -> Option<BTreeSet<usize>> {
        let roster = self.access.as_ref()?.checker.roster(OWNER);
        Some(roster.map(|it| it.members.clone()).unwrap_or_default())
    }

    /// Whether every member has decrypted the last post of every member. They read again meanwhile.
    fn have_read(&mut self) -> Option<Result<(), (&'static str, String)>> {
        let (members, mut verdict) = (self.group_members()?, Ok(()));
        for &reader in &members {
            let read = self.access.as_ref()?.group.read.get(&reader);
            let lacks = |author: &&usize| read.is_none_or(|it| !it.contains(&last_post(**author)));
            if let Some(author) = members.iter().find(lacks) {
                let words = format!("node {reader} cannot read the last post of node {author}");
                verdict = Err((ONE_KEY, words));
                self.read_group(reader);
            }
        }
        Some(verdict)
    }
}
