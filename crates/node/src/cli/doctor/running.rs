//! Checks based on a running daemon's status.

use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use overlane_core::identity::{CLOCK_SKEW_MS, CLOCK_SLACK_MS};
use overlane_node::api::{DiagnosisReport, IceServerReport, StatusReport};
use overlane_node::link::tried::Nat;

use super::super::explain::to_do;
use super::super::output::{Output, span};
use super::super::replay::now;
use super::stopped::ending;
use super::way::SHARE_FULL;
use super::{Finding, Step, peers, renew_delegation};
use overlane_node::api::{counted, instant};

/// The timeout for connecting to the node from this machine.
const KNOCK_WITHIN: Duration = Duration::from_secs(2);

/// With this many unread messages, senders will soon be held back.
const HELD_MANY: usize = 200;

/// Stores, links, peers, neighbours, queues and what was refused.
pub(super) fn steps(
    status: &StatusReport,
    diagnosis: &DiagnosisReport,
    output: &Output,
) -> Vec<Step> {
    let mut steps = vec![delegation(status, output)];
    steps.extend(stores(status, output));
    steps.extend(listens(status));
    steps.push(links(status, output));
    steps.extend(peers::clock_offsets(status, diagnosis).or_else(|| clocks(status)));
    steps.extend(ways(status, output));
    steps.extend(ice_servers(status, output));
    steps.extend(nat(status, output));
    steps.extend(peers::duplicates(status, diagnosis, output));
    steps.extend(peers::unlinked(status, output));
    steps.push(neighbours(status, output));
    steps.push(queues(status, output));
    steps.push(refusals(status, diagnosis, output));
    steps.extend(log(diagnosis, output));
    steps
}

fn log(diagnosis: &DiagnosisReport, output: &Output) -> Option<Step> {
    let step = Step::good(
        "log",
        "check that the log is written",
        diagnosis.log_problem.clone()?,
    );
    let next = format!(
        "resume the terminal or program that reads the node's standard error, or free its disk; \
         `{} log --lines` shows the latest lines",
        output.overlane
    );
    Some(step.but(
        Finding::Warning,
        "the node works, but its log is incomplete",
        next,
    ))
}

/// Checks when the node's delegation expires.
fn delegation(status: &StatusReport, output: &Output) -> Step {
    let ends_ms = status.delegation_ends_ms;
    let until = format!("valid until {}", instant(ends_ms));
    let tried = "check when the signing key expires";
    let now_ms = now().wall_ms;
    if status.renews_itself {
        let step = Step::good(
            "delegation",
            tried,
            format!("{until}; renewed automatically"),
        );
        return match ends_ms < now_ms {
            true => {
                let next = format!("{} key rotate", output.overlane);
                step.but(
                    Finding::Bad,
                    "it has expired, so peers reject this node's messages",
                    next,
                )
            }
            false => step,
        };
    }
    let next = renew_delegation(output);
    ending(
        Step::good("delegation", tried, until),
        ends_ms,
        now_ms,
        next,
    )
}

/// Checks that the node's offer port is reachable, at least from this machine.
fn listens(status: &StatusReport) -> Option<Step> {
    let url = status.url.as_ref()?;
    let tried = format!("connect to {url} from this machine");
    let place = url.trim_start_matches("http://").to_owned();
    let connected = place.to_socket_addrs().and_then(|mut addresses| {
        let address = addresses.next().ok_or(std::io::ErrorKind::NotFound)?;
        TcpStream::connect_timeout(&address, KNOCK_WITHIN)
    });
    Some(match connected {
        Ok(_) => Step::good("signalling", tried, format!("listening on {url}")),
        Err(cause) => Step::good(
            "signalling",
            tried,
            format!("cannot connect to {url}: {cause}"),
        )
        .but(
            Finding::Bad,
            "no node can connect to this one, even from this machine",
            "check this machine's firewall for that port".to_owned(),
        ),
    })
}

/// The clock, compared with those of peers that answered this node's offers.
fn clocks(status: &StatusReport) -> Option<Step> {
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
        return step.but(Finding::Bad, meaning, next);
    }
    if behind + ahead > 0 {
        let meaning = "a peer's clock is wrong; this one agrees with the other peers";
        return step.but(Finding::Warning, meaning, None);
    }
    step
}

fn stores(status: &StatusReport, output: &Output) -> Vec<Step> {
    let store = &status.store;
    let found = format!(
        "the replay store is {} ({} in {})",
        store.state, store.kind, store.path
    );
    let mut steps = vec![Step::good("store", "check the replay store", found)];
    if store.state != "durable" {
        let cause = store.error.as_ref();
        let next = cause.and_then(|cause| to_do(&cause.error, &output.overlane));
        let cause = cause.map_or(String::new(), |cause| format!(": {}", cause.message));
        let meaning = format!("the node cannot send or receive{cause}");
        steps = vec![steps.remove(0).but(Finding::Bad, meaning, next)];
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
        let next = format!("stop the node, then: {} replay verify", output.overlane);
        steps.push(step.but(Finding::Bad, meaning, next));
    }
    if let Some(cause) = &status.references_failed {
        let step = Step::good("references", "check the reference store", cause.clone());
        let meaning = "files cannot be shared or fetched";
        let next = to_do("refs/store_failed", &output.overlane);
        steps.push(step.but(Finding::Bad, meaning, next));
    }
    if let Some(cause) = &status.groups_failed {
        let step = Step::good("groups", "check the group store", cause.clone());
        let meaning = "groups cannot be read, posted to or hosted";
        let next = to_do("group/store_failed", &output.overlane);
        steps.push(step.but(Finding::Bad, meaning, next));
    }
    if let Some(cause) = &status.mail_failed {
        let step = Step::good("mail", "check the mail store", cause.clone());
        let meaning = "the node cannot store or collect mail";
        let next = to_do("inbox/store_failed", &output.overlane);
        steps.push(step.but(Finding::Bad, meaning, next));
    }
    steps
}

fn links(status: &StatusReport, output: &Output) -> Step {
    let up = status.links.iter().filter(|link| link.up);
    let (links, quiet) = (up.clone().count(), up.filter(|link| link.disturbed).count());
    let found = match quiet {
        0 => format!("{} up", counted(links, "link")),
        _ => format!("{} up, {quiet} unresponsive", counted(links, "link")),
    };
    let step = Step::good("links", "count the links", found);
    if links == 0 {
        let meaning = "the node cannot send or receive; sent messages wait in the outbox";
        let next = format!("{0} peer add URL, or {0} join TICKET", output.overlane);
        return step.but(
            Finding::Warning,
            meaning,
            status.peers.is_empty().then_some(next),
        );
    }
    if quiet > 0 {
        let meaning = "a peer has been silent for several seconds and may be offline";
        return step.but(Finding::Warning, meaning, None);
    }
    step
}

/// The addresses that were tried for the latest connection.
fn ways(status: &StatusReport, output: &Output) -> Option<Step> {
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
    if last.connected {
        return Some(step);
    }
    let answered = last.ways.iter().any(|it| it.answered);
    let meaning = match answered {
        true => {
            "UDP gets through, but the DTLS handshake fails: the peer stopped, or a middlebox alters packets"
        }
        false => "no UDP gets through, because of a firewall or NATs at both ends",
    };
    let next = format!("{} config explain ice.servers", output.overlane);
    Some(step.but(Finding::Warning, meaning, next))
}

/// The NAT type that the STUN servers observe.
fn nat(status: &StatusReport, output: &Output) -> Option<Step> {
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
    let next = format!("{} config explain ice.servers", output.overlane);
    Some(step.but(Finding::Warning, meaning, next))
}

fn ice_servers(status: &StatusReport, output: &Output) -> Vec<Step> {
    let step = |server: &IceServerReport| {
        let tried = format!("check the last request to {}", server.url);
        let Some(code) = &server.error else {
            return Step::good("ice", tried, format!("{}: {}", server.url, server.state));
        };
        let found = format!("{}: {} ({code})", server.url, server.state);
        let meaning = "the node works without this server, but links through NATs may fail";
        let next = to_do(code, &output.overlane);
        Step::good("ice", tried, found).but(Finding::Warning, meaning, next)
    };
    status.ice_servers.iter().map(step).collect()
}

fn neighbours(status: &StatusReport, output: &Output) -> Step {
    let none = |it: &&overlane_node::api::NeighbourReport| it.link == "none";
    let known = status.neighbours.len();
    let unreached = status.neighbours.iter().filter(none).count();
    let found = format!("{}, {unreached} unreachable", counted(known, "neighbour"));
    let step = Step::good("ring", "list the ring neighbours", found);
    match (status.links.is_empty(), unreached) {
        (false, 0) => step,
        (true, _) => step.but(
            Finding::Warning,
            "without a link, no other node is reachable",
            None,
        ),
        (false, _) => step.but(
            Finding::Warning,
            "the ring usually repairs itself within a minute",
            format!("{} peer list", output.overlane),
        ),
    }
}

fn queues(status: &StatusReport, output: &Output) -> Step {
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
        Finding::Warning,
        meaning,
        format!("{} watch", output.overlane),
    )
}

/// The refused messages, most frequent code first.
fn refusals(status: &StatusReport, diagnosis: &DiagnosisReport, output: &Output) -> Step {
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
        return step.but(
            Finding::Warning,
            meaning,
            to_do(SHARE_FULL, &output.overlane),
        );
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
        return step.but(Finding::Warning, meaning, next.to_owned());
    }
    Step {
        next: Some(format!("{} explain {code}", output.overlane)),
        ..step
    }
}

#[cfg(test)]
mod tests {
    use super::{Finding, Step, against};

    #[test]
    fn the_majority_of_peers_decides_whose_clock_is_off() {
        let finding = |skews: &[i64]| against(Step::good("clocks", "compare", ""), skews).finding;
        assert_eq!(finding(&[0, -900, 900]), Finding::Good);
        assert_eq!(finding(&[0, 100_000_000, 10]), Finding::Warning);
        assert_eq!(finding(&[100_000_000, 100_000_000, 10]), Finding::Bad);
        assert_eq!(finding(&[-100_000_000]), Finding::Bad);
        // Two peers that are off in opposite directions do not show that this clock is wrong.
        assert_eq!(finding(&[-100_000_000, 100_000_000]), Finding::Warning);
    }
}
