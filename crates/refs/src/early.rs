//! The outputs that need not wait for a commit, and the commits that can wait for more changes.
//!
//! Invariant: an early output goes only to this node's application, and a crash cannot contradict it.
//!
//! - A new object or promise is a handle, which ends with the process anyway.
//! - An answer is durable at its sender, which repeats it until this node has committed and acknowledged it.
//! - A pipelined call is durable in its promise's queue. After a crash it comes again, with the same id and a flag.

use overlane_relay::refs::table::{LinkId, Local, LocalObject};

use super::{AskId, AskOptions, Deferred, Effect, References, Reply};

/// How long a commit waits for the next step of a pipeline, in milliseconds.
const LINGER_MS: u64 = 5;

/// The next commit need not start before this time, unless more outputs come to wait for it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Postponed {
    pub(super) until_ms: u64,
    held: usize,
}

impl References {
    pub(super) fn is_postponed(&self) -> bool {
        self.postponed
            .is_some_and(|postponed| self.held.len() <= postponed.held)
    }

    /// Lets the changes since `held` outputs were waiting share a commit with the next step of a pipeline.
    pub(super) fn linger(&mut self, held: usize, now_ms: u64) {
        self.postpone(held, now_ms.saturating_add(LINGER_MS));
    }

    /// Lets changes that no output waits for share the commit of the next call or acknowledgement.
    pub(super) fn commit_lazily(&mut self, now_ms: u64) {
        if self.held.is_empty() {
            self.postpone(0, now_ms.saturating_add(self.limits.ack_delay_ms));
        }
    }

    fn postpone(&mut self, held: usize, until_ms: u64) {
        let earlier = self.postponed.unwrap_or(Postponed { until_ms, held: 0 });
        if held <= earlier.held && self.is_dirty() {
            self.postponed = Some(Postponed {
                until_ms: until_ms.min(earlier.until_ms),
                held: self.held.len(),
            });
        }
    }

    /// Replies with a new object or promise.
    pub(super) fn reply(&mut self, ask: AskId, reply: Reply, options: AskOptions) {
        let answer = Effect::Answer(ask, Ok(reply));
        if options.is_early {
            self.out.push_back(answer)
        } else {
            self.hold(answer)
        }
    }

    /// Ends the handling of a message, before which `held` outputs were waiting. If it brought only answers, and they
    /// overtake no other event, the application gets them at once.
    pub(super) fn finish_message(&mut self, held: usize, now_ms: u64) {
        let new = self.held.split_off(held);
        let is_answer = |output: &Deferred| matches!(output, Deferred::Emit(Effect::Became { .. }));
        let is_unrelated = |effect: &Effect| matches!(effect, Effect::Taken | Effect::Answer(..));
        if new.is_empty() || !new.iter().all(is_answer) || !self.held_effects().all(is_unrelated) {
            self.held.extend(new);
            return self.hold(Effect::Taken);
        }
        self.release_outputs(new);
        if self.held.is_empty() && self.writing.is_none() {
            self.out.push_back(Effect::Taken);
            self.commit_lazily(now_ms);
        } else {
            self.hold(Effect::Taken);
        }
    }

    /// Whether a pipelined call from `link` is durable, and would overtake neither a call nor its service.
    pub(super) fn may_start_early(&self, link: LinkId, target: LocalObject) -> bool {
        let durable_commits = self
            .writing
            .as_ref()
            .map_or(self.next_commit, |(id, _)| id.0);
        let comes_first = |effect: &Effect| match effect {
            Effect::Call(call) => call.target == target,
            Effect::Answer(_, Ok(Reply::Handle(handle))) => handle.local == Local::Object(target),
            _ => false,
        };
        self.remotes
            .get(link)
            .is_some_and(|remote| remote.commits_needed <= durable_commits)
            && !self.held_effects().any(comes_first)
    }

    pub(super) fn held_effects(&self) -> impl Iterator<Item = &Effect> {
        let writing = self.writing.iter().flat_map(|(_, held)| held);
        writing.chain(&self.held).filter_map(|output| match output {
            Deferred::Emit(effect) => Some(effect),
            _ => None,
        })
    }
}
