//! Mail on the local API.

use std::collections::BTreeMap;
use std::time::Duration;

use overlane_core::Did;
use overlane_core::replay::CUSTODY_CAPACITY;
use overlane_runtime::inbox::{
    Arrived, HeldElsewhere, Holdings, InboxError, MailCounters, MailStatus, WaitingMail,
};
use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::state::Shared;
use super::types::{ArrivedReport, HoldReport, Refusal};

/// How long a probe waits for its test mail.
const PROBE_WITHIN: Duration = Duration::from_secs(20);

/// The state of this node's mail: messages that other nodes store for an offline destination.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct InboxReport {
    /// Whether the node has a mail store.
    pub has_store: bool,
    /// The error, if the mail store has failed.
    pub failed: Option<String>,
    /// Unread mail, in order of arrival.
    pub waiting: Vec<WaitingReport>,
    /// The number of mails in custody (admitted but unread), including those not fetched again
    /// since a restart.
    pub custody: usize,
    /// The limit of `custody`.
    pub custody_max: usize,
    /// The number of fetched mails that are waiting for room in custody.
    pub fetched: usize,
    /// If mail is waiting for room: when custody frees a slot through expiry, in Unix milliseconds.
    pub full_until_ms: Option<u64>,
    /// When the first mail that is waiting for room expires at its holder, in Unix milliseconds.
    pub waits_until_ms: Option<u64>,
    /// The nodes that hold this node's mail.
    pub holders: Vec<HolderReport>,
    /// The number of this node's messages that are waiting to be delivered or held.
    pub sending: usize,
    /// Mail from this node that is being held for its destination.
    pub held: Vec<HeldReport>,
    /// The outcomes of this node's held mail in the last day, latest first.
    pub ended: Vec<EndedReport>,
    /// The inboxes that this node holds for other accounts.
    pub inboxes: Vec<HeldInboxReport>,
    /// The number of mails that this server has set aside, by the DID of their removed sender.
    pub set_aside: BTreeMap<String, u64>,
}

/// An unread mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct WaitingReport {
    /// Its digest.
    pub digest: String,
    /// The sender's DID.
    pub origin: String,
    /// The sequence number.
    pub sequence: u64,
    /// Its encrypted size in bytes.
    pub bytes: usize,
    /// The holder that it was fetched from.
    pub holder: String,
    /// When the holder stored it, in Unix milliseconds.
    pub held_ms: u64,
}

/// A node that holds this node's mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct HolderReport {
    /// The node.
    pub did: String,
    /// Whether all of its mail for this node has been fetched.
    pub drained: bool,
}

/// A mail from this node that is being held for its destination.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct HeldReport {
    /// Its digest.
    pub digest: String,
    /// The destination's DID.
    pub destination: String,
    /// The holders.
    pub by: Vec<HoldReport>,
}

/// The outcome of a held mail that this node sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct EndedReport {
    /// Its digest.
    pub digest: String,
    /// The destination's DID.
    pub destination: String,
    /// `taken`, `expired` or `evicted`.
    pub outcome: String,
    /// The holder that reported the outcome.
    pub by: String,
    /// When it happened, by the holder's clock, in Unix milliseconds.
    pub at_ms: u64,
}

/// An inbox that this node holds for another account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct HeldInboxReport {
    /// The recipient's DID.
    pub owner: String,
    /// The number of mails in the inbox.
    pub mails: u64,
}

/// The result of probing the mail holders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ProbeReport {
    /// One result per holder.
    pub holders: Vec<ProbedReport>,
}

/// The result of probing one holder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ProbedReport {
    /// The holder.
    pub did: String,
    /// Milliseconds until the test mail was fetched back; null if it was not.
    pub taken_ms: Option<u64>,
}

pub(super) fn arrived(arrived: &Result<Arrived, InboxError>, own: Did) -> ArrivedReport {
    match arrived {
        Ok(Arrived::Delivered) => ArrivedReport::Delivered,
        Ok(Arrived::Held(receipts)) => {
            let by = receipts.iter().map(|receipt| HoldReport {
                did: receipt.signer().to_string(),
                until_ms: receipt.until_ms(),
                here: receipt.signer() == own,
            });
            ArrivedReport::Held { by: by.collect() }
        }
        Err(error) => ArrivedReport::Refused(Refusal::of(error)),
    }
}

pub(super) async fn show(daemon: Shared) -> Answer<InboxReport> {
    Ok(InboxReport::of(
        &daemon.node.mailbox().status().await?,
        daemon.node.did(),
    ))
}

pub(super) async fn fetch_mail(daemon: Shared) -> Answer<InboxReport> {
    daemon.node.mailbox().fetch().await?;
    let status = daemon.node.mailbox().status().await?;
    if let Some(cause) = status.failure {
        return Err(InboxError::StoreFailed { cause }.into());
    }
    Ok(InboxReport::of(&status, daemon.node.did()))
}

pub(super) async fn probe(daemon: Shared) -> Answer<ProbeReport> {
    let probed = daemon.node.mailbox().probe(PROBE_WITHIN).await?;
    let holders = probed.into_iter().map(|(did, taken)| ProbedReport {
        did: did.to_string(),
        taken_ms: taken.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX)),
    });
    Ok(ProbeReport {
        holders: holders.collect(),
    })
}

/// The mail store's failure, and the mail counters by name.
pub(super) fn numbers(status: &MailStatus) -> (Option<String>, BTreeMap<String, u64>) {
    let MailCounters {
        delivered,
        held,
        not_held,
        fetched,
        taken,
        lost,
        put_off,
        turned_away,
        unsaid,
        malformed,
    } = &status.counters;
    let Holdings {
        inboxes,
        set_aside,
        kept,
        let_go,
        refused,
        flushes,
        outcomes_lost,
        bad_frames,
    } = &status.holdings;
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let numbers = [
        ("waiting", count(status.waiting.len())),
        ("custody", count(status.custody)),
        ("fetched_waiting", count(status.fetched)),
        ("holders", count(status.holders.len())),
        ("sending", count(status.sending)),
        ("held_elsewhere", count(status.held.len())),
        ("inboxes_here", count(inboxes.len())),
        ("mails_here", inboxes.values().sum()),
        ("set_aside_here", set_aside.values().sum()),
        ("delivered", *delivered),
        ("held", *held),
        ("not_held", *not_held),
        ("fetched", *fetched),
        ("taken", *taken),
        ("lost", lost.values().sum()),
        ("put_off", put_off.values().sum()),
        ("turned_away", turned_away.values().sum()),
        (
            "copies_declined",
            turned_away.get("inbox/copies_full").copied().unwrap_or(0),
        ),
        ("unsaid", *unsaid),
        ("malformed", malformed.saturating_add(*bad_frames)),
        ("kept_here", *kept),
        ("let_go_here", *let_go),
        ("refused_here", *refused),
        ("flushes", *flushes),
        ("outcomes_lost", *outcomes_lost),
    ];
    let numbers = numbers.map(|(name, number)| (name.to_owned(), number));
    (status.failure.clone(), numbers.into())
}

impl InboxReport {
    fn of(mail: &MailStatus, own: Did) -> Self {
        let held = |mail| held(mail, own);
        let holder = |did| HolderReport {
            did: format!("{did}"),
            drained: mail.drained.contains(did),
        };
        let inboxes = mail.holdings.inboxes.iter().filter(|it| *it.1 > 0);
        let inboxes = inboxes.map(|(owner, &mails)| HeldInboxReport {
            owner: owner.to_string(),
            mails,
        });
        let set_aside = mail.holdings.set_aside.iter();
        Self {
            set_aside: set_aside
                .map(|(sender, &mails)| (sender.to_string(), mails))
                .collect(),
            has_store: mail.has_store,
            failed: mail.failure.clone(),
            waiting: mail.waiting.iter().map(waiting).collect(),
            custody: mail.custody,
            custody_max: CUSTODY_CAPACITY,
            fetched: mail.fetched,
            full_until_ms: mail.full_until_ms,
            waits_until_ms: mail.waits_until_ms,
            holders: mail.holders.iter().map(holder).collect(),
            sending: mail.sending,
            held: mail.held.iter().map(held).collect(),
            ended: ended(mail),
            inboxes: inboxes.collect(),
        }
    }
}

fn waiting(mail: &WaitingMail) -> WaitingReport {
    WaitingReport {
        digest: mail.digest.to_string(),
        origin: mail.origin.to_string(),
        sequence: mail.sequence,
        bytes: mail.bytes,
        holder: mail.holder.to_string(),
        held_ms: mail.held_ms,
    }
}

fn held(mail: &HeldElsewhere, own: Did) -> HeldReport {
    let by = mail.by.iter().map(|(did, &until_ms)| HoldReport {
        did: did.to_string(),
        until_ms,
        here: *did == own,
    });
    HeldReport {
        digest: mail.digest.to_string(),
        destination: mail.destination.to_string(),
        by: by.collect(),
    }
}

fn ended(mail: &MailStatus) -> Vec<EndedReport> {
    let ended = mail.ended.iter().filter_map(|mail| {
        let end = mail.end?;
        Some(EndedReport {
            digest: mail.digest.to_string(),
            destination: mail.destination.to_string(),
            outcome: end.kind.word().to_owned(),
            by: end.by.to_string(),
            at_ms: end.at_ms,
        })
    });
    let mut ended: Vec<EndedReport> = ended.collect();
    ended.sort_by_key(|it| std::cmp::Reverse(it.at_ms));
    ended
}
