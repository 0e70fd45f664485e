//! Groups whose members are the holders of a tag in the team's directory.
//!
//! The owner applies the tag to the roster (`owner`), and signs a rule with each roster. It and the hosts pass that rule
//! to the tag's holders, the hosts and the administrators (`spread`). A node that the rule lists joins by itself, and any
//! of them can tell what waits for the owner (`status`).
//!
//! Invariants:
//!
//! - A node stores a rule, and joins by it, only while an administrator owns the group.
//! - A host can delay a rule, but cannot change its name, tag or roster.
//! - An automatic join takes the name of another group only if that one came from a rule that is no longer in force.

mod owner;
mod spread;
mod status;

use overlane_core::Did;
use overlane_core::group::{GROUP_HOSTS_MAX, GROUP_MEMBERS_MAX, GroupId, SignedTagRule, TagRule};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{from_slice, record, to_vec};
use overlane_logs::{AnyLogs, LogId, LogStore};

use super::open::{OpenError, corrupt, unreadable};
use super::rows::{TAG_RULE_ROWS, key, of_key};
use super::standing::Overlay;
use super::{FetchFrom, GroupTicket, Groups, GroupsError, LEAVING_MS, is_name};
use crate::Now;

pub use status::TagGroup;

/// How long after it gets a tag a node expects that tag's groups, in milliseconds.
const ARRIVAL_MS: u64 = 5_000;

/// The most members, and the most servers, that an owner remembers having admitted. The oldest are forgotten.
const ADMITTED_MAX: usize = 2 * GROUP_MEMBERS_MAX;
const SERVERS_MAX: usize = 4 * GROUP_HOSTS_MAX;

const ROW_VERSION: u8 = 1;

record! {
    /// `[1, rule, [member, …], [server, …], declines_hosting, ended_ms]`.
    #[derive(Debug)]
    struct KnownRule: [ROW_VERSION else "tag rule row: version"] {
        signed: SignedTagRule,
        /// At the owner: the members that the rule has admitted, until it sees them without the tag. A restored owner
        /// may learn of a removal before it learns that the tag is gone, and must not undo it.
        admitted: Vec<Did> [max ADMITTED_MAX],
        /// At the owner: the servers that the rule has made hosts. One that is removed by hand stays out.
        servers: Vec<Did> [max SERVERS_MAX],
        /// This node has left the group as a host, and does not return by itself.
        declines_hosting: bool,
        /// When this node learned of the rule's end, on the store's clock.
        ended_ms: u64,
        spread: spread::Spread [skip],
        /// Why this node has not joined, although the rule lists it.
        join_error: Option<GroupsError> [skip],
    }
}

/// The rules that a node knows.
#[derive(Debug, Default)]
pub(super) struct TagGroups {
    rules: OrderedMap<LogId, KnownRule>,
    /// The team's servers, as far as this node has dialled them or had them tested.
    servers: Vec<Did>,
    is_metered: bool,
    /// Whether a roster, a rule or the directory has changed since the last review.
    is_review_due: bool,
    /// This node's tags at the last review; `None` before the first.
    own_tags: Option<Vec<String>>,
    /// Until when a group may still be in flight, on the monotonic clock.
    expects_until_ms: u64,
}

impl KnownRule {
    fn new(signed: SignedTagRule) -> Self {
        Self {
            signed,
            admitted: Vec::new(),
            servers: Vec::new(),
            declines_hosting: false,
            ended_ms: 0,
            spread: spread::Spread::default(),
            join_error: None,
        }
    }

    fn rule(&self) -> &TagRule {
        self.signed.subject()
    }

    fn owner(&self) -> Did {
        self.signed.signer()
    }

    /// Whether other nodes than the owner act on it.
    fn is_in_force(&self, team: &dyn Overlay) -> bool {
        !self.rule().is_ended && team.administrators().contains(&self.owner())
    }

    /// Whether the rule lists a node that should therefore have the group.
    fn calls(&self, account: Did, team: &dyn Overlay) -> bool {
        let rule = self.rule();
        // An owner that has lost its store gets the group back from a host.
        account == self.owner()
            || rule.members.contains(&account) && is_entitled(account, rule, team)
            || rule.hosts.contains(&account) && !self.declines_hosting
    }
}

/// Whether a rule gives its group to an account.
fn is_entitled(account: Did, rule: &TagRule, team: &dyn Overlay) -> bool {
    team.has_tag(account, &rule.tag) || rule.writers.contains(&account) && team.has(account)
}

/// All such accounts.
fn entitled(rule: &TagRule, team: &dyn Overlay) -> OrderedSet<Did> {
    let writers = rule.writers.iter().copied();
    let writers = writers.filter(|&writer| team.has(writer));
    team.tagged(&rule.tag).into_iter().chain(writers).collect()
}

/// Whether the directory shows that an account is not one of them. It shows nothing of an account without an entry.
fn is_unentitled(account: Did, rule: &TagRule, team: &dyn Overlay) -> bool {
    team.tags(account).is_some() && !is_entitled(account, rule, team)
}

/// Orders the rules of one group. A node without a rule has rank 0.
fn rank(rule: &TagRule) -> u64 {
    if rule.is_ended {
        u64::MAX
    } else {
        rule.revision
    }
}

impl TagGroups {
    pub(super) fn load(store: &mut AnyLogs, is_metered: bool) -> Result<Self, OpenError> {
        let mut rules = OrderedMap::new();
        for (key, value) in store.rows(&[TAG_RULE_ROWS]).map_err(unreadable)? {
            let log = of_key(&key).ok_or_else(|| corrupt(&key))?.0;
            rules.insert(log, from_slice(&value).map_err(|_| corrupt(&key))?);
        }
        Ok(Self {
            rules,
            is_metered,
            is_review_due: true,
            ..Self::default()
        })
    }

    pub(super) fn review_soon(&mut self) {
        self.is_review_due = true;
    }
}

impl Groups {
    /// The team's directory, its administrators or its members have changed. A lost tag takes effect before the next post.
    pub fn handle_team_change(&mut self, now: Now) {
        self.note(now);
        self.tagged.review_soon();
        self.review_tag_groups(now);
    }

    /// The team's servers have changed. A group for a tag gets them as hosts.
    pub fn handle_servers(&mut self, servers: Vec<Did>) {
        self.tagged.servers = servers;
        self.tagged.review_soon();
    }

    /// Whether this node has just got a tag, so that a group which it lacks may be in flight.
    pub fn expects_groups(&self, now: Now) -> bool {
        now.steady_ms < self.tagged.expects_until_ms
    }

    /// Brings the groups in line with the rules and the directory, if anything has changed.
    pub(super) fn review_tag_groups(&mut self, now: Now) {
        if !self.tagged.is_review_due || self.failure.is_some() {
            return;
        }
        let Some(team) = self.overlay.clone() else {
            return;
        };
        let tags = team.tags(self.did).unwrap_or_default();
        let earlier = self.tagged.own_tags.replace(tags.clone());
        if earlier.is_some_and(|earlier| tags.iter().any(|tag| !earlier.contains(tag))) {
            self.tagged.expects_until_ms = now.steady_ms.saturating_add(ARRIVAL_MS);
        }
        for log in Vec::from_iter(self.tagged.rules.keys().copied()) {
            if self.logs.is_full() {
                self.commit(now);
            }
            if self.drop_obsolete_rule(log, now) {
                continue;
            }
            self.join_by_rule(log, &*team, now);
            self.apply_rule(log, &*team, now);
            self.update_recipients(log, &*team, now);
        }
        // The rosters that the review has signed need no further one.
        self.tagged.is_review_due = false;
    }

    /// Deletes a rule that ended long ago, or whose owner the team has removed, unless this node still has the group. Returns
    /// whether it did.
    fn drop_obsolete_rule(&mut self, log: LogId, now: Now) -> bool {
        let age_now_ms = self.logs.age_now_ms(now.wall_ms);
        let is_obsolete = self.tagged.rules.get(&log).is_some_and(|known| {
            self.excluded.contains(&known.owner())
                || known.rule().is_ended && known.ended_ms.saturating_add(LEAVING_MS) < age_now_ms
        });
        let is_obsolete = is_obsolete && !self.groups.contains_key(&log);
        if is_obsolete {
            self.tagged.rules.remove(&log);
            self.store_rule(log);
        }
        is_obsolete
    }

    fn join_by_rule(&mut self, log: LogId, team: &dyn Overlay, now: Now) {
        let Some(known) = self.tagged.rules.get_mut(&log) else {
            return;
        };
        known.join_error = None;
        // The posts of an earlier membership are deleted first, because they would stand outside a partial log.
        let is_present = self.groups.contains_key(&log) || self.left.contains(&log);
        if is_present || !known.is_in_force(team) || !known.calls(self.did, team) {
            return;
        }
        let rule = known.rule();
        let ticket = GroupTicket {
            network: self.network,
            group: GroupId(log.0),
            owner: known.owner(),
            revision: rule.revision,
            hosts: rule.hosts.clone(),
            name: rule.name.clone(),
            url: None,
        };
        // A table has no history to leave out.
        let is_partial = self.tagged.is_metered && !rule.is_table;
        self.retire_namesake(&ticket.name);
        let joined = self.start_joining(ticket, None, now);
        if joined.is_ok() && is_partial {
            self.fetch_from(log, FetchFrom::Now, now);
        }
        if let Some(known) = self.tagged.rules.get_mut(&log) {
            known.join_error = joined.err();
        }
    }

    /// Renames the group with this name to `NAME-old`, if it came from a rule that is no longer in force. Its successor
    /// then needs no command on any member, and the old posts stay.
    pub(super) fn retire_namesake(&mut self, name: &str) -> Option<()> {
        let id = self.find(name)?;
        let log = LogId::group(id);
        let known = self.tagged.rules.get(&log)?;
        // A dismissed owner still signs rules, which carry its name for the group.
        if known.owner() == self.did || known.is_in_force(&**self.overlay.as_ref()?) {
            return None;
        }
        let names = [format!("{name}-old"), id.to_string()];
        let retired = names
            .into_iter()
            .find(|retired| is_name(retired) && self.find(retired).is_none())?;
        tracing::warn!(group = %id, name, retired, "a new group for a tag takes the name of a former one");
        self.groups.get_mut(&log)?.row.name = retired;
        self.store_group(log);
        self.has_unreported_rosters = true;
        Some(())
    }

    /// Replaces a group's rule by one of a higher rank.
    fn install_rule(&mut self, log: LogId, signed: SignedTagRule, now: Now) {
        let known = self.tagged.rules.entry(log);
        let known = known.or_insert_with(|| KnownRule::new(signed.clone()));
        let previous = std::mem::replace(&mut known.signed, signed);
        let rule = known.signed.subject();
        // A member learns of later rosters from its host, so it needs a rule only when it is admitted.
        let before = OrderedSet::from_iter(&previous.subject().members);
        let is_settled = |account: &Did| {
            !rule.is_ended && before.contains(account) && !rule.hosts.contains(account)
        };
        known.spread.restart(is_settled);
        let is_ended = rule.is_ended;
        if is_ended {
            known.ended_ms = self.logs.stamp_ms(now.wall_ms);
        }
        self.store_rule(log);
        self.tagged.review_soon();
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        if !is_ended {
            if group.roster.is_none() || group.is_out(&self.did) {
                for sync in group.syncs.values_mut() {
                    sync.due_ms = sync.due_ms.min(now.steady_ms);
                }
            }
        } else if group.row.owner == self.did || !group.has(&self.did) {
            self.delete_group(log);
        } else {
            // A member keeps its copy until it leaves.
            self.set_removed(log, true);
        }
    }

    /// Checks that this node may leave a group, and makes sure that its rule does not bring the node back. Returns whether
    /// the owner has thereby deleted the group.
    pub(super) fn leave_rule(&mut self, log: LogId, now: Now) -> Result<bool, GroupsError> {
        let team = self.overlay.clone();
        let Some((known, team)) = self.tagged.rules.get_mut(&log).zip(team) else {
            return Ok(false);
        };
        let rule = known.rule().clone();
        if known.owner() == self.did {
            let ended = TagRule {
                is_ended: true,
                ..rule
            };
            return self.sign_rule(log, ended, now).map(|()| true);
        }
        if known.is_in_force(&*team) && is_entitled(self.did, &rule, &*team) {
            return Err(GroupsError::ByTag { tag: rule.tag });
        }
        if rule.hosts.contains(&self.did) {
            known.declines_hosting = true;
            self.store_rule(log);
        }
        Ok(false)
    }

    fn store_rule(&mut self, log: LogId) {
        let row = self.tagged.rules.get(&log).map(to_vec);
        self.logs.put_row(key(TAG_RULE_ROWS, &log, &[]), row);
    }
}
