//! Decides when a node is ready: a source's roster and names have arrived on the present link, or no source is answering.
//!
//! A source is a configured peer or a spare server. The wait begins anew when its link ends, and after a suspend.
//!
//! Invariant: a source that gives no answer delays callers by at most [`ANSWER_MS`], once for each outage. All sources
//! together delay a caller by at most [`READY_MS`].

use overlane_core::Did;
use overlane_peer::Now;
use overlane_peer::driver::{GossipProgress, QUICK_PAUSE_MS};

use super::ping::Ping;
use super::{ANSWER_MS, Dials, READY_MS, SUSPEND_MS, Turn};

/// After a suspend, a link that is silent for this long is dialled again. Its transport would take far longer to notice.
const RESUME_CHECK_MS: u64 = 1_000;

/// How long the other members of a restarted server take to redial it, and to link.
const OTHERS_RETURN_MS: u64 = 3 * QUICK_PAUSE_MS;

const _: () = assert!(RESUME_CHECK_MS < ANSWER_MS && ANSWER_MS < READY_MS);

/// The progress of a dial to a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dial {
    /// The source is new, or the user has asked for it again. A dial follows at once.
    Added,
    /// A dial has begun.
    Began,
    /// This node has signed an answer, or turns out to be linked already.
    Answered(Did),
    /// The dial has failed, and another follows after a backoff.
    Failed,
    /// The source is no longer dialled.
    Removed,
}

/// How current a node's view of its overlay is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Readiness {
    /// Whether waiting would bring nothing newer.
    pub is_ready: bool,
    /// Whether the node has sources and reaches none, so that it can only use what it has saved.
    pub is_offline: bool,
    /// When the node last lost its sources or was suspended, in Unix milliseconds; zero if never since its start.
    pub stale_ms: u64,
    /// What callers without a route can hope for.
    pub dials: Dials,
    /// How the first read of the inbox has ended; `None` while it is worth waiting for.
    pub inbox: Option<super::Freshness>,
}

/// One entry for each source, whose number the driver limits.
#[derive(Debug, Default)]
pub(super) struct Sources {
    all: Vec<Source>,
    pub(super) readiness: Readiness,
    /// Whether a caller is waiting.
    pub(super) is_wanted: bool,
    /// Whether the node has accepted an invitation, and has had no link to a source since.
    pub(super) is_joining: bool,
    /// The time of the last turn.
    last: Option<Now>,
    failed_redials: u32,
    /// Until when other nodes may be redialling a server that has just returned, which may be this node.
    returns_until_ms: u64,
    /// When the node last went from no linked source to one.
    pub(super) linked_ms: u64,
    /// Whether a source was worth waiting for in the last turn.
    was_awaited: bool,
    /// The end of the latest wait, for readiness and then for the inbox. Later dials and links do not move it.
    deadline_ms: Option<u64>,
}

/// Its times are monotonic.
#[derive(Debug, Default)]
struct Source {
    name: String,
    peer: Option<Did>,
    link: Link,
    attempt: Attempt,
    /// When the present wait began.
    since_ms: u64,
    /// When it was added, or its link ended.
    lost_ms: u64,
    /// Whether a dial has failed since then.
    has_failed: bool,
    /// Whether callers wait for its dial.
    is_dialling: bool,
    needs_redial: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Attempt {
    #[default]
    None,
    Unanswered,
    Answered,
}

#[derive(Debug, Default)]
enum Link {
    #[default]
    Down,
    /// The ping proves that nothing more follows.
    CatchingUp(Option<Ping>),
    Current,
    /// The other end may have closed the link while this node was suspended. The first caller has it checked.
    Suspended,
    Checking {
        ping: Ping,
        is_redialled: bool,
    },
}

impl Sources {
    pub(super) fn handle_dial(&mut self, name: &str, dial: Dial, now: Now) {
        let now_ms = now.steady_ms;
        if dial == Dial::Removed {
            return self.all.retain(|source| source.name != name);
        }
        if matches!(dial, Dial::Added | Dial::Answered(_))
            && self.all.iter().all(|source| source.name != name)
        {
            self.all.push(Source {
                name: name.to_owned(),
                since_ms: now_ms,
                lost_ms: now_ms,
                ..Source::default()
            });
        }
        let Some(source) = self.all.iter_mut().find(|source| source.name == name) else {
            return;
        };
        match dial {
            Dial::Added if matches!(source.link, Link::Down) => source.restart(now_ms),
            // The clock of an expected dial is running already.
            Dial::Began
                if source.attempt == Attempt::None || now_ms >= source.since_ms + READY_MS =>
            {
                source.attempt = Attempt::Unanswered;
                source.since_ms = now_ms;
            }
            Dial::Answered(peer) => {
                source.peer = Some(peer);
                source.attempt = Attempt::Answered;
            }
            Dial::Failed => {
                self.failed_redials = self.failed_redials.wrapping_add(source.has_failed.into());
                source.has_failed = true;
                source.attempt = Attempt::None;
            }
            Dial::Added | Dial::Began | Dial::Removed => {}
        }
    }

    /// A new link to a source proves nothing yet, unless it replaces one that was current.
    pub(super) fn link_up(&mut self, remote: Did) {
        for source in &mut self.all {
            if source.peer == Some(remote) && !matches!(source.link, Link::Current) {
                source.link = Link::Down;
                source.attempt = Attempt::Answered;
            }
        }
    }

    /// `was_waiting` says whether callers still had to wait after the last turn, if only for the inbox.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>, was_waiting: bool) {
        let now = turn.now;
        let last = self.last.replace(now);
        if last.is_none() && self.all.is_empty() {
            self.returns_until_ms = now.steady_ms + OTHERS_RETURN_MS;
        }
        let was_linked = self.linked().is_some();
        let has_resumed = last.is_some_and(|last| now.follows_suspend(last, Some(SUSPEND_MS)));
        let has_links = turn.peer.links().next().is_some();
        let mut is_awaited = false;
        let mut may_redial = false;
        for source in &mut self.all {
            if source.follow_link(turn, has_resumed) {
                self.returns_until_ms = now.steady_ms + OTHERS_RETURN_MS;
            }
            is_awaited |= source.catches_up(turn, self.is_wanted);
            source.is_dialling = source.awaits_dial(turn);
            is_awaited |= source.is_dialling;
            // A node with other links does not depend on a source that has long been gone.
            may_redial |= !source.is_linked()
                && (!has_links || turn.is_before(source.lost_ms + Dials::WAIT_MAX_MS));
        }
        may_redial |= turn.is_before(self.returns_until_ms);
        let is_linked = self.linked().is_some();
        if is_linked && !was_linked {
            self.linked_ms = now.steady_ms;
        }
        let is_invited = turn
            .peer
            .membership()
            .is_some_and(|membership| !membership.is_admitted());
        self.is_joining = (self.is_joining || is_invited) && !is_linked;
        let is_stale = has_resumed || (was_linked && !is_linked);
        let is_answered = self.answered().next().is_some();
        let mut links = self.all.iter().map(|source| &source.link);
        is_awaited &= !links.clone().any(|link| matches!(link, Link::Current));
        let is_new = (is_awaited && !self.was_awaited) || is_linked != was_linked;
        // A wait that a suspend has interrupted has used up its time, and what it has learned is stale.
        let has_begun = (is_new && !was_waiting) || has_resumed;
        self.was_awaited = is_awaited;
        if links.any(|link| matches!(link, Link::Suspended)) {
            // The wait begins with its first caller.
            self.deadline_ms = None;
        } else if has_begun || (is_awaited && self.deadline_ms.is_none()) {
            self.deadline_ms = Some(now.steady_ms + READY_MS);
        }
        self.readiness = Readiness {
            is_ready: !is_awaited || !self.has_time(turn),
            is_offline: !is_linked && !self.all.is_empty(),
            stale_ms: if is_stale {
                now.wall_ms
            } else {
                self.readiness.stale_ms
            },
            inbox: None,
            dials: Dials {
                is_opening: !is_linked && self.all.iter().any(|source| source.is_dialling),
                is_answered,
                redial: may_redial.then_some(self.failed_redials),
            },
        };
        self.is_wanted &= !self.readiness.is_ready;
    }

    /// Whether the present wait may go on.
    pub(super) fn has_time(&self, turn: &mut Turn<'_>) -> bool {
        self.deadline_ms
            .is_none_or(|deadline_ms| turn.is_before(deadline_ms))
    }

    /// The node of a linked source.
    pub(super) fn linked(&self) -> Option<Did> {
        self.all.iter().find(|source| source.is_linked())?.peer
    }

    /// When the earliest dial began that has led to a present link.
    pub(super) fn first_dialled_ms(&self) -> Option<u64> {
        let linked = self.all.iter().filter(|source| source.is_linked());
        linked.map(|source| source.since_ms).min()
    }

    /// When the latest dial began that has succeeded, or still may.
    pub(super) fn dialled_ms(&self) -> Option<u64> {
        let promising = self
            .all
            .iter()
            .filter(|source| source.is_linked() || source.is_dialling);
        promising.map(|source| source.since_ms).max()
    }

    /// The sources that have answered a dial that is still running, unless one is linked.
    pub(super) fn answered(&self) -> impl Iterator<Item = &str> {
        let is_alone = self.linked().is_none();
        let answered = self
            .all
            .iter()
            .filter(move |source| is_alone && source.attempt == Attempt::Answered);
        answered.map(|source| source.name.as_str())
    }

    /// Until when a dial is under way at most, unless a source is linked. Callers may have stopped waiting for it.
    pub(super) fn dial_ends_ms(&self) -> Option<u64> {
        let ends = self.all.iter().filter_map(|source| match source.attempt {
            Attempt::Answered => Some(u64::MAX),
            // During an outage, some retry is nearly always running.
            Attempt::Unanswered if !source.has_failed => Some(source.since_ms + READY_MS),
            Attempt::Unanswered | Attempt::None => None,
        });
        ends.max().filter(|_| self.linked().is_none())
    }

    pub(super) fn is_dialling(&self, name: &str) -> bool {
        self.all
            .iter()
            .any(|source| source.name == name && source.is_dialling)
    }

    pub(super) fn poll_redial(&mut self) -> Option<String> {
        let source = self.all.iter_mut().find(|source| source.needs_redial)?;
        source.needs_redial = false;
        Some(source.name.clone())
    }
}

impl Source {
    fn restart(&mut self, now_ms: u64) {
        self.attempt = Attempt::Unanswered;
        self.since_ms = now_ms;
        self.lost_ms = now_ms;
        self.has_failed = false;
    }

    fn is_linked(&self) -> bool {
        !matches!(
            self.link,
            Link::Down
                | Link::Checking {
                    is_redialled: true,
                    ..
                }
        )
    }

    /// Follows the opening and the end of its link. Returns whether the source has returned after a failed dial.
    fn follow_link(&mut self, turn: &Turn<'_>, has_resumed: bool) -> bool {
        let now_ms = turn.now.steady_ms;
        let is_up = self
            .peer
            .is_some_and(|peer| turn.peer.has_usable_link(peer));
        match self.link {
            Link::Down if is_up => {
                // The source may have dialled this node, long after this node's own last try.
                if now_ms >= self.since_ms + READY_MS {
                    self.since_ms = now_ms;
                }
                self.link = Link::CatchingUp(None);
                return std::mem::take(&mut self.has_failed);
            }
            Link::Down => {}
            // The dial that replaces the link is under way.
            Link::Checking {
                is_redialled: true, ..
            } if !is_up => self.link = Link::Down,
            _ if !is_up => {
                self.link = Link::Down;
                self.restart(now_ms);
            }
            _ if has_resumed => self.link = Link::Suspended,
            _ => {}
        }
        false
    }

    /// Whether its roster and names are worth waiting for on the link that is open.
    fn catches_up(&mut self, turn: &mut Turn<'_>, is_wanted: bool) -> bool {
        let Some(peer) = self.peer else {
            return false;
        };
        if matches!(self.link, Link::Suspended) && is_wanted {
            self.restart(turn.now.steady_ms);
            self.link = Link::Checking {
                ping: turn.ping(peer),
                is_redialled: false,
            };
        }
        // Any frame after the ping's failure shows that the link has only been slow.
        if let Link::Checking { ping, .. } = &self.link
            && (ping.is_answered() || turn.heard_ms > ping.sent_ms + READY_MS)
        {
            self.link = Link::CatchingUp(None);
        }
        match &mut self.link {
            Link::Down | Link::Current => false,
            Link::Suspended => true,
            Link::Checking { ping, is_redialled } => {
                if !*is_redialled && !turn.is_before(ping.sent_ms + RESUME_CHECK_MS) {
                    *is_redialled = true;
                    self.needs_redial = true;
                }
                !*is_redialled
            }
            Link::CatchingUp(proof) => {
                let is_due = match turn.peer.gossip_from(peer, turn.now) {
                    GossipProgress::Complete => false,
                    GossipProgress::Due { since_ms } => turn.is_before(since_ms + ANSWER_MS),
                    GossipProgress::Unproved if proof.is_none() && !is_wanted => true,
                    GossipProgress::Unproved => {
                        let ping = proof.get_or_insert_with(|| turn.ping(peer));
                        !ping.is_answered() && turn.is_before(ping.sent_ms + ANSWER_MS)
                    }
                };
                let is_awaited = is_due && turn.is_before(self.since_ms + READY_MS);
                if !is_awaited {
                    self.link = Link::Current;
                }
                is_awaited
            }
        }
    }

    fn awaits_dial(&self, turn: &mut Turn<'_>) -> bool {
        match self.attempt {
            _ if self.is_linked() => false,
            Attempt::None => false,
            // A retry counts only once it is answered, or an outage would delay callers again and again.
            Attempt::Unanswered => !self.has_failed && turn.is_before(self.since_ms + ANSWER_MS),
            Attempt::Answered => turn.is_before(self.since_ms + READY_MS),
        }
    }
}

impl Readiness {
    /// What the state after the turn at `turn` means `now`. After a suspend, a caller may run before the next turn.
    #[must_use]
    pub fn aged(mut self, turn: Now, now: Now) -> Self {
        self.is_ready &= !now.follows_suspend(turn, Some(SUSPEND_MS));
        self
    }
}
