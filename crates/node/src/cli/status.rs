//! `status`: the running node's state.

use std::collections::BTreeMap;

use overlane_daemon::api::{LinkReport, LiveReport, OpenedStore, StatusReport, operations as op};
use overlane_node::home::Home;

use super::dials::is_linked;
use super::output::{Done, Failure, Output, Text, span};
use super::release;
use super::{depths, identity, peers, request, role, standby, team};

/// Prints the status.
pub(super) fn status(home: &Home, output: &Output) -> Result<Done, Failure> {
    let report = request::send(home, op::STATUS);
    if report
        .as_ref()
        .is_err_and(|it| it.code() == standby::REFUSAL)
        && let Some(report) = standby::of_running(home)
    {
        output.answer(&report, |report| standby::describe(report, output))?;
        return Ok(Done::Yes);
    }
    let report = report?;
    output.answer(&report, |report| in_words(home, report, output))?;
    Ok(Done::Yes)
}

fn in_words(home: &Home, report: &StatusReport, output: &Output) -> Text {
    let mut text = Text::new(format_args!("running for {}", span(report.uptime_ms)));
    text.append(team::name_field(home, output))
        .append(identity::fields(&report.identity));
    if let Some(version) = &report.version {
        text.field("release", version);
    }
    text.field("url", report.url.as_deref().unwrap_or("not listening"));
    if report.open {
        text.field("access", team::OPEN_ACCESS);
    }
    if let Ok(Some(saved)) = home.read_membership()
        && !saved.is_admitted()
    {
        let waiting = "not admitted yet; the ticket's issuer must be online and accept this node";
        text.field("access", waiting);
    }
    if let Some(port) = report.udp_port {
        text.field("udp port", port);
    }
    text.field("role", role::summary(&report.role))
        .field("home", &report.home);
    if let Some(api) = &report.api {
        text.field("api", api);
    }
    let store = &report.store;
    if store.kind == OpenedStore::POSTGRES {
        text.field("mode", "active").field("database", &store.path);
    }
    text.detail(
        "store",
        format_args!("{} in {}: {}", store.kind, store.path, store.state),
    );
    let mut problems = problems(report);
    problems.extend(report.udp_port_failed.clone());
    problems.extend(report.version.as_deref().and_then(release::difference));
    if let Some(sql) = &report.sql {
        text.field("sql", depths::in_sql(sql));
        let causes = sql.failures().chain(sql.warnings.iter().cloned());
        problems.extend(causes.map(|it| format!("{} ({})", it.message, it.error)));
    }
    for problem in &problems {
        text.field("problem", problem);
    }
    if !problems.is_empty() {
        text.field("to do", format_args!("{} doctor", output.overlane));
    }
    if let Some(delivery) = &report.delivery {
        text.line("").append(depths::summary(delivery));
    }
    if let Some(live) = &report.live {
        text.line("").append(live_summary(live));
    }
    let up = report.links.iter().filter(|link| link.up).count();
    text.line("").line(format_args!("links: {up}"));
    for link in report.links.iter().filter(|link| link.up || output.verbose) {
        let leaf = report.role.leaves.contains(&link.peer).then_some(", leaf");
        let leaf = leaf.unwrap_or_default();
        text.line(format_args!("  {}{leaf}", link_summary(link)));
        if output.verbose {
            text.append(link_details(link));
        }
    }
    if !report.visits.is_empty() {
        let count = report.visits.len();
        text.line("").line(format_args!("visits: {count}"));
        for visit in &report.visits {
            text.line(format_args!("  {}", link_summary(visit)));
        }
    }
    let peers = report
        .peers
        .iter()
        .filter(|peer| output.verbose || !is_linked(peer));
    let peers: Vec<_> = peers.collect();
    if !peers.is_empty() {
        let title = if output.verbose {
            "configured peers:"
        } else {
            "peers without a link:"
        };
        text.line("").line(title);
        for peer in peers {
            text.append(peers::in_words(peer));
        }
    }
    if output.verbose {
        text.append(details(report));
    }
    text
}

fn problems(node: &StatusReport) -> Vec<String> {
    let replay = node.store.error.as_ref();
    let replay = replay.map(|cause| format!("{} ({})", cause.message, cause.error));
    let stores = [
        ("replay", &replay),
        ("group", &node.groups_failed),
        ("reference", &node.references_failed),
        ("mail", &node.mail_failed),
    ];
    let stores = stores
        .into_iter()
        .filter_map(|(name, cause)| match cause.as_ref()? {
            named if named.starts_with(name) => Some(named.clone()),
            cause => Some(format!("the {name} store failed: {cause}")),
        });
    let servers = node.ice_servers.iter().filter_map(|server| {
        let code = server.error.as_ref()?;
        Some(format!(
            "ICE server {}: {} ({code})",
            server.url, server.state
        ))
    });
    stores.chain(servers).collect()
}

fn live_summary(live: &LiveReport) -> Text {
    let mut text = Text::new("live messages:");
    for (label, first, counts) in [
        ("outgoing", "sent", &live.outgoing),
        ("incoming", "received", &live.incoming),
    ] {
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(name, _)| *name != first);
        let words = counts
            .iter()
            .map(|(name, count)| format!("{count} {}", name.replace('_', " ")));
        if !counts.is_empty() {
            text.field(label, Vec::from_iter(words).join(", "));
        }
    }
    let rooms = live.stuck_rooms.iter().map(|room| &room.cause);
    for cause in live
        .obstacles
        .iter()
        .map(|obstacle| &obstacle.cause)
        .chain(rooms)
    {
        text.field(
            "problem",
            format_args!("{} ({})", cause.message, cause.error),
        );
    }
    text
}

fn link_summary(link: &LinkReport) -> String {
    let mut facts = vec![
        link.dialed_url
            .clone()
            .unwrap_or_else(|| "incoming".to_owned()),
    ];
    facts.extend(link.path.clone());
    facts.extend(link.round_trip_ms.map(|ms| format!("round trip {ms} ms")));
    match (link.up, link.disturbed) {
        (false, _) => facts.push("opening or closing".to_owned()),
        (true, true) => facts.push("unresponsive".to_owned()),
        (true, false) => {}
    }
    format!("{}  {}", link.peer, facts.join(", "))
}

fn link_details(link: &LinkReport) -> Text {
    let mut text = Text::new(
        "    lane         queued     bytes  in flight  credit     sent  received   unread",
    );
    for lane in &link.lanes {
        text.line(format_args!(
            "    {:<11} {:>7} {:>9} {:>10} {:>7} {:>8} {:>9} {:>8}",
            lane.class,
            lane.queued,
            lane.queued_bytes,
            lane.in_flight,
            lane.credit,
            lane.sent,
            lane.received,
            lane.untaken
        ));
    }
    let references = link.delegation_references.iter();
    let references: Vec<_> = references
        .filter(|(_, count)| **count > 0)
        .map(|(name, count)| format!("{count} {name}"))
        .collect();
    if !references.is_empty() {
        text.line(format_args!(
            "    delegation references: {}",
            references.join(", ")
        ));
    }
    text
}

/// The ring, memory buffers and counters.
fn details(report: &StatusReport) -> Text {
    let mut text = Text::default();
    for server in &report.ice_servers {
        text.line("")
            .line(format_args!("ICE server {}: {}", server.url, server.state));
    }
    let confirmed = match report.place_confirmed_ago_ms {
        Some(ms) => format!("position confirmed {} ago", span(ms)),
        None if report.role.leaf.is_some() => "a leaf has no position".to_owned(),
        None if report.role.detached.is_some() => "detached from the ring".to_owned(),
        None => "position not confirmed yet".to_owned(),
    };
    text.line("").line(format_args!(
        "ring neighbours: {} ({confirmed})",
        report.neighbours.len()
    ));
    for neighbour in &report.neighbours {
        text.line(peers::neighbour_in_words(neighbour));
    }
    text.line("").line("received messages buffered in memory:");
    for queue in &report.queues {
        let (class, held, peak) = (queue.class, queue.held, queue.high_water);
        text.line(format_args!("  {class:<28} {held:>10}  (peak {peak})"));
    }
    text.line("")
        .line(format_args!("sends in progress: {}", report.pending_sends));
    if let Some(delivery) = &report.delivery {
        text.append(counts("delivery", &delivery.counters));
    }
    for (title, table) in [
        ("counters", &report.counters),
        ("replay protection", &report.replay),
        ("refused frames", &report.refused),
        ("refused sends", &report.sends_refused),
        ("refused link offers", &report.offers_refused),
        ("failed link attempts", &report.links_not_opened),
        ("references", &report.references),
        ("groups", &report.groups),
        ("mail", &report.mail),
        ("refused API requests over TCP", &report.api_refused),
    ] {
        text.append(counts(title, table));
    }
    text
}

/// The counters that are not zero, under a title.
fn counts(title: &str, table: &BTreeMap<String, u64>) -> Text {
    let mut text = Text::default();
    if table.values().any(|count| *count > 0) {
        text.line("").line(format_args!("{title}:"));
    }
    for (name, count) in table.iter().filter(|(_, count)| **count > 0) {
        text.line(format_args!("  {name:<28} {count:>10}"));
    }
    text
}
