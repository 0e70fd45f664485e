//! Traces a transaction, from the node's in-memory traces and its stores.

use overlane_core::{Class, Coded, Did, StreamKey, TransactionDigest};
use overlane_peer::{Peer, STORIES_MAX, Step, Story, StoryOf};
use overlane_relay::inbox::OutcomeKind;
use overlane_runtime::internal::Internals;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::Answer;
use super::names::ClassName;
use super::report::verdict_word;
use super::state::Shared;
use crate::words::instant;

/// The most facts in a response. One sequence number can match many streams.
const FACTS_MAX: usize = 64;

/// Selects the transactions to trace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ExplainRequest {
    /// A transaction digest of 64 hexadecimal digits or, with `sequence`, the DID of its sender or
    /// destination.
    pub of: String,
    /// The sequence number.
    #[serde(default)]
    pub sequence: Option<u64>,
    /// The traffic class, with `sequence`. The node's own protocol messages match only if their
    /// class or digest is given.
    #[serde(default)]
    pub class: Option<ClassName>,
}

/// What the node knows about the selected transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TransactionReport {
    /// This node's DID.
    pub did: String,
    /// The trace of each matching transaction. Traces are kept in memory only.
    pub stories: Vec<StoryReport>,
    /// What the node's stores record about them.
    pub stores: Vec<FactReport>,
    /// What this node cannot tell, and where to ask instead.
    pub not_known: Vec<String>,
    /// Milliseconds since the node started.
    pub uptime_ms: u64,
    /// The number of traces in memory.
    pub remembered: usize,
    /// The number of traces evicted since the node started.
    pub forgotten: u64,
}

/// The trace of one transaction on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct StoryReport {
    /// Its digest.
    pub digest: String,
    /// Its stream.
    pub stream: String,
    /// The sequence number.
    pub sequence: u64,
    /// The events, in order.
    pub steps: Vec<StepReport>,
    /// The number of events omitted before the last one.
    pub left_out: u64,
}

/// One event of a trace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct StepReport {
    /// When it happened, in Unix milliseconds.
    pub at_ms: u64,
    /// The event type.
    pub step: String,
    /// A human-readable description.
    pub says: String,
    /// The other node involved.
    pub did: Option<String>,
    /// The error code, if the transaction was refused.
    pub code: Option<String>,
    /// When the hold expires, in Unix milliseconds.
    pub until_ms: Option<u64>,
}

/// What one store records about a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct FactReport {
    /// The store: `window`, `lease`, `custody`, `forks` or `mail`.
    pub store: String,
    /// The type of fact.
    pub fact: String,
    /// A human-readable description.
    pub says: String,
    /// The stream, if known.
    pub stream: Option<String>,
    /// The digest, if known.
    pub digest: Option<String>,
}

pub(super) async fn explain(daemon: Shared, asked: ExplainRequest) -> Answer<TransactionReport> {
    let ExplainRequest {
        of,
        sequence,
        class,
    } = asked;
    let of = match sequence {
        Some(sequence) => {
            StoryOf::Sequence(daemon.resolve(&of).await?, sequence, class.map(Class::from))
        }
        None => StoryOf::Digest(of.parse().map_err(|_| ApiError::BadDigest {
            text: of.chars().take(100).collect(),
        })?),
    };
    let uptime_ms = daemon.node.inspect().uptime_ms();
    let tell = move |peer: &Peer| report(peer, of, uptime_ms);
    Ok(daemon.node.seen(tell).await?)
}

fn report(peer: &Peer, of: StoryOf, uptime_ms: u64) -> TransactionReport {
    let stories = peer.stories(of);
    let mut stores = Vec::new();
    windows(peer, of, &mut stores);
    leases(peer, of, &stories, &mut stores);
    forks(peer, of, &stories, &mut stores);
    mail(peer, of, &stories, &mut stores);
    stores.truncate(FACTS_MAX);
    let mut not_known = Vec::new();
    if stories.is_empty() {
        not_known.push(format!(
            "its trace: traces are kept in memory since the node started {} s ago, for the latest \
             {STORIES_MAX} each of application, control and forwarded messages",
            uptime_ms / 1_000
        ));
    }
    let own = peer.did();
    let away = |it: &Story| it.stream.destination != own && !is_delivered(it);
    if stories.iter().any(|it| away(it)) {
        not_known.push(
            "whether the destination admitted it: run the same command there, or send with --receipt".to_owned(),
        );
    } else if stories.is_empty() && !stores.iter().any(|it| it.fact == "admitted") {
        not_known.push("whether another node admitted it: run the same command there".to_owned());
    }
    TransactionReport {
        did: own.to_string(),
        stories: stories.into_iter().map(story).collect(),
        stores,
        not_known,
        uptime_ms,
        remembered: peer.stories_remembered(),
        forgotten: peer.counters().stories_forgotten,
    }
}

fn is_delivered(story: &Story) -> bool {
    let mut steps = story.steps.iter();
    steps.any(|(_, step)| match step {
        Step::Delivered => true,
        Step::Ended { kind, .. } => *kind == OutcomeKind::Taken,
        _ => false,
    })
}

fn fact(
    (store, fact): (&str, &str),
    says: String,
    stream: Option<&StreamKey>,
    digest: Option<TransactionDigest>,
) -> FactReport {
    FactReport {
        store: store.to_owned(),
        fact: fact.to_owned(),
        says,
        stream: stream.map(ToString::to_string),
        digest: digest.map(|it| it.to_string()),
    }
}

/// Adds the facts from the replay windows.
fn windows(peer: &Peer, of: StoryOf, facts: &mut Vec<FactReport>) {
    for record in peer.engine().receivers() {
        let stream = Some(&record.stream);
        let window = &record.window;
        for entry in &record.custody {
            if of.is(&record.stream, entry.sequence, entry.digest) {
                let says = format!(
                    "stored here as unread mail until {}",
                    instant(entry.spent_ms)
                );
                facts.push(fact(("custody", "waits"), says, stream, Some(entry.digest)));
            }
        }
        let mut found = false;
        for (sequence, digest) in window.admitted() {
            if of.is(&record.stream, sequence, digest) {
                found = true;
                let says = "admitted here and recorded in the replay window";
                facts.push(fact(
                    ("window", "admitted"),
                    says.to_owned(),
                    stream,
                    Some(digest),
                ));
            }
        }
        // This node's own account would match every stream.
        let StoryOf::Sequence(did, sequence, class) = of else {
            continue;
        };
        if found
            || record.custody.iter().any(|it| it.sequence == sequence)
            || record.stream.origin != did
            || class.is_some_and(|class| class != record.stream.class)
        {
            continue;
        }
        let below = sequence < window.lowest();
        let (word, says) = if below && record.gaps.contains(sequence) {
            let says = "below the replay window, in a gap: nothing was admitted with this sequence \
                 number since the record was created. It can still arrive as mail; a live copy is \
                 refused as stale";
            ("below", says.to_owned())
        } else if below && record.is_done_with(sequence) {
            let says = "a message was admitted with this sequence number, and the replay window has \
                 moved past it; a copy is refused as stale";
            ("below", says.to_owned())
        } else if below {
            (
                "below",
                format!(
                    "below the replay window, which starts at {}: whether it was admitted is no \
                     longer known; a copy is refused as stale",
                    window.lowest()
                ),
            )
        } else if sequence > window.high() {
            (
                "above",
                format!(
                    "not admitted: the highest sequence number of its stream is {}",
                    window.high()
                ),
            )
        } else {
            (
                "free",
                "not admitted yet; it is inside the replay window and can still be admitted"
                    .to_owned(),
            )
        };
        facts.push(fact(("window", word), says, stream, None));
    }
}

/// Adds the facts from the sequence leases, for transactions signed here.
fn leases(peer: &Peer, of: StoryOf, stories: &[&Story], facts: &mut Vec<FactReport>) {
    for record in peer.engine().senders() {
        let of_stories = stories.iter().find(|it| it.stream == record.stream);
        let sequence = match (of, of_stories) {
            (_, Some(story)) => story.sequence,
            (StoryOf::Sequence(did, sequence, class), None)
                if record.stream.destination == did
                    && class.is_none_or(|class| class == record.stream.class) =>
            {
                sequence
            }
            _ => continue,
        };
        let next = peer.engine().next_sequence(&record.stream);
        let (word, says) = match next {
            Some(next) if sequence < next => (
                "used",
                format!(
                    "sequence {sequence} was reserved and then used or skipped; it is never signed again"
                ),
            ),
            _ if sequence < record.end => (
                "leased",
                format!(
                    "sequence {sequence} is reserved (up to {}) and has not been used since the \
                     node started",
                    record.end
                ),
            ),
            _ => (
                "never",
                format!("sequence {sequence} was never reserved, so this node did not sign it"),
            ),
        };
        facts.push(fact(("lease", word), says, Some(&record.stream), None));
    }
}

/// Adds evidence that two transactions were signed with the same sequence number.
fn forks(peer: &Peer, of: StoryOf, stories: &[&Story], facts: &mut Vec<FactReport>) {
    for fork in peer.engine().forks() {
        let asked = match of {
            StoryOf::Sequence(did, sequence, class) => {
                sequence == fork.sequence
                    && class.is_none_or(|class| class == fork.stream.class)
                    && (fork.stream.origin == did || fork.stream.destination == did)
            }
            StoryOf::Digest(_) => stories
                .iter()
                .any(|it| it.stream == fork.stream && it.sequence == fork.sequence),
        };
        if asked {
            let says = "the sender signed two transactions with this sequence number; the replay store keeps the evidence";
            facts.push(fact(
                ("forks", "evidence"),
                says.to_owned(),
                Some(&fork.stream),
                None,
            ));
        }
    }
}

/// Adds the facts about mail.
fn mail(peer: &Peer, of: StoryOf, stories: &[&Story], facts: &mut Vec<FactReport>) {
    let asked = |digest: TransactionDigest| {
        of == StoryOf::Digest(digest) || stories.iter().any(|it| it.digest == digest)
    };
    let mail = peer.mail();
    for held in mail.held.iter().filter(|it| asked(it.digest)) {
        for (by, until_ms) in &held.by {
            let says = format!(
                "held by {by} for {} until {}, with a signed hold proof",
                held.destination,
                instant(*until_ms)
            );
            facts.push(fact(("mail", "held"), says, None, Some(held.digest)));
        }
    }
    for ended in mail.ended.iter().filter(|it| asked(it.digest)) {
        let Some(end) = ended.end else { continue };
        let says = ended_in_words(end.by, end.kind);
        facts.push(fact(("mail", "ended"), says, None, Some(ended.digest)));
    }
    for waits in mail.waiting.iter().filter(|it| asked(it.digest)) {
        let says = "unread mail: it waits for a consumer".to_owned();
        facts.push(fact(("mail", "waits"), says, None, Some(waits.digest)));
    }
}

fn ended_in_words(by: Did, kind: OutcomeKind) -> String {
    format!("its holder {by} reported the outcome: {}", kind.word())
}

fn story(story: &Story) -> StoryReport {
    StoryReport {
        digest: story.digest.to_string(),
        stream: story.stream.to_string(),
        sequence: story.sequence,
        steps: story.steps.iter().map(step).collect(),
        left_out: story.left_out,
    }
}

fn step((at_ms, step): &(u64, Step)) -> StepReport {
    let told = |word: &str, says: String| StepReport {
        at_ms: *at_ms,
        step: word.to_owned(),
        says,
        did: None,
        code: None,
        until_ms: None,
    };
    let with = |did: &Did, report: StepReport| StepReport {
        did: Some(did.to_string()),
        ..report
    };
    let by_code = |code: &str, report: StepReport| StepReport {
        code: Some(code.to_owned()),
        ..report
    };
    match step {
        Step::Signed => told("signed", "signed by this node".to_owned()),
        Step::OfferedAgain => told(
            "offered_again",
            "resent with the same signed bytes".to_owned(),
        ),
        Step::Way { neighbour, class } => {
            let says = format!("routed to {neighbour} in class {}", class.name());
            with(neighbour, told("way", says))
        }
        Step::InLane { link, peer } => {
            let to = peer.map_or_else(String::new, |peer| format!(" to {peer}"));
            let report = told("in_lane", format!("queued on link {link}{to}"));
            match peer {
                Some(peer) => with(peer, report),
                None => report,
            }
        }
        Step::NotSent { code } => by_code(
            code,
            told("not_sent", format!("not queued on any link ({code})")),
        ),
        Step::Unreachable { reporter, why } => {
            let code = why.code();
            let says = format!("destination unreachable, reported by {reporter} ({code})");
            by_code(code, with(reporter, told("unreachable", says)))
        }
        Step::Delivered => told(
            "delivered",
            "the destination confirmed admission".to_owned(),
        ),
        Step::Held { by, until_ms } => {
            let says = format!(
                "held by {by} until {}, with a signed hold proof",
                instant(*until_ms)
            );
            StepReport {
                until_ms: Some(*until_ms),
                ..with(by, told("held", says))
            }
        }
        Step::NotHeld { code } => by_code(
            code,
            told("not_held", format!("not held by any node ({code})")),
        ),
        Step::Ended { by, kind } => with(by, told("ended", ended_in_words(*by, *kind))),
        Step::Came { from, hops } => {
            let unit = if *hops == 1 { "hop" } else { "hops" };
            let says = format!("received from {from} after {hops} {unit}, and verified");
            with(from, told("came", says))
        }
        Step::CameAsMail { holder } => with(
            holder,
            told("came_as_mail", format!("fetched from mail holder {holder}")),
        ),
        Step::Admitted { verdict } => {
            let word = verdict_word(*verdict);
            told(
                "admitted",
                format!("admitted as {word} and recorded on disk"),
            )
        }
        Step::InCustody => told("in_custody", "stored as unread mail".to_owned()),
        Step::Refused { code } => by_code(code, told("refused", format!("refused here ({code})"))),
        Step::HandedOver => told("handed_over", "added to the receive queue".to_owned()),
        Step::Taken => told("taken", "read by the application".to_owned()),
        other => told("other", format!("{other:?}")),
    }
}
