//! The node's role in `status` and `peer list`.

use overlane_daemon::api::RoleReport;
pub(super) use overlane_daemon::api::checks::words::role_summary as summary;

use super::output::Text;

/// A leaf's gateway, registrars and refusals, and the linked leaves.
pub(super) fn details(report: &RoleReport) -> Text {
    let mut text = Text::default();
    if let Some(leaf) = report.leaf.as_ref().or(report.detached.as_ref()) {
        text.line(match report.leaf {
            Some(_) => "this node is a leaf:",
            None => "this node cannot link to its ring neighbours, and routes through a gateway:",
        });
        match &leaf.gateway {
            Some(gateway) => text.line(format_args!("  {gateway}  gateway")),
            None => text.line("  no gateway"),
        };
        for registrar in &leaf.registrars {
            text.line(format_args!("  {registrar}  registrar"));
        }
        for cause in &leaf.refusals {
            text.line(format_args!("  {} ({})", cause.message, cause.error));
        }
    }
    if !report.leaves.is_empty() {
        text.line("linked leaves:");
    }
    for leaf in &report.leaves {
        text.line(format_args!("  {leaf}"));
    }
    text
}
