//! `member list` on a terminal: an aligned table within 80 columns.

use std::time::UNIX_EPOCH;

use overlane_daemon::api::{MemberReport, OverlayReport, counted};
use unicode_width::UnicodeWidthStr;

use crate::cli::output::{Text, names, span, wrap};

const COLUMNS: usize = 80;

/// A DID fits. A wider name pushes the rest of its row to the next line.
const NAME_COLUMNS_MAX: usize = 40;

/// In a larger overlay, only `--ping` checks who answers. This many pings are sent at once.
const PINGED_MAX: usize = 64;

/// Whether the list should check who answers without being asked.
pub(super) fn needs_ping(report: &OverlayReport) -> bool {
    report.running
        && report
            .members
            .iter()
            .filter(|member| member.state != "removed")
            .count()
            <= PINGED_MAX
}

pub(super) fn describe(report: &OverlayReport, overlane: &str) -> Text {
    // The owner's own report has no entry for it.
    let mut own = MemberReport::default();
    own.did.extend(report.owner.clone());
    own.own = true;
    let owner = report.owner_status.as_ref().unwrap_or(&own);
    let members = Vec::from_iter([owner].into_iter().chain(&report.members));
    let mut rows = vec![["NAME", "ROLE", "STATUS", ""].map(str::to_owned)];
    rows.extend(members.iter().map(|member| row(member, report)));
    let mut text = align(&rows);

    let mut notes = Vec::new();
    for name in members
        .iter()
        .filter_map(|member| member.moved_name.as_ref())
    {
        notes.push(format!(
            "the name {name} has moved; to use it: {overlane} member accept {name}"
        ));
    }
    for issued in report
        .invitations
        .iter()
        .filter(|issued| issued.state != "used" || issued.shared)
    {
        let state = match issued.expires_ms {
            0 => "closed".to_owned(),
            at_ms if issued.state == "open" => {
                format!("open for {}", span(at_ms.saturating_sub(now_ms())))
            }
            _ => issued.state.clone(),
        };
        let guest = super::guest_of(issued);
        notes.push(format!(
            "invitation {}  {} of {}, {state}{guest}",
            issued.id,
            issued.admitted.len(),
            counted(issued.uses, "use")
        ));
    }
    notes.extend(
        super::restrictions(report)
            .iter()
            .map(|line| names::in_message(line)),
    );
    notes.push("--verbose adds dates, versions and used invitations".to_owned());
    text.line("");
    for note in notes {
        text.append(Text::from_iter(wrap(&note, COLUMNS)));
    }
    text
}

fn now_ms() -> u64 {
    UNIX_EPOCH
        .elapsed()
        .map_or(0, |now| now.as_secs().saturating_mul(1_000))
}

fn row(member: &MemberReport, report: &OverlayReport) -> [String; 4] {
    let role = if report.owner.as_ref() == Some(&member.did) {
        "owner"
    } else if member.state == "member" && report.admins.contains(&member.did) {
        "admin"
    } else {
        &member.state
    };
    let name = names::label(&member.did);
    let mut remarks = Vec::new();
    if let Some(count @ 1..) = member.backlog {
        remarks.push(format!("backlog {count}"));
    }
    if let Some(name) = &member.contested_name {
        remarks.push(format!("name {name} is contested"));
    }
    if member.confined {
        remarks.push("confined".to_owned());
    }
    // A name that a tag has generated contains the start of the DID.
    if let Some((prefix, claimed)) = member.did.get(..8).zip(member.claimed_name.as_ref())
        && name.contains(prefix)
    {
        remarks.push(format!("calls itself {claimed}"));
    }
    if !member.tags.is_empty() {
        remarks.push(format!("tags {}", member.tags.join(" ")));
    }
    [
        name,
        role.to_owned(),
        presence(member, report),
        remarks.join(", "),
    ]
}

fn presence(member: &MemberReport, report: &OverlayReport) -> String {
    let state = match member.online {
        _ if member.own => return "this node".to_owned(),
        _ if member.state == "removed" => return String::new(),
        _ if report
            .refused
            .iter()
            .any(|refused| refused.did == member.did) =>
        {
            "refused"
        }
        Some(true) => return "online".to_owned(),
        Some(false) => "offline",
        None => "unknown",
    };
    match member.last_seen_ms {
        Some(at_ms) => format!(
            "{state}, seen {} ago",
            span(now_ms().saturating_sub(at_ms).max(2_000))
        ),
        None => state.to_owned(),
    }
}

fn align(rows: &[[String; 4]]) -> Text {
    let name_width = rows
        .iter()
        .map(|[name, ..]| name.width())
        .fold(0, usize::max)
        .min(NAME_COLUMNS_MAX);
    let status_width = rows
        .iter()
        .map(|[.., status, _]| status.len())
        .fold(0, usize::max);
    let mut text = Text::default();
    for [name, role, status, remarks] in rows {
        let mut name = name.as_str();
        if name.width() > name_width {
            text.line(std::mem::take(&mut name));
        }
        let padding = " ".repeat(name_width - name.width());
        let cells = format!("{name}{padding}  {role:7}  {status:status_width$}  ");
        if cells.width() + remarks.width() <= COLUMNS || remarks.is_empty() {
            text.line((cells + remarks).trim_end());
        } else {
            text.line(cells.trim_end())
                .append(Text::from_iter(wrap(&format!("  {remarks}"), COLUMNS)));
        }
    }
    text
}
