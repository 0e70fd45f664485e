//! Why a running node is not linked to its peers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_peer::membership::{Denied, UPGRADE_REQUIRED};

use super::words::{code_in, dial_remedy, list};
use super::{Facts, Running, Severity, Step};
use crate::api::{
    Cause, ClockOffsetReport, DiagnosisReport, DuplicateReport, OtherProtocolReport, PeerReport,
    StatusReport,
};

/// Clock offsets that are listed; further ones are counted.
const OFFSETS_SHOWN_MAX: usize = 4;

/// One step for each configured peer without a link. They fail if the node has no link at all.
pub(super) fn unlinked(
    status: &StatusReport,
    diagnosis: &DiagnosisReport,
    overlane: &str,
) -> Vec<Step> {
    let refusal = refusal(status);
    let (severity, meaning) = match status.links.iter().any(|link| link.up) {
        true => (
            Severity::Warning,
            "this peer is not linked, but others are; the node keeps retrying",
        ),
        false => (
            Severity::Bad,
            "the node has no link, so it can neither send nor receive; it keeps retrying",
        ),
    };
    let step = |peer: &PeerReport| {
        // A metered leaf with its link waits without having dialled, and so does a node that a full peer has released.
        let is_spare = peer.state == "waiting" && peer.dials == 0 && peer.error.is_none();
        if is_spare && matches!(severity, Severity::Warning) {
            let found = format!(
                "{} is dialled only if the metered link fails, or the other routes if that peer is full",
                peer.url
            );
            return Step::good("peers", format!("check the link to {}", peer.url), found);
        }
        let found = match &peer.error {
            Some(cause) => format!(
                "{} is not linked; last attempt: {} ({})",
                peer.url, cause.message, cause.error
            ),
            None => format!("{} is not linked; still connecting", peer.url),
        };
        let next = peer
            .error
            .as_ref()
            .and_then(|cause| dial_remedy(cause, overlane));
        let mut next = next.unwrap_or_else(|| {
            "check that the peer runs and that no firewall drops traffic to it".to_owned()
        });
        let is_unreachable = |cause: &Cause| cause.error == "link/unreachable";
        if peer.error.as_ref().is_some_and(is_unreachable) && is_lan_address(&peer.url) {
            next += "; if a router has given it a new address, join again with a ticket that has its host name, \
                     from `overlane invite --url http://HOST.local:PORT` there";
        }
        Step::good("peers", format!("check the link to {}", peer.url), found)
            .but(severity, meaning, next)
            .in_brief(refusal.clone())
    };
    status
        .peers
        .iter()
        .filter(|peer| peer.state != "linked")
        // The check of protocols names those.
        .filter(|peer| !has_other_protocol(peer) || diagnosis.other_protocols.is_empty())
        // The check of the membership names a join that waits.
        .filter(|peer| severity != Severity::Bad || !awaits_issuer(peer))
        .map(step)
        .collect()
}

fn awaits_issuer(peer: &PeerReport) -> bool {
    let cause = peer.error.as_ref();
    cause.is_some_and(|cause| code_in(&cause.message) == Some(Denied::ISSUER_OFFLINE))
}

fn has_other_protocol(peer: &PeerReport) -> bool {
    let cause = peer.error.as_ref();
    cause.is_some_and(|cause| cause.error == UPGRADE_REQUIRED)
}

/// The nodes that cannot link to this one because they have another protocol, and which to upgrade.
pub(super) fn other_protocols(facts: &Facts, running: &Running) -> Option<Step> {
    let others = &running.diagnosis.other_protocols;
    if others.is_empty() {
        return None;
    }
    let described = others.iter().rev();
    let found = list(
        described.map(|other| other.describe(&facts.argument(&other.peer))),
        "; ",
    );
    let found = format!("{found} ({UPGRADE_REQUIRED})");
    let step = Step::good("protocol", "compare with the peers' protocols", &found);
    let meaning = "nodes with different protocols cannot link, so their messages wait";
    let next = "upgrade the named node and restart it; it keeps its membership and its messages"
        .to_owned();
    if running.links_up() == 0 && running.status.peers.iter().any(has_other_protocol) {
        let why = format!("this node has no link: {found}");
        return Some(step.but(Severity::Bad, meaning, next).in_brief(why));
    }
    // Anyone can sign an offer, so that of a stranger raises no alert.
    let is_known = |other: &OtherProtocolReport| {
        let is_member = |did| {
            facts
                .membership
                .as_ref()
                .is_some_and(|overlay| overlay.check(did).is_ok())
        };
        other.dialled || other.peer.parse().is_ok_and(is_member)
    };
    let severity = if others.iter().any(is_known) {
        Severity::Warning
    } else {
        Severity::Routine
    };
    Some(step.but(severity, meaning, next).in_brief(found))
}

/// Whether a URL begins with a private IPv4 address, which DHCP may change.
fn is_lan_address(url: &str) -> bool {
    let host = url
        .split_once("://")
        .and_then(|(_, rest)| rest.split([':', '/']).next());
    host.and_then(|host| host.parse().ok())
        .as_ref()
        .is_some_and(Ipv4Addr::is_private)
}

/// The refusal, if the limits of other nodes keep it out of the overlay.
pub(super) fn refusal(status: &StatusReport) -> Option<String> {
    let cause = status.role.refused_by(status)?;
    Some(format!("this node is refused, and keeps retrying: {cause}"))
}

/// The clocks that are too far off. The step fails unless a linked peer agrees with this clock.
pub(super) fn clock_offsets(status: &StatusReport, diagnosis: &DiagnosisReport) -> Option<Step> {
    let offsets = &diagnosis.clock_offsets;
    if offsets.is_empty() {
        return None;
    }
    let mut found: Vec<_> = offsets
        .iter()
        .take(OFFSETS_SHOWN_MAX)
        .map(describe)
        .collect();
    if offsets.len() > OFFSETS_SHOWN_MAX {
        found.push(format!("and {} more", offsets.len() - OFFSETS_SHOWN_MAX));
    }
    let step = Step::good("clocks", "compare with the peers' clocks", found.join("; "));
    let limit = format!(
        "nodes refuse clocks more than {} s apart",
        CLOCK_SKEW_MS / 1_000
    );
    let mut links = status.links.iter().filter(|link| link.up);
    let differing = BTreeSet::from_iter(offsets.iter().map(|offset| &offset.peer));
    let agreed = links.any(|link| !differing.contains(&link.peer));
    let next = "compare `date -u` on both machines, and enable NTP on the wrong one".to_owned();
    Some(match agreed {
        true => step.but(
            Severity::Warning,
            format!("{limit}; other peers agree with this one"),
            next,
        ),
        false => step.but(Severity::Bad, limit, next),
    })
}

fn describe(offset: &ClockOffsetReport) -> String {
    let seconds = (offset.ahead_ms.unsigned_abs() + 500) / 1_000;
    let side = if offset.ahead_ms > 0 {
        "ahead of"
    } else {
        "behind"
    };
    format!("{} is {seconds} s {side} this clock", offset.peer)
}

/// One step for each sign of an identity that runs twice.
pub(super) fn duplicates(
    status: &StatusReport,
    diagnosis: &DiagnosisReport,
    overlane: &str,
) -> Vec<Step> {
    let step = |DuplicateReport {
                    peer,
                    own,
                    takeovers,
                    ..
                }: &DuplicateReport| {
        let tried = "look for an identity that runs twice";
        if !own {
            let found = format!("{peer} replaced its own working link {takeovers} times");
            let meaning =
                "two processes appear to use that peer's key; each gets part of its messages";
            let next = "ask its operator to stop one of them".to_owned();
            return Step::good("identity", tried, found).but(Severity::Warning, meaning, next);
        }
        // A full ring neighbour also closes links that it does not need.
        let configured = status.peers.iter().any(|it| it.did.as_ref() == Some(peer));
        let severity = if configured {
            Severity::Bad
        } else {
            Severity::Warning
        };
        let found = format!("{peer} accepted and then closed {takeovers} links in a row");
        let meaning = "another process appears to use this node's key, as after copying a home; redialling backs off";
        let next = format!(
            "stop the copy and give it a new home with `overlane --home DIR init`; if there is none, see whether the peer is full, with `{overlane} config explain links.max`"
        );
        Step::good("identity", tried, found).but(severity, meaning, next)
    };
    diagnosis.duplicates.iter().map(step).collect()
}
