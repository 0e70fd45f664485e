//! `group retention`: shows and sets the limits of one group.

use overlane_daemon::api::{RetentionRequest, counted, operations as op};
use overlane_node::home::Home;

use crate::cli::args::GroupLimits;
use crate::cli::output::{Done, Failure, Output, Text, notice, size, span};
use crate::cli::request;

pub(super) fn retention(home: &Home, args: GroupLimits, output: &Output) -> Result<Done, Failure> {
    let mut asked = RetentionRequest::default();
    (asked.group, asked.reset) = (args.group, args.reset);
    asked.keep_ms =
        (args.keep).map(|keep| u64::try_from(keep.duration.as_millis()).unwrap_or(u64::MAX));
    (asked.keep_posts, asked.keep_max_bytes) = (args.posts, args.max_bytes);
    asked.keep_latest = args.keep_latest;
    if let Some(keep_ms) = asked
        .keep_ms
        .filter(|_| args.keep.is_some_and(|keep| !keep.has_unit))
    {
        notice(format_args!(
            "warning: --keep without a unit is in seconds, which makes {}; write days as 30d",
            span(keep_ms)
        ));
    }
    let explain = |failure: Failure| match failure.code() {
        "api/bad_request" => failure
            .with_remedy("give a limit within its range in `overlane group retention --help`"),
        _ => failure,
    };
    let report = request::send(home, op::RETENTION.with(&asked)).map_err(explain)?;
    output.answer(&report, |report| {
        let mut text = Text::new(format_args!("the limits of {} on this node", asked.group));
        for (label, key, value) in [
            ("age", "keep_ms", report.keep_ms.map_or_else(|| "no limit".to_owned(), span)),
            ("posts", "keep_posts", report.keep_posts.to_string()),
            ("size", "keep_max_bytes", size(report.keep_max_bytes)),
        ] {
            match report.inherited.iter().any(|inherited| inherited == key) {
                true => text.field(label, format_args!("{value}, from groups.{key}")),
                false => text.field(label, value),
            };
        }
        if report.refuses {
            text.field("when full", "refuses authors who have used their share; set --posts or --max-bytes to evict instead");
        }
        if report.keep_latest {
            let source = if report.latest_from_host {
                ", as on the host"
            } else {
                ""
            };
            text.field(
                "latest",
                format_args!("each member's last post does not expire{source}"),
            );
        }
        if report.evicting > 0 {
            text.field(
                "evicting",
                format_args!(
                    "about {} to go; this command shows the progress",
                    counted(report.evicting, "post")
                ),
            );
        }
        text
    })?;
    Ok(Done::Yes)
}
