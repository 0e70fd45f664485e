//! Every metric: its name, its description, and how its values follow from the node's reports.

use std::collections::BTreeMap;

use overlane_runtime::live::LiveCounts;

use super::{Checked, Family, Kind, Sample, Value};
use crate::api::checks::Step;
use crate::api::queue_status::{AppReport, DeliveryReport};
use crate::api::sql_status::SqlReport;
use crate::api::types::{BoundReport, LaneReport, QueueReport};

/// The replay verdicts that admit. `REFUSING` has the others.
const ADMITTING: [&str; 3] = ["first", "advance", "late"];
const REFUSING: [&str; 3] = ["replay", "fork", "stale"];

/// Microseconds in a second.
const MICROS: u32 = 1_000_000;

pub(super) const FAMILIES: &[Family] = &[
    gauge(
        "active",
        &[],
        "1 if this daemon runs the node; 0 for a standby, whose only other metric is its health",
        |_| one(1.0),
    ),
    gauge(
        "build_info",
        &["version"],
        "Always 1; the label is the release that the node runs",
        |sample| {
            Vec::from_iter(
                sample
                    .status
                    .version
                    .clone()
                    .map(|version| (vec![version], 1.0)),
            )
        },
    ),
    gauge(
        "healthy",
        &[],
        "The verdict of `overlane health`: 1, or 0 while it fails",
        |sample| {
            of_checked(sample, |checked| {
                one(f64::from(!checked.problems.iter().any(Step::is_unhealthy)))
            })
        },
    ),
    gauge(
        "problems",
        &["check", "severity", "nature"],
        "Current problems, by their check in `overlane doctor --json`, severity (warning or bad) and nature (fault, past, routine or advice). A past problem counts each incident",
        |sample| {
            of_checked(sample, |checked| {
                let mut counts = std::collections::BTreeMap::<_, u64>::new();
                for step in &checked.problems {
                    let nature = step.severity.nature().unwrap_or_default();
                    let labels = [step.step.as_str(), step.severity.finding(), nature];
                    *counts.entry(labels).or_default() += step.incidents.unwrap_or(1);
                }
                let series = counts.into_iter();
                series
                    .map(|(labels, count)| (labels.map(str::to_owned).into(), count as f64))
                    .collect()
            })
        },
    ),
    gauge(
        "server",
        &[],
        "1 if the node is expected to stay up, because it has no configured peer, a public address or a database; otherwise 0",
        |sample| of_checked(sample, |checked| one(f64::from(checked.is_server))),
    ),
    gauge(
        "disk_free_bytes",
        &[],
        "Free space on the home's disk",
        |sample| {
            of_checked(sample, |checked| {
                checked
                    .free_bytes
                    .map_or_else(Vec::new, |bytes| one(bytes as f64))
            })
        },
    ),
    gauge(
        "clock_offset_seconds",
        &[],
        "How far the most distant peer's clock is ahead of this one, negative if it is behind; 0 while all are close enough",
        |sample| {
            of_checked(sample, |checked| {
                one(checked.clock_offset_ms as f64 / 1_000.0)
            })
        },
    ),
    gauge(
        "members",
        &["state"],
        "Other members of the private overlay: linked, unlinked, or absent (not seen by the owner or a server for 30 days)",
        |sample| of_checked(sample, |checked| table(&checked.members)),
    ),
    gauge(
        "refused_nodes",
        &["code"],
        "Nodes that were refused in the last two hours and not accepted since, by error code",
        |sample| of_checked(sample, |checked| table(&checked.refused_nodes)),
    ),
    gauge(
        "uptime_seconds",
        &[],
        "Time since the node started",
        |sample| one(sample.status.uptime_ms as f64 / 1_000.0),
    ),
    gauge(
        "delegation_end_timestamp_seconds",
        &[],
        "Expiry of the current delegation in Unix time; a node with its account key renews it earlier",
        |sample| one(sample.status.delegation_ends_ms as f64 / 1_000.0),
    ),
    gauge(
        "store_durable",
        &["kind"],
        "Whether the replay store accepts writes: 1, or 0 while all sends and admissions are refused",
        |sample| {
            let store = &sample.status.store;
            let durable = f64::from(u8::from(store.state == "durable"));
            vec![(vec![store.kind.clone()], durable)]
        },
    ),
    gauge(
        "references_durable",
        &[],
        "Whether the reference store accepts writes: 1, or 0 after a failure",
        |sample| {
            one(f64::from(u8::from(
                sample.status.references_failed.is_none(),
            )))
        },
    ),
    gauge(
        "groups_durable",
        &[],
        "Whether the group store accepts writes: 1, or 0 after a failure",
        |sample| one(f64::from(u8::from(sample.status.groups_failed.is_none()))),
    ),
    counter(
        "admitted",
        &["class", "verdict"],
        "Transactions admitted, by class and verdict",
        |sample| of_verdicts(sample, |verdict| ADMITTING.contains(&verdict)),
    ),
    counter(
        "not_admitted",
        &["class", "verdict"],
        "Transactions refused by the replay window, by class and verdict",
        |sample| of_verdicts(sample, |verdict| REFUSING.contains(&verdict)),
    ),
    histogram(
        "batch_answers",
        "batch_answers",
        1,
        "Operations committed per batch of the replay store",
    ),
    histogram(
        "batch_write_seconds",
        "batch_write_us",
        MICROS,
        "Time to commit one batch to the replay store",
    ),
    histogram(
        "durable_wait_seconds",
        "durable_wait_us",
        MICROS,
        "Longest time that an operation in a batch waited for its commit",
    ),
    counter(
        "replay_events",
        &["event"],
        "Other replay protection events: refusals at a limit, reservations, batches and record changes",
        |sample| {
            of_replay(sample, |event| {
                !ADMITTING.contains(&event) && !REFUSING.contains(&event)
            })
        },
    ),
    counter(
        "node_events",
        &["event"],
        "Frame, message, forwarding, report and link events",
        |sample| table(&sample.status.counters),
    ),
    counter(
        "frames_refused",
        &["code"],
        "Incoming frames refused, by error code",
        |sample| table(&sample.status.refused),
    ),
    counter(
        "sends_refused",
        &["code"],
        "Outgoing sends refused, by error code",
        |sample| table(&sample.status.sends_refused),
    ),
    counter(
        "offers_refused",
        &["code"],
        "Incoming link offers refused, by error code",
        |sample| table(&sample.status.offers_refused),
    ),
    counter(
        "leaves_refused",
        &["code"],
        "Leaves refused at the limit `leaves.max`, by error code",
        |sample| {
            vec![(
                vec!["leaf/full".to_owned()],
                sample.status.role.leaves_refused as f64,
            )]
        },
    ),
    gauge(
        "ticket_warnings",
        &["state"],
        "Shared tickets with uses left that are expiring, expired, or closed by a restore or a removal",
        |sample| table(&sample.status.ticket_warnings),
    ),
    counter(
        "links_not_opened",
        &["code"],
        "Links that failed before opening, by error code",
        |sample| table(&sample.status.links_not_opened),
    ),
    counter(
        "api_refused",
        &["code"],
        "Local API requests over TCP refused by the token, host or origin check, by error code",
        |sample| table(&sample.status.api_refused),
    ),
    gauge(
        "link_paths",
        &["path"],
        "Links by path: direct, direct through a NAT, relayed by a TURN server, or WebSocket",
        |sample| {
            let links = sample.status.links.iter();
            let paths: Vec<_> = links.filter_map(|link| link.path.clone()).collect();
            counted(&paths, |path| vec![path.clone()])
        },
    ),
    gauge(
        "ice_servers",
        &["state"],
        "STUN and TURN servers by last result: works, unreachable, refused, or not asked yet",
        |sample| counted(&sample.status.ice_servers, |it| vec![it.state.clone()]),
    ),
    gauge(
        "links",
        &["state"],
        "Links by state: up, disturbed (silent for a while), or not_up (opening or closing)",
        |sample| {
            counted(&sample.status.links, |link| {
                let state = match (link.up, link.disturbed) {
                    (false, _) => "not_up",
                    (true, true) => "disturbed",
                    (true, false) => "up",
                };
                vec![state.to_owned()]
            })
        },
    ),
    gauge(
        "peers",
        &["state"],
        "Configured peers, by link state",
        |sample| counted(&sample.status.peers, |peer| vec![peer.state.clone()]),
    ),
    gauge(
        "ring_neighbours",
        &["role", "link"],
        "Ring neighbours, by role and by how they are reached: direct, via another node, or none",
        |sample| {
            counted(&sample.status.neighbours, |it| {
                vec![it.role.clone(), it.link.clone()]
            })
        },
    ),
    gauge(
        "lane_queued_frames",
        &["class"],
        "Frames queued for sending on all links",
        |sample| of_lanes(sample, |lane| lane.queued as f64),
    ),
    gauge(
        "lane_queued_bytes",
        &["class"],
        "Bytes queued for sending on all links",
        |sample| of_lanes(sample, |lane| lane.queued_bytes as f64),
    ),
    gauge(
        "lane_in_flight",
        &["class"],
        "Messages being written to the data channels of all links",
        |sample| of_lanes(sample, |lane| lane.in_flight as f64),
    ),
    gauge(
        "lane_credit",
        &["class"],
        "Flow control credit remaining on all links, in messages",
        |sample| of_lanes(sample, |lane| lane.credit as f64),
    ),
    gauge(
        "lane_untaken",
        &["class"],
        "Messages received on all links that the node has not processed yet",
        |sample| of_lanes(sample, |lane| lane.untaken as f64),
    ),
    gauge(
        "delegation_references",
        &["number"],
        "Delegations sent by reference, cache misses, and frames lost to a miss, on open links",
        of_references,
    ),
    gauge(
        "place_confirmed_age_seconds",
        &[],
        "Time since a lookup last confirmed this node's position in the ring; absent until the first one",
        |sample| {
            let ago_ms = sample.status.place_confirmed_ago_ms;
            ago_ms.map_or_else(Vec::new, |ago_ms| one(ago_ms as f64 / 1_000.0))
        },
    ),
    gauge(
        "dispatch_held",
        &["class"],
        "Admitted messages that the application has not read",
        |sample| of_queues(sample, |queue| queue.held),
    ),
    gauge(
        "dispatch_held_high_water",
        &["class"],
        "Peak number of admitted messages that the application had not read",
        |sample| of_queues(sample, |queue| queue.high_water),
    ),
    gauge(
        "pending_sends",
        &[],
        "Sends that are not queued on a link yet",
        |sample| one(sample.status.pending_sends as f64),
    ),
    gauge(
        "references",
        &["number"],
        "Current totals and event counts of references",
        |sample| table(&sample.status.references),
    ),
    gauge(
        "groups",
        &["number"],
        "Current totals and event counts of groups",
        |sample| table(&sample.status.groups),
    ),
    gauge(
        "group_problems",
        &["kind"],
        "Groups and subscriptions with each kind of problem that the health check reports, such as no_room or gap",
        |sample| table(&sample.status.group_problem_counts),
    ),
    gauge(
        "subscription_lag_posts",
        &["subscription"],
        "Posts that a subscription's consumers have not acknowledged; absent while the node has not caught up with the group",
        |sample| {
            let all = sample.status.subscriptions.iter();
            all.filter_map(|report| Some((vec![report.name.clone()], report.lag? as f64)))
                .collect()
        },
    ),
    gauge(
        "subscription_missed_posts",
        &["subscription", "reason"],
        "Posts that a subscription has missed since its creation, because they were evicted or unreadable",
        |sample| {
            let all = sample.status.subscriptions.iter().flat_map(|report| {
                [("evicted", report.missed), ("unreadable", report.skipped)].map(
                    |(reason, posts)| (vec![report.name.clone(), reason.to_owned()], posts as f64),
                )
            });
            all.collect()
        },
    ),
    gauge(
        "mail_durable",
        &[],
        "Whether the mail store accepts writes: 1, or 0 after a failure",
        |sample| one(f64::from(u8::from(sample.status.mail_failed.is_none()))),
    ),
    gauge(
        "mail",
        &["number"],
        "Current totals and event counts of mail held here, held by other nodes, or unread",
        |sample| table(&sample.status.mail),
    ),
    gauge(
        "queues_durable",
        &[],
        "Whether the store of the outbox and the receive queue accepts writes: 1, or 0 after a failure",
        |sample| of_delivery(sample, |it| one(f64::from(it.failed.is_none()))),
    ),
    gauge(
        "outbox_messages",
        &[],
        "Sent messages that their destination has not confirmed",
        |sample| of_delivery(sample, |it| one(it.outbox.messages as f64)),
    ),
    gauge(
        "outbox_oldest_age_seconds",
        &[],
        "Age of the oldest message in the outbox; 0 if it is empty",
        |sample| of_delivery(sample, |it| one(it.outbox.oldest_age_ms as f64 / 1_000.0)),
    ),
    gauge(
        "outbox_waiting_age_seconds",
        &["code"],
        "Age of the oldest message in the outbox, by the reason why its destination's messages wait, or none",
        |sample| of_delivery(sample, oldest_by_reason),
    ),
    gauge(
        "outbox_expired_bytes",
        &[],
        "Bytes of sent messages that expired or stayed unconfirmed, and can be retried",
        |sample| of_delivery(sample, |queues| one(queues.expired_bytes as f64)),
    ),
    gauge(
        "queue_messages",
        &[],
        "Received messages that no consumer has acknowledged, leased and parked ones included",
        |sample| of_delivery(sample, |it| one(it.queue.messages as f64)),
    ),
    gauge(
        "queue_oldest_age_seconds",
        &[],
        "Age of the oldest message in the receive queue; 0 if it is empty",
        |sample| of_delivery(sample, |it| one(it.queue.oldest_age_ms as f64 / 1_000.0)),
    ),
    gauge(
        "queue_leased_messages",
        &[],
        "Messages that consumers are processing",
        |sample| of_delivery(sample, |it| one(it.leased as f64)),
    ),
    gauge(
        "queue_oldest_lease_seconds",
        &[],
        "How long a consumer has been processing the oldest leased message; 0 if there is none",
        |sample| {
            of_checked(
                sample,
                |checked| one(checked.oldest_job_ms as f64 / 1_000.0),
            )
        },
    ),
    gauge(
        "queue_parked_messages",
        &[],
        "Messages that are parked",
        |sample| of_delivery(sample, |it| one(it.parked as f64)),
    ),
    gauge(
        "queue_blocked_senders",
        &[],
        "Senders that wait because their share of the receive queue is full",
        |sample| of_delivery(sample, |it| one(it.blocked_senders.len() as f64)),
    ),
    gauge(
        "app_outbox_messages",
        &["app"],
        "Pending messages of an application",
        |sample| of_apps(sample, |it| it.outbox.messages as f64),
    ),
    gauge(
        "app_outbox_used_ratio",
        &["app"],
        "The used fraction of an application's outbox budget",
        |sample| {
            of_apps(sample, |it| {
                it.outbox.bytes as f64 / it.outbox.max_bytes as f64
            })
        },
    ),
    gauge(
        "app_queue_messages",
        &["app"],
        "Unacknowledged received messages of an application",
        |sample| of_apps(sample, |it| it.queue.messages as f64),
    ),
    gauge(
        "app_queue_used_ratio",
        &["app"],
        "The used fraction of an application's budget in the receive queue",
        |sample| {
            of_apps(sample, |it| {
                it.queue.bytes as f64 / it.queue.max_bytes as f64
            })
        },
    ),
    gauge(
        "app_blocked_senders",
        &["app"],
        "Senders that wait because their share of an application's budget is full",
        |sample| of_apps(sample, |it| it.blocked_senders.len() as f64),
    ),
    counter(
        "app_refused_messages",
        &["app"],
        "Messages from senders that an application does not allow",
        |sample| of_apps(sample, |it| it.refused as f64),
    ),
    gauge(
        "outbox_destinations",
        &["code"],
        "Destinations with pending messages, by the reason why they wait, or none",
        |sample| {
            of_delivery(sample, |it| {
                counted(&it.destinations, |to| {
                    vec![to.problem.as_deref().unwrap_or("none").to_owned()]
                })
            })
        },
    ),
    counter(
        "delivery_events",
        &["event"],
        "Events of both queues, such as accepted, delivered, undelivered, received, skipped and acked messages",
        |sample| of_delivery(sample, |it| table(&it.counters)),
    ),
    gauge(
        "sql_up",
        &["direction"],
        "Whether messages move between the node and the SQL functions, for send and receive: 1, or 0 after a failure",
        |sample| {
            of_sql(sample, |it| {
                let up = |name: &str, is_up: bool| (vec![name.to_owned()], f64::from(is_up));
                vec![
                    up("send", it.sending_failed.is_none()),
                    up("receive", it.receiving_failed.is_empty()),
                ]
            })
        },
    ),
    gauge(
        "sql_pending_sends",
        &[],
        "Sends from SQL that are not in the outbox yet",
        |sample| of_sql(sample, |it| one(it.pending as f64)),
    ),
    gauge(
        "sql_pending_age_seconds",
        &[],
        "Age of the oldest pending send from SQL; 0 if there is none",
        |sample| of_sql(sample, |it| one(it.pending_age_ms as f64 / 1_000.0)),
    ),
    gauge(
        "sql_waiting_messages",
        &[],
        "Received messages that wait for a worker in SQL",
        |sample| of_sql(sample, |it| one(it.waiting as f64)),
    ),
    gauge(
        "sql_waiting_age_seconds",
        &[],
        "Age of the oldest message that waits in SQL; 0 if there is none",
        |sample| of_sql(sample, |it| one(it.waiting_age_ms as f64 / 1_000.0)),
    ),
    gauge(
        "sql_parked_messages",
        &[],
        "Messages that are parked in SQL",
        |sample| of_sql(sample, |it| one(it.parked as f64)),
    ),
    gauge(
        "sql_warnings",
        &["code"],
        "Current warnings about the database, such as a long transaction, by error code",
        |sample| {
            of_sql(sample, |it| {
                counted(&it.warnings, |cause| vec![cause.error.clone()])
            })
        },
    ),
    gauge(
        "bound_limit",
        &["bound"],
        "Limit of a replay protection bound or a configured bound",
        |sample| of_bounds(sample, |bound| bound.limit),
    ),
    gauge(
        "bound_current",
        &["bound"],
        "Current usage of a bound",
        |sample| of_bounds(sample, |bound| bound.current),
    ),
    gauge(
        "bound_high_water",
        &["bound"],
        "Peak usage of a bound since the node started",
        |sample| of_bounds(sample, |bound| bound.high_water),
    ),
    gauge(
        "bound_refuses",
        &["bound"],
        "1 if something is refused or held back at a bound's limit; 0 for a bound that a healthy node fills",
        |sample| of_bounds(sample, |bound| bound.refuses().into()),
    ),
    counter(
        "live_outgoing",
        &["event"],
        "Live messages of this node: sent, or dropped as not_ready, offline, congested or refused. Sent ones can end as undelivered or unconfirmed",
        |sample| with_zeros(&sample.live.outgoing, &LiveCounts::default().outgoing()),
    ),
    counter(
        "live_incoming",
        &["event"],
        "Live messages to this node: received, or dropped as lost, late, no_listener, rejected or overrun",
        |sample| with_zeros(&sample.live.incoming, &LiveCounts::default().incoming()),
    ),
];

const fn counter(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
    values: fn(&Sample) -> Vec<Value>,
) -> Family {
    Family {
        kind: Kind::Counter,
        ..gauge(name, labels, help, values)
    }
}

const fn gauge(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
    values: fn(&Sample) -> Vec<Value>,
) -> Family {
    Family {
        name,
        kind: Kind::Gauge,
        labels,
        help,
        values,
    }
}

const fn histogram(
    name: &'static str,
    of: &'static str,
    per_unit: u32,
    help: &'static str,
) -> Family {
    Family {
        kind: Kind::Histogram { of, per_unit },
        ..gauge(name, &[], help, |_| Vec::new())
    }
}

fn one(value: f64) -> Vec<Value> {
    vec![(Vec::new(), value)]
}

fn table(counts: &BTreeMap<String, u64>) -> Vec<Value> {
    let counts = counts.iter();
    counts
        .map(|(name, &count)| (vec![name.clone()], count as f64))
        .collect()
}

/// A series must exist before its first event, or Prometheus misses that increase.
fn with_zeros(counts: &BTreeMap<String, u64>, zeros: &[(&str, u64)]) -> Vec<Value> {
    let mut all = counts.clone();
    for (name, _) in zeros {
        all.entry((*name).to_owned()).or_default();
    }
    table(&all)
}

fn of_replay(sample: &Sample, wanted: fn(&str) -> bool) -> Vec<Value> {
    let events = sample.status.replay.iter();
    let wanted = events.filter(|(event, _)| wanted(event));
    wanted
        .map(|(event, &count)| (vec![event.clone()], count as f64))
        .collect()
}

fn of_verdicts(sample: &Sample, wanted: fn(&str) -> bool) -> Vec<Value> {
    let classes = sample.status.verdicts.iter();
    let values = classes.flat_map(|(class, verdicts)| {
        let wanted = verdicts.iter().filter(|(verdict, _)| wanted(verdict));
        wanted.map(|(verdict, &count)| (vec![class.clone(), verdict.clone()], count as f64))
    });
    values.collect()
}

/// Counts the items for each set of label values.
fn counted<T>(of: &[T], labels: impl Fn(&T) -> Vec<String>) -> Vec<Value> {
    let mut counts = BTreeMap::<_, f64>::new();
    for each in of {
        *counts.entry(labels(each)).or_default() += 1.0;
    }
    counts.into_iter().collect()
}

fn of_lanes(sample: &Sample, value: fn(&LaneReport) -> f64) -> Vec<Value> {
    let mut sums = BTreeMap::<_, f64>::new();
    let links = sample.status.links.iter();
    for lane in links.flat_map(|link| &link.lanes) {
        *sums.entry(vec![lane.class.to_string()]).or_default() += value(lane);
    }
    sums.into_iter().collect()
}

fn of_references(sample: &Sample) -> Vec<Value> {
    let mut sums = BTreeMap::<_, f64>::new();
    let links = sample.status.links.iter();
    for (name, &count) in links.flat_map(|link| &link.delegation_references) {
        *sums.entry(vec![name.clone()]).or_default() += count as f64;
    }
    sums.into_iter().collect()
}

fn of_queues(sample: &Sample, value: fn(&QueueReport) -> usize) -> Vec<Value> {
    let queues = sample.status.queues.iter();
    queues
        .map(|queue| (vec![queue.class.to_string()], value(queue) as f64))
        .collect()
}

fn of_bounds(sample: &Sample, value: fn(&BoundReport) -> u64) -> Vec<Value> {
    let bounds = sample.bounds.iter();
    bounds
        .map(|bound| (vec![bound.name.clone()], value(bound) as f64))
        .collect()
}

fn of_checked(sample: &Sample, values: fn(&Checked) -> Vec<Value>) -> Vec<Value> {
    sample.checked.as_ref().map_or_else(Vec::new, values)
}

fn oldest_by_reason(queues: &DeliveryReport) -> Vec<Value> {
    let mut ages = BTreeMap::<_, f64>::new();
    for backlog in &queues.destinations {
        let reason = backlog.problem.as_deref().unwrap_or("none");
        let age = ages.entry(vec![reason.to_owned()]).or_default();
        *age = age.max(backlog.oldest_age_ms as f64 / 1_000.0);
    }
    ages.into_iter().collect()
}

fn of_delivery(sample: &Sample, values: fn(&DeliveryReport) -> Vec<Value>) -> Vec<Value> {
    sample
        .status
        .delivery
        .as_ref()
        .map_or_else(Vec::new, values)
}

fn of_apps(sample: &Sample, value: fn(&AppReport) -> f64) -> Vec<Value> {
    let apps = sample.status.delivery.iter().flat_map(|it| &it.apps);
    apps.map(|it| (vec![it.name.clone()], value(it))).collect()
}

fn of_sql(sample: &Sample, values: fn(&SqlReport) -> Vec<Value>) -> Vec<Value> {
    sample.status.sql.as_ref().map_or_else(Vec::new, values)
}
