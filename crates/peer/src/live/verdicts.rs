//! What one destination has said about this node's namespaces, and what it has yet to be asked.
//!
//! An application's list of senders can exclude a sender from some namespaces. An acknowledgement says so about the frame
//! that it names. A probe asks the same without a message, for `reach` and to find out when a refusal has ended.

use std::sync::Arc;

use overlane_core::ordered::OrderedSet;

use super::STREAMS_MAX;
use super::recent::Recent;

/// A verdict that is more recent than this needs no probe.
const RECENT_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Verdicts {
    latest: Recent<Arc<str>, Verdict, STREAMS_MAX>,
    /// The namespaces that wait for a probe.
    questions: OrderedSet<Arc<str>>,
    /// The last namespace that was refused, unless it has been allowed since, and when.
    refusal: Option<(Arc<str>, u64)>,
}

#[derive(Debug, Clone, Copy)]
struct Verdict {
    is_refused: bool,
    at_ms: u64,
    /// No send causes a probe before this time.
    ask_ms: u64,
}

impl Verdicts {
    pub(super) fn ask(&mut self, namespace: Arc<str>) {
        if self.questions.len() < STREAMS_MAX {
            self.questions.insert(namespace);
        }
    }

    pub(super) fn has_questions(&self) -> bool {
        !self.questions.is_empty()
    }

    pub(super) fn pop_question(&mut self) -> Option<Arc<str>> {
        self.questions.pop_first()
    }

    /// Keeps only the questions, because the destination may have changed its rules.
    pub(super) fn forget(&mut self) {
        self.latest = Recent::default();
        self.refusal = None;
    }

    pub(super) fn note(&mut self, namespace: Arc<str>, is_refused: bool, now_ms: u64) {
        if is_refused {
            self.refusal = Some((Arc::clone(&namespace), now_ms));
        } else {
            self.refusal.take_if(|(refused, _)| *refused == namespace);
        }
        let verdict = Verdict {
            is_refused,
            at_ms: now_ms,
            ask_ms: now_ms + RECENT_MS,
        };
        self.latest.insert(namespace, verdict);
    }

    /// Whether a message must be refused. If so, the destination is asked again from time to time.
    pub(super) fn refuses(&mut self, namespace: &str, now_ms: u64) -> bool {
        let verdict = self.latest.get_mut(namespace);
        let Some(verdict) = verdict.filter(|verdict| verdict.is_refused) else {
            return false;
        };
        if now_ms >= verdict.ask_ms {
            verdict.ask_ms = now_ms + RECENT_MS;
            self.ask(namespace.into());
        }
        true
    }

    /// Whether the namespace is allowed, for a caller that has waited since `since_ms`. An earlier refusal may have ended.
    pub(super) fn allows(&self, namespace: &str, since_ms: u64) -> Option<bool> {
        let verdict = self.latest.get(namespace)?;
        let valid_ms = if verdict.is_refused { 0 } else { RECENT_MS };
        (verdict.at_ms + valid_ms >= since_ms).then_some(!verdict.is_refused)
    }

    /// A namespace that has been refused since this time.
    pub(super) fn refused_since(&self, since_ms: u64) -> Option<&str> {
        let (namespace, at_ms) = self.refusal.as_ref()?;
        (*at_ms >= since_ms).then_some(namespace)
    }
}
