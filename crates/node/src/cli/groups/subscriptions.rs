//! `group subscribe`, `group subscriptions` and `group unsubscribe`.

use overlane_daemon::api::{
    GroupReport, SubscribeRequest, SubscriptionReport, SubscriptionStart, UnsubscribeRequest,
    counted, instant, operations as op,
};
use overlane_node::groups::Start;
use overlane_node::home::Home;

use crate::cli::args::Subscribe;
use crate::cli::output::{Done, Failure, Output, Text};
use crate::cli::{request, shell_word};

pub(super) fn subscribe(home: &Home, args: &Subscribe, output: &Output) -> Result<Done, Failure> {
    let Subscribe {
        group,
        name,
        from,
        last,
    } = args;
    let mut asked = SubscribeRequest {
        group: group.clone(),
        name: name.clone(),
        ..SubscribeRequest::default()
    };
    match from {
        _ if last.is_some() => asked.last = *last,
        Start::Since(since_ms) => asked.since_ms = Some(*since_ms),
        Start::Now => asked.from = Some(SubscriptionStart::Now),
        Start::Last => asked.from = Some(SubscriptionStart::Last),
        _ => {}
    }
    let report = request::send(home, op::SUBSCRIBE.with(&asked))?;
    if let Some(since_ms) = report.since_ms {
        super::warn_of_future(since_ms);
    }
    output.answer(&report, |report| {
        let mut text = Text::new(match report.created {
            true => format!("subscribed {} to {group}", report.name),
            false => format!(
                "{} is already subscribed to {group}, and keeps its position",
                report.name
            ),
        });
        let (overlane, name) = (&output.overlane, shell_word(&report.name));
        text.append(fields(report, output)).line(format_args!(
            "to receive its posts: {overlane} recv --namespace {name}"
        ));
        text
    })?;
    Ok(Done::Yes)
}

/// The answer is negative if a subscription has a problem.
pub(super) fn list(home: &Home, group: Option<&str>, output: &Output) -> Result<Done, Failure> {
    let call = op::LIST_SUBSCRIPTIONS.call().optional("group", group);
    let report = request::send(home, call)?;
    output.answer(&report, |report| {
        let mut text = Text::default();
        if report.subscriptions.is_empty() {
            let overlane = &output.overlane;
            text.line(format_args!(
                "no subscriptions; to create one: {overlane} group subscribe GROUP NAME"
            ));
        }
        for subscription in &report.subscriptions {
            text.line(&subscription.name)
                .append(fields(subscription, output));
        }
        text
    })?;
    let is_healthy = report
        .subscriptions
        .iter()
        .all(|subscription| subscription.problem.is_none());
    Ok(if is_healthy { Done::Yes } else { Done::No })
}

pub(super) fn unsubscribe(home: &Home, name: &str, output: &Output) -> Result<Done, Failure> {
    let last = request::send(
        home,
        op::UNSUBSCRIBE.with(&UnsubscribeRequest { name: name.into() }),
    )?;
    output.answer(&last, |last| match last.unread + last.queued {
        0 => format!("unsubscribed {}", last.name),
        lag => format!(
            "unsubscribed {} with {} unhandled; the group keeps its posts",
            last.name,
            counted(lag, "post")
        ),
    })?;
    Ok(Done::Yes)
}

pub(super) fn of_group(home: &Home, group: &GroupReport) -> Vec<SubscriptionReport> {
    let call = op::LIST_SUBSCRIPTIONS.call().param("group", &group.group);
    request::send(home, call)
        .map(|report| report.subscriptions)
        .unwrap_or_default()
}

/// Describes what a subscription never gets if this node leaves the group.
pub(super) fn unread_loss(
    subscriptions: &[SubscriptionReport],
    group: &GroupReport,
) -> Option<String> {
    let behind = subscriptions
        .iter()
        .find(|subscription| subscription.unread > 0)?;
    Some(format!(
        "the subscription {} has yet to get {} of {}; leaving deletes them",
        behind.name,
        counted(behind.unread, "post"),
        group.name
    ))
}

fn fields(report: &SubscriptionReport, output: &Output) -> Text {
    let (overlane, name) = (&output.overlane, shell_word(&report.name));
    let lag = match report.lag {
        Some(lag) => counted(lag, "post"),
        None => format!(
            "unknown, because this node is not in sync with a host; it has {} to handle",
            counted(report.unread + report.queued, "post")
        ),
    };
    let mut text = Text::default();
    text.field("group", report.group_name.as_ref().unwrap_or(&report.group))
        .field("lag", lag)
        .field("acked", counted(report.acked, "post"))
        .detail("in queue", counted(report.queued, "post"));
    if let Some(since_ms) = report.since_ms {
        text.field("since", instant(since_ms));
    }
    let exceptions = [
        (
            "parked",
            report.parked,
            format!("see {overlane} queue list --parked --namespace {name}"),
        ),
        (
            "skipped",
            report.skipped,
            "this node lacks their key or refuses their author".to_owned(),
        ),
        (
            "missed",
            report.missed,
            "retention evicted them first, or they did not arrive in time".to_owned(),
        ),
    ];
    for (label, posts, note) in exceptions.into_iter().filter(|(_, posts, _)| *posts > 0) {
        text.field(label, format_args!("{}; {note}", counted(posts, "post")));
    }
    if let Some(id) = &report.failing {
        text.field(
            "failing",
            format_args!("{id}; to let the other posts pass: {overlane} queue park {id}"),
        );
    }
    if let Some(code) = &report.problem {
        text.field(
            "problem",
            format_args!("{code}; see {overlane} explain {code}"),
        );
    }
    text
}
