//! Checks based on a running daemon's status.

use overlane_core::identity::{CLOCK_SKEW_MS, CLOCK_SLACK_MS};
use overlane_link::tried::Nat;

use super::words::{renew_delegation, span, to_do, udp_port_to_open};
use super::{DAY_MS, Facts, Running, Severity, Step, peers};
use crate::api::{DiagnosisReport, IceServerReport, StatusReport, counted, instant};

/// The refusal code for a slot that has its maximum number of streams.
const SHARE_FULL: &str = "replay/stream_share_full";

/// A delegation that expires within this time gets a warning.
const ENDS_SOON_MS: u64 = 3 * DAY_MS;

/// With this many unread messages, senders will soon be held back.
const HELD_MANY: usize = 200;

/// Stores, links, peers, queues and what was refused.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let (status, diagnosis) = (&running.status, &running.diagnosis);
    let overlane = facts.overlane.as_str();
    let mut steps = vec![delegation(status, facts.now_ms, overlane)];
    steps.extend(stores(status, overlane));
    steps.extend(port(status, overlane));
    steps.push(links(status, facts));
    steps.extend(peers::clock_offsets(status, diagnosis).or_else(|| clocks(status)));
    steps.extend(ways(status, overlane));
    steps.extend(ice_servers(status, overlane));
    steps.extend(nat(status, overlane));
    steps.extend(peers::duplicates(status, diagnosis, overlane));
    steps.extend(peers::other_protocols(facts, running));
    steps.extend(peers::unlinked(status, diagnosis, overlane));
    steps.push(queues(status, overlane));
    steps.push(refusals(status, diagnosis, overlane));
    steps.extend(log(diagnosis, overlane));
    steps
}

/// The port on which the node accepts links. Without it the node stays healthy: it dials, and accepts WebSockets.
fn port(status: &StatusReport, overlane: &str) -> Option<Step> {
    let tried = "find the UDP port for incoming links";
    let Some(cause) = &status.udp_port_failed else {
        return Some(Step::good(
            "ports",
            tried,
            udp_port_to_open(status.udp_port?),
        ));
    };
    let meaning = "other nodes can link to this one only over WebSockets";
    let next = format!("{overlane} config explain links.ports");
    let step = Step::good("ports", tried, cause).but(Severity::Bad, meaning, next);
    Some(step.in_brief(format!("no WebRTC links are accepted: {cause}")))
}

fn log(diagnosis: &DiagnosisReport, overlane: &str) -> Option<Step> {
    let problem = diagnosis.log_problem.as_ref()?;
    let next = format!(
        "resume the terminal or program that reads the node's standard error, or free its disk; \
         `{overlane} log --lines` shows the latest lines"
    );
    let severity = if problem.contains("blocked") {
        Severity::Warning
    } else {
        Severity::Past
    };
    let step = Step::good("log", "check that the log is written", problem);
    let step = step.but(severity, "the node works, but its log is incomplete", next);
    Some(step.in_brief(problem.clone()))
}

/// Checks when the node's delegation expires.
fn delegation(status: &StatusReport, now_ms: u64, overlane: &str) -> Step {
    let ends_ms = status.delegation_ends_ms;
    let until = format!("valid until {}", instant(ends_ms));
    let tried = "check when the signing key expires";
    if status.renews_itself {
        let step = Step::good(
            "delegation",
            tried,
            format!("{until}; renewed automatically"),
        );
        return match ends_ms < now_ms {
            true => {
                let next = format!("{} key rotate", overlane);
                step.but(
                    Severity::Unhealthy,
                    "it has expired, so peers reject this node's messages",
                    next,
                )
            }
            false => step,
        };
    }
    let next = renew_delegation(overlane);
    ending(
        Step::good("delegation", tried, until),
        ends_ms,
        now_ms,
        next,
    )
}

/// Turns a good step into a warning or a failure as `ends_ms` approaches or passes.
pub fn ending(step: Step, ends_ms: u64, now_ms: u64, next: String) -> Step {
    match ends_ms.checked_sub(now_ms) {
        None => step.but(
            Severity::Unhealthy,
            "it has expired, so the node cannot send",
            next,
        ),
        Some(left_ms) if left_ms < ENDS_SOON_MS => {
            let meaning = format!("it expires in {}; the node then cannot send", span(left_ms));
            step.but(Severity::Warning, meaning, next)
        }
        Some(_) => step,
    }
}

/// The clock, compared with those of peers that answered this node's offers.
pub(super) fn clocks(status: &StatusReport) -> Option<Step> {
    let skews: Vec<i64> = status
        .links
        .iter()
        .filter_map(|it| it.clock_ahead_ms)
        .collect();
    let (first, last) = (skews.iter().min()?, skews.iter().max()?);
    let (peers, tried) = (skews.len(), "compare with the peers' clocks");
    let largest_ms = first.unsigned_abs().max(last.unsigned_abs());
    let found = format!(
        "this clock is within {largest_ms} ms of {}",
        counted(peers, "peer")
    );
    Some(against(Step::good("clocks", tried, found), &skews))
}

/// This clock is wrong if more than half of the peers are beyond the allowed skew in one direction.
fn against(step: Step, skews: &[i64]) -> Step {
    // The slack covers the transit time in each reading.
    let most = i64::try_from(CLOCK_SKEW_MS + CLOCK_SLACK_MS).unwrap_or(i64::MAX);
    let off = |far: &dyn Fn(i64) -> bool| skews.iter().filter(|it| far(**it)).count();
    let (behind, ahead) = (off(&|it| it > most), off(&|it| it < -most));
    let half = skews.len() / 2;
    let next = "synchronise this machine's clock with NTP".to_owned();
    if behind > half || ahead > half {
        let word = if behind > half { "behind" } else { "ahead" };
        let meaning = format!(
            "this machine's clock is {word}, so this node and its peers reject each other's messages"
        );
        return step.but(Severity::Bad, meaning, next);
    }
    if behind + ahead > 0 {
        let meaning = "a peer's clock is wrong; this one agrees with the other peers";
        return step.but(Severity::Warning, meaning, None);
    }
    step
}

fn stores(status: &StatusReport, overlane: &str) -> Vec<Step> {
    let store = &status.store;
    let found = format!(
        "the replay store is {} ({} in {})",
        store.state, store.kind, store.path
    );
    let mut steps = vec![Step::good("store", "check the replay store", found)];
    if store.state != "durable" {
        let cause = store.error.as_ref();
        let next = cause.and_then(|cause| to_do(&cause.error, overlane));
        let cause = cause.map_or(String::new(), |cause| format!(": {}", cause.message));
        let meaning = format!("the node cannot send or receive{cause}");
        let why = format!("the replay store is {}{cause}", store.state);
        steps = vec![
            steps
                .remove(0)
                .but(Severity::Unhealthy, meaning, next)
                .in_brief(why),
        ];
    }
    let bad = status
        .replay
        .get("unrestorable_record")
        .copied()
        .unwrap_or_default();
    if bad > 0 {
        let step = Step::good(
            "records",
            "count damaged replay records",
            counted(bad, "damaged replay record"),
        );
        let meaning = "each blocks one stream of messages; the others are unaffected";
        let next = format!("run `{overlane} stop`, then `{overlane} replay verify`");
        let why = format!(
            "damaged replay records block their streams ({bad}); stop the node and run `{overlane} replay verify`"
        );
        steps.push(step.but(Severity::Unhealthy, meaning, next).in_brief(why));
    }
    if let Some(cause) = &status.references_failed {
        let step = Step::good("references", "check the reference store", cause.clone());
        let meaning = "files cannot be shared or fetched";
        let next = to_do("refs/store_failed", overlane);
        let why = format!("the reference store failed: {cause}");
        steps.push(step.but(Severity::Unhealthy, meaning, next).in_brief(why));
    }
    if let Some(cause) = &status.groups_failed {
        let step = Step::good("groups", "check the group store", cause.clone());
        let meaning = "groups cannot be read, posted to or hosted";
        let next = to_do("group/store_failed", overlane);
        let why = cause.clone();
        steps.push(step.but(Severity::Unhealthy, meaning, next).in_brief(why));
    }
    if let Some(cause) = &status.mail_failed {
        let step = Step::good("mail", "check the mail store", cause.clone());
        let meaning = "the node cannot store or collect mail";
        let next = to_do("inbox/store_failed", overlane);
        let why = format!("the mail store failed: {cause}");
        steps.push(step.but(Severity::Unhealthy, meaning, next).in_brief(why));
    }
    steps
}

fn links(status: &StatusReport, facts: &Facts) -> Step {
    let overlane = &facts.overlane;
    let up = status.links.iter().filter(|link| link.up);
    let (links, quiet) = (up.clone().count(), up.filter(|link| link.disturbed).count());
    let found = match quiet {
        0 => format!("{} up", counted(links, "link")),
        _ => format!("{} up, {quiet} unresponsive", counted(links, "link")),
    };
    let step = Step::good("links", "count the links", found);
    let mut members = facts.overlay.iter().flat_map(super::fleet::others);
    if links == 0 && status.peers.is_empty() && members.next().is_some() {
        // Its members dial it, so there is nothing to do here.
        return step.but(
            Severity::Routine,
            "no member is online; messages to them wait in the outbox",
            None,
        );
    }
    if links == 0 {
        let meaning = "the node cannot send or receive; sent messages wait in the outbox";
        let next = match status.peers.as_slice() {
            [] if status.open => format!("`{overlane} peer add URL`, or `{overlane} join TICKET`"),
            [] if facts.overlay.as_ref().is_some_and(|it| it.role == "closed") => format!(
                "`{overlane} join TICKET` to enter a team, or `{overlane} stop` and `{overlane} start --team` to found one"
            ),
            [] => format!(
                "`{overlane} invite NAME` for a newcomer, or `{overlane} join TICKET` to enter another team"
            ),
            _ => format!("{overlane} peer list"),
        };
        // A configured peer without a link has its own step.
        return step.but(Severity::Routine, meaning, next);
    }
    if quiet > 0 {
        let meaning = "a peer has been silent for several seconds and may be offline";
        return step.but(Severity::Routine, meaning, None);
    }
    step
}

/// The addresses that were tried for the latest connection.
fn ways(status: &StatusReport, overlane: &str) -> Option<Step> {
    let last = status.attempts.last()?;
    let tried = "list the addresses tried for the latest link";
    let ways = last.ways.iter().map(|way| {
        let answered = if way.answered { "answered" } else { "silent" };
        format!("{} {} {answered}", way.kind, way.address)
    });
    let ways = ways.collect::<Vec<_>>().join(", ");
    let path = last
        .path
        .as_ref()
        .map_or(String::new(), |it| format!(", {it}"));
    let (ago, end) = (span(last.ago_ms), &last.end);
    let step = Step::good(
        "ways",
        tried,
        format!("latest link attempt, {ago} ago: {end}{path}: {ways}"),
    );
    // The probes of a node that routes through a gateway are expected to fail, and cost no message.
    let detached = status.role.detached.as_ref();
    if last.connected || detached.is_some_and(|detached| detached.gateway.is_some()) {
        return Some(step);
    }
    let answered = last.ways.iter().any(|it| it.answered);
    let meaning = match answered {
        true => {
            "UDP gets through, but the DTLS handshake fails: the peer stopped, or a middlebox alters packets"
        }
        false => "no UDP gets through, because of a firewall or NATs at both ends",
    };
    let next = format!("{} config explain ice.servers", overlane);
    Some(step.but(Severity::Routine, meaning, next))
}

/// The NAT type that the STUN servers observe.
fn nat(status: &StatusReport, overlane: &str) -> Option<Step> {
    let nat = status.nat.as_ref()?;
    let step = Step::good(
        "nat",
        "compare the addresses that the STUN servers report",
        nat.clone(),
    );
    let strict = *nat == Nat::AddressEach.word();
    let relays = |it: &IceServerReport| it.url.starts_with("turn:") && it.error.is_none();
    if !strict || status.ice_servers.iter().any(relays) {
        return Some(step);
    }
    let meaning =
        "two nodes behind such NATs need a TURN server or a third node to reach each other";
    let next = format!("{} config explain ice.servers", overlane);
    Some(step.but(Severity::Advice, meaning, next))
}

fn ice_servers(status: &StatusReport, overlane: &str) -> Vec<Step> {
    let step = |server: &IceServerReport| {
        let tried = format!("check the last request to {}", server.url);
        let Some(code) = &server.error else {
            return Step::good("ice", tried, format!("{}: {}", server.url, server.state));
        };
        let found = format!("{}: {} ({code})", server.url, server.state);
        let meaning = "the node works without this server, but links through NATs may fail";
        let next = to_do(code, overlane);
        Step::good("ice", tried, found).but(Severity::Warning, meaning, next)
    };
    status.ice_servers.iter().map(step).collect()
}

fn queues(status: &StatusReport, overlane: &str) -> Step {
    let full = status.queues.iter().filter(|queue| queue.held >= HELD_MANY);
    let full: Vec<_> = full.map(|queue| queue.class.to_string()).collect();
    let held: usize = status.queues.iter().map(|queue| queue.held).sum();
    let found = format!("{} buffered in memory", counted(held, "received message"));
    let step = Step::good("application", "count messages that wait in memory", found);
    if full.is_empty() {
        return step;
    }
    let meaning = format!(
        "nothing reads {} messages, so their senders are blocked",
        full.join(" and ")
    );
    step.but(
        Severity::Warning,
        meaning,
        format!("restart the program that embeds the node, or see `{overlane} status --verbose`"),
    )
}

/// The refused messages, most frequent code first.
fn refusals(status: &StatusReport, diagnosis: &DiagnosisReport, overlane: &str) -> Step {
    let mut codes: Vec<_> = status.refused.iter().collect();
    codes.sort_by_key(|(code, count)| (std::cmp::Reverse(**count), (*code).clone()));
    let most = codes.iter().take(3);
    let most: Vec<_> = most
        .map(|(code, count)| format!("{count} refused with {code}"))
        .collect();
    let tried = "count the messages refused since startup";
    if diagnosis.replay_table_full {
        let count = status
            .replay
            .get("stream_share_full")
            .copied()
            .unwrap_or_default();
        let meaning = "the replay table has no room for some new senders";
        let step = Step::good(
            "refusals",
            tried,
            format!("{count} refused with {SHARE_FULL}"),
        );
        return step
            .but(Severity::Warning, meaning, to_do(SHARE_FULL, overlane))
            .in_brief(format!(
                "new senders are refused ({SHARE_FULL}): run `{overlane} doctor`"
            ));
    }
    let Some((code, _)) = codes.first() else {
        return Step::good("refusals", tried, "no messages refused since startup");
    };
    let suspect = ["clock_suspect", "expired"];
    let clock: u64 = suspect.iter().filter_map(|it| status.replay.get(*it)).sum();
    let step = Step::good("refusals", tried, most.join(", "));
    if clock > 0 {
        let meaning = "some had invalid timestamps, so this clock or a peer's is wrong";
        let next = "synchronise this machine's clock with NTP";
        // Frames also expire while a laptop sleeps. The check of the clocks finds one that is wrong now.
        return step.but(Severity::Routine, meaning, next.to_owned());
    }
    Step {
        next: Some(format!("{} explain {code}", overlane)),
        ..step
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiring_delegation_warns_and_an_expired_one_fails() {
        let step = || Step::good("delegation", "look", "until then");
        let severity = |ends_ms, now_ms| ending(step(), ends_ms, now_ms, "ask".to_owned()).severity;
        assert_eq!(severity(ENDS_SOON_MS + 5, 5), Severity::Good);
        assert_eq!(severity(ENDS_SOON_MS + 4, 5), Severity::Warning);
        assert_eq!(severity(5, 5), Severity::Warning);
        assert_eq!(severity(4, 5), Severity::Unhealthy);
    }

    #[test]
    fn the_majority_of_peers_decides_whose_clock_is_off() {
        let severity = |skews: &[i64]| against(Step::good("clocks", "compare", ""), skews).severity;
        assert_eq!(severity(&[0, -900, 900]), Severity::Good);
        assert_eq!(severity(&[0, 100_000_000, 10]), Severity::Warning);
        assert_eq!(severity(&[100_000_000, 100_000_000, 10]), Severity::Bad);
        assert_eq!(severity(&[-100_000_000]), Severity::Bad);
        // Two peers that are off in opposite directions do not show that this clock is wrong.
        assert_eq!(severity(&[-100_000_000, 100_000_000]), Severity::Warning);
    }
}
