//! `explain TRANSACTION`: the running node's trace of one transaction.

use overlane_core::TransactionDigest;
use overlane_daemon::api::{
    ExplainRequest, FactReport, StoryReport, TransactionReport, operations as op,
};
use overlane_node::home::Home;

use super::super::args::Explain;
use super::super::output::{Done, Failure, Output, Text, span};
use super::super::request;
use super::to_do;
use overlane_daemon::api::{counted, instant};

/// The transaction that the arguments name, if they name one.
pub(super) fn asked(asked: &Explain) -> Option<ExplainRequest> {
    let text = asked.code.as_deref()?;
    if text.contains('/') {
        return None;
    }
    let (of, sequence) = match (text.split_once('#'), asked.sequence) {
        (Some((did, sequence)), None) => (did, Some(sequence.parse().ok()?)),
        (_, sequence) => (text, sequence),
    };
    let is_one = match sequence {
        // The node resolves the peer.
        Some(_) => true,
        None => of.parse::<TransactionDigest>().is_ok(),
    };
    is_one.then(|| ExplainRequest {
        of: of.to_owned(),
        sequence,
        class: asked.class,
    })
}

/// Prints the trace. The exit code is 1 if this node has no record of the transaction.
pub(super) fn explain(
    home: &Home,
    asked: &ExplainRequest,
    output: &Output,
) -> Result<Done, Failure> {
    let report = request::send(home, op::EXPLAIN.with(asked))?;
    output.answer(&report, |report| in_words(report, output))?;
    let known = !report.stories.is_empty() || !report.stores.is_empty();
    Ok(if known { Done::Yes } else { Done::No })
}

fn in_words(report: &TransactionReport, output: &Output) -> Text {
    let mut text = Text::default();
    if report.stories.is_empty() && report.stores.is_empty() {
        text.line("this node has no record of the transaction");
    }
    for story in &report.stories {
        text.append(trace(story, &output.overlane));
    }
    // Sequence leases matter only when there is no trace, or to someone debugging the protocol.
    let relevant =
        |it: &&FactReport| output.verbose || report.stories.is_empty() || it.store != "lease";
    let facts: Vec<_> = report.stores.iter().filter(relevant).collect();
    if !facts.is_empty() {
        text.line("on disk:");
    }
    for fact in facts {
        text.line(format_args!("  {}", fact.says));
        if let Some(stream) = &fact.stream {
            text.detail("  stream", stream);
        }
    }
    if !report.not_known.is_empty() {
        text.line("unknown to this node:");
    }
    for unknown in &report.not_known {
        text.line(format_args!("  {unknown}"));
    }
    if report.forgotten > 0 && (output.verbose || report.stories.is_empty()) {
        let traces = counted(report.forgotten, "older trace");
        text.line(format_args!("{traces} evicted from memory since startup"));
    }
    text
}

fn trace(story: &StoryReport, overlane: &str) -> Text {
    let began_ms = story.steps.first().map_or(0, |it| it.at_ms);
    let mut text = Text::new(format_args!(
        "message {}, first seen {}",
        story.digest,
        instant(began_ms)
    ));
    text.detail("stream", &story.stream)
        .detail("sequence", story.sequence);
    let last = story.steps.len().saturating_sub(1);
    for (at, step) in story.steps.iter().enumerate() {
        if at == last && story.left_out > 0 {
            text.line(format_args!(
                "  … {} omitted",
                counted(story.left_out, "step")
            ));
        }
        let after = format!("+{}", span(step.at_ms.saturating_sub(began_ms)));
        text.line(format_args!("  {after:>8}  {}", step.says));
        if let Some(to_do) = step.code.as_deref().and_then(|code| to_do(code, overlane)) {
            text.line(format_args!("{:12}to do: {to_do}", ""));
        }
    }
    text
}
