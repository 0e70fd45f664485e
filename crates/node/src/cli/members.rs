//! `member`: the members and administrators of a private overlay.

mod directory;
mod table;

use std::collections::BTreeSet;

use overlane_core::Fault;
use overlane_daemon::api::checks::words::{list, size};
use overlane_daemon::api::{
    ExtendInvitationRequest, InvitationReport, MemberReport, MemberRequest, OverlayReport,
    ReadmitRequest, RemoveMemberRequest, RenameMemberRequest, ReplaceMemberRequest,
    RevokeInvitationRequest, SetAsideMailReport, counted, instant, operations as op,
};
use overlane_node::home::{Home, Sources};
use overlane_node::membership::{Invitation, MembershipError};
use serde_json::json;

use super::args::Member;
use super::contacts::tags_column;
use super::output::{Done, Failure, Output, Text, names, notice};
use super::{depths, recovery, request};

const REMOVED: &str = "overlay/removed";

/// Runs a `member` command.
pub(super) fn member(home: &Home, command: &Member, output: &Output) -> Result<Done, Failure> {
    match command {
        Member::List { ping } => {
            let mut report = load(home, true)?;
            if *ping || (output.is_terminal() && table::needs_ping(&report)) {
                report = request::send(home, op::SHOW_OVERLAY.call().param("ping", true))?;
            }
            if report.owner.is_none() {
                return Err(MembershipError::NotPrivate.into());
            }
            if output.is_terminal() && !output.verbose {
                output.text(table::describe(&report, &output.overlane))?;
            } else {
                output.answer(&report, |report| describe(report, output))?;
            }
        }
        Member::Rename { member, name } => {
            let report = request::send(
                home,
                op::RENAME_MEMBER.with(&RenameMemberRequest {
                    member: member.clone(),
                    name: name.clone(),
                }),
            )?;
            output.answer(&report, |_| {
                format!("published the name {}", name.trim().to_lowercase())
            })?;
        }
        Member::Tag { member, tags } => directory::retag(home, member, tags, true, output)?,
        Member::Untag { member, tags } => directory::retag(home, member, tags, false, output)?,
        Member::Replace {
            member,
            keep_ticket,
            url,
            server,
            expires,
        } => {
            let asked = ReplaceMemberRequest {
                member: member.clone(),
                keep_invitation: *keep_ticket,
                lifetime_ms: expires
                    .map(|lifetime| lifetime.as_millis().try_into().unwrap_or(u64::MAX)),
                urls: url.clone(),
                server: server.clone(),
            };
            directory::replace(home, &asked, output)?;
        }
        Member::Import => return directory::import(home, output),
        Member::Accept { name } => directory::accept(home, name.as_deref(), output)?,
        Member::Remove { did, keep_ticket } => {
            let before = self::report(home).ok();
            let body = RemoveMemberRequest {
                member: did.clone(),
                keep_invitation: *keep_ticket,
            };
            let report = request::send(home, op::REMOVE_MEMBER.with(&body))?;
            output.answer(&report, |_| format!("removed {}", did.trim()))?;
            if let Some(before) = &before {
                warn_of_tickets(before, &report, &output.overlane);
            }
            if *keep_ticket && !report.admins.is_empty() {
                notice(
                    "note: a ticket that another node issued stays valid only if it is --shared",
                );
            }
            note_set_aside_mail(&report, did.trim(), output);
            super::groups::tagged::warn_of_waiting(home);
            stranded_notes(home, output).into_iter().for_each(notice);
        }
        Member::Readmit { did, discard_mail } => {
            let body = ReadmitRequest {
                member: did.clone(),
                discard_mail: *discard_mail,
            };
            let report = request::send(home, op::READMIT_MEMBER.with(&body))?;
            output.answer(&report, |_| format!("readmitted {}", did.trim()))?;
            let fate = if *discard_mail {
                "discarded"
            } else {
                "released"
            };
            if let Some(mail) = &report.set_aside_mail {
                note_mail(mail, did.trim(), fate);
            }
        }
        Member::Appoint { did } => {
            let report = request::send(
                home,
                op::APPOINT_ADMIN.with(&MemberRequest {
                    member: did.clone(),
                }),
            )?;
            output.answer(&report, |_| format!("{} is an administrator", did.trim()))?;
        }
        Member::Dismiss { did } => {
            let report = request::send(
                home,
                op::DISMISS_ADMIN.with(&MemberRequest {
                    member: did.clone(),
                }),
            )?;
            output.answer(&report, |_| {
                format!("{} is no longer an administrator", did.trim())
            })?;
            super::groups::tagged::warn_of_waiting(home);
        }
        Member::RecoveryKey { file } => return recovery::create(home, file, output),
        Member::Recover { file, keep } => {
            let done = recovery::recover(home, file, *keep, output)?;
            super::groups::tagged::warn_of_waiting(home);
            return Ok(done);
        }
        Member::Revoke { id } => {
            let id = invitation_id(id)?;
            let report = request::send(
                home,
                op::REVOKE_INVITATION.with(&RevokeInvitationRequest { id: id.clone() }),
            )?;
            output.answer(&report, |_| format!("revoked invitation {id}"))?;
        }
        Member::Extend { id, expires, uses } => {
            let (id, lifetime_ms) = (
                invitation_id(id)?,
                u64::try_from(expires.as_millis()).unwrap_or(u64::MAX),
            );
            let body = ExtendInvitationRequest {
                id: id.clone(),
                lifetime_ms,
                uses: *uses,
            };
            let report = request::send(home, op::EXTEND_INVITATION.with(&body))?;
            output.answer(&report, |report| {
                Text::from_iter(
                    report
                        .invitations
                        .iter()
                        .filter(|issued| issued.id == id)
                        .map(invitation_row),
                )
            })?;
        }
        Member::Leave => leave(home, output)?,
    }
    Ok(Done::Yes)
}

fn leave(home: &Home, output: &Output) -> Result<(), Failure> {
    const REVOKED: &str =
        "any files and objects that only members could use are revoked, and no port is exposed";
    let overlane = &output.overlane;
    let own = home.account_key()?.0.did();
    let owner = home
        .leave_overlay()
        .map_err(Failure::from)
        .map_err(|failure| match failure.code() {
            "overlay/is_owner" => failure.with_remedy(owners_way_out(home, overlane)),
            _ => failure,
        })?;
    output.answer(&json!({"left": owner.to_string()}), |_| {
        if owner == own {
            return Text::from_iter([
                "ended this node's own overlay and its tickets; the node stays closed".to_owned(),
                REVOKED.to_owned(),
            ]);
        }
        Text::from_iter([
            format!("left the private overlay of {owner}; the node stays closed"),
            REVOKED.to_owned(),
            format!("its members refuse this node; stop dialling them: {overlane} peer drop URL"),
        ])
    })
}

/// Carries out `--open`, which a running node cannot follow.
pub(super) fn make_open(home: &Home) -> Result<(), Failure> {
    match request::send_if_running(home, op::STATUS)? {
        Some(status) if status.open => Ok(()),
        Some(_) => {
            let message = "the node is running, and is not open";
            Err(Failure::new("overlay/closed", Fault::Usage, message))
        }
        None => Ok(home.make_open(&home.settings(&Sources::of_process())?)?),
    }
}

/// Fails if the node links to nobody without an invitation, so that a peer is not saved in vain.
pub(super) fn refuse_closed(home: &Home) -> Result<(), Failure> {
    let report = report(home)?;
    if report.role == "closed" || (report.role == "owner" && report.members.is_empty()) {
        return Err(MembershipError::Closed.into());
    }
    Ok(())
}

/// The node refuses a ticket of another overlay in the same words, whether it is a member or the owner.
pub(super) fn explain_refused_join(failure: Failure, home: &Home, output: &Output) -> Failure {
    const CODE: &str = "overlay/already_joined";
    if failure.code() != CODE || !report(home).is_ok_and(|report| report.role == "owner") {
        return failure;
    }
    let message = "this node owns a private overlay, and can be in only one";
    Failure::new(CODE, Fault::Usage, message).with_remedy(owners_way_out(home, &output.overlane))
}

/// What an owner can do to be in another overlay, or in none.
fn owners_way_out(home: &Home, overlane: &str) -> String {
    const OTHER_HOME: &str = "use another home with --home";
    let members = report(home)
        .map(|report| report.members)
        .unwrap_or_default();
    let count = members
        .iter()
        .filter(|member| member.state == "member")
        .count();
    if count > 0 {
        let members = counted(count, "other member");
        format!(
            "{OTHER_HOME}, because the overlay has {members}; its owner can leave only after removing them all"
        )
    } else if !home.membership_path().exists() {
        format!(
            "{OTHER_HOME}, or first run `{overlane} start`, so that the node learns of its members"
        )
    } else if home.restore_review().is_some() {
        format!(
            "{OTHER_HOME}; if nobody has joined since the backup, run `{overlane} restore --confirm` and this command again"
        )
    } else {
        format!(
            "its members are all removed, so run `{overlane} stop`, `{overlane} member leave` and this command again"
        )
    }
}

/// The node's view of its overlay, from the daemon or else from the home.
pub(super) fn report(home: &Home) -> Result<OverlayReport, Failure> {
    load(home, false)
}

/// `is_detailed` includes everything that the node knows about each member.
pub(super) fn load(home: &Home, is_detailed: bool) -> Result<OverlayReport, Failure> {
    let call = op::SHOW_OVERLAY
        .call()
        .optional("brief", (!is_detailed).then_some(true));
    let running = request::send_if_running(home, call)?;
    if let Some(report) = running {
        return Ok(report);
    }
    super::standby::refresh_files(home)?;
    let membership = home.membership(&home.settings(&Sources::of_process())?)?;
    let report = OverlayReport::of(membership.as_ref());
    let Some(membership) = membership.filter(|membership| is_detailed && !membership.is_closed())
    else {
        return Ok(report);
    };
    // `contact list` reports damaged contacts.
    let contacts = names::load(home).unwrap_or_default().list();
    Ok(report.detailed(home.members(&membership, &contacts), &contacts))
}

/// Says how much mail a removal sets aside. Its sender may have been told that it can leave.
pub(super) fn note_set_aside_mail(report: &OverlayReport, member: &str, output: &Output) {
    if let Some(mail) = &report.set_aside_mail {
        note_set_aside(mail, member, output);
    }
}

fn note_set_aside(mail: &SetAsideMailReport, member: &str, output: &Output) {
    note_mail(mail, member, "set aside");
    if let Some(expires_ms) = mail.expires_ms {
        notice(format_args!(
            "note: the first expires on {}; until then, `{} member readmit {}` releases the mail",
            instant(expires_ms),
            output.overlane,
            mail.from
        ));
    }
}

fn note_mail(mail: &SetAsideMailReport, member: &str, fate: &str) {
    if mail.mails > 0 {
        notice(format_args!(
            "{fate} {} ({}) from {member} to {}",
            counted(mail.mails, "uncollected mail"),
            size(mail.bytes),
            list(mail.to.iter().map(|did| names::label(did)), ", ")
        ));
    }
    if mail.partial {
        notice(format_args!(
            "warning: a server did not answer; any mail that it has from {member} is {fate} once it learns of this"
        ));
    }
}

/// A removed member can make a new account, and join with any open ticket that it has.
fn warn_of_tickets(before: &OverlayReport, after: &OverlayReport, overlane: &str) {
    let is_removed = |member: &&MemberReport| member.state == "removed";
    let was_removed = |did: &str| {
        before
            .members
            .iter()
            .filter(is_removed)
            .any(|member| member.did == did)
    };
    let mut removed = Vec::from_iter(after.members.iter().filter(is_removed));
    // A repeated command removes nobody, and warns of all earlier removals.
    let is_repeat = removed.iter().all(|member| was_removed(&member.did));
    removed.retain(|member| is_repeat || !was_removed(&member.did));
    let is_theirs = |issued: &InvitationReport| {
        removed.iter().any(|member| {
            issued.admitted.contains(&member.did) || member.ticket.as_ref() == Some(&issued.id)
        })
    };
    let open = removed.iter().flat_map(|member| &member.open_invitations);
    for id in BTreeSet::from_iter(open) {
        notice(format_args!(
            "warning: the removed member's ticket is still open, so it can join again with a new account; \
             to prevent that: {overlane} member revoke {id}"
        ));
    }
    for issued in &before.invitations {
        let is_closed =
            (after.invitations.iter()).any(|kept| kept.id == issued.id && kept.expires_ms == 0);
        if issued.state == "open" && is_closed {
            notice(format_args!(
                "note: this also closed its shared ticket, which gives tags; to reopen it: {overlane} member extend {} --expires 365d",
                issued.id
            ));
        }
        let is_revoked = after.invitations.iter().all(|kept| kept.id != issued.id);
        if issued.state == "open" && is_revoked && is_theirs(issued) {
            notice(format_args!(
                "note: this also revoked its ticket {}, which had uses left; other members stay, \
                 but newcomers need a new ticket: {overlane} invite",
                issued.id
            ));
        }
    }
    if !is_repeat && !after.admins.is_empty() && !before.invitations.iter().any(is_theirs) {
        notice(
            "note: if another node admitted it with a --shared ticket, that node closes a ticket with tags once it learns of this; \
             any other admits a new account until `member revoke` runs there",
        );
    }
}

fn stranded_notes(home: &Home, output: &Output) -> Vec<String> {
    let report = depths::of_running(home).ok().flatten();
    let mut waiting = report.unwrap_or_default().destinations;
    waiting.retain(|it| it.problem.as_deref() == Some(REMOVED));
    let notes = waiting.iter().map(|backlog| {
        format!(
            "note: messages to removed members stay in the outbox ({}); {}",
            depths::backlog(backlog),
            depths::move_or_cancel(&backlog.to, &output.overlane)
        )
    });
    notes.collect()
}

/// Whether the member is online, its version, its backlog and its tags, as columns.
fn details(member: &MemberReport, report: &OverlayReport) -> String {
    let is_refused = report
        .refused
        .iter()
        .any(|refused| refused.did == member.did);
    let state = match member.online {
        _ if member.state == "removed" => "",
        Some(_) => "offline, ",
        None => "unknown, ",
    };
    let seen = match member.last_seen_ms {
        _ if is_refused && member.state != "removed" => "refused".to_owned(),
        _ if member.linked => "online".to_owned(),
        _ if member.online == Some(true) => "online via a relay".to_owned(),
        Some(at_ms) => format!("{state}last seen {}", instant(at_ms)),
        None => format!("{state}not seen"),
    };
    let width = "offline, last seen ".len() + instant(0).len();
    let version = member.version.as_deref().unwrap_or("-");
    let backlog = member.backlog.map_or("-".to_owned(), |it| it.to_string());
    let tags = tags_column(&member.tags);
    let is_other = |claimed: &&String| {
        Some(*claimed) != member.name.as_ref()
            && Some(claimed.to_lowercase()) != member.published_name
    };
    let claim = claim_column(member.claimed_name.as_ref().filter(is_other));
    let moved = member
        .moved_name
        .as_ref()
        .map(|name| format!("  name {name} has moved here; see `member accept`"))
        .unwrap_or_default();
    let note = match member.answers {
        _ if member.own && member.published_name.is_some() => "  this node",
        Some(false) => "  no answer",
        _ => "",
    };
    let confined = if member.confined { "  confined" } else { "" };
    let contested = (member.contested_name.as_ref())
        .map(|name| format!("  name {name} is contested; see `member rename`"))
        .unwrap_or_default();
    format!(
        "  {seen:width$}  version {version:6}  backlog {backlog}{tags}{confined}{claim}{contested}{moved}{note}"
    )
}

fn claim_column(name: Option<&String>) -> String {
    name.map(|name| format!("  calls itself {name}"))
        .unwrap_or_default()
}

/// The id of an invitation that is given as its id or as its ticket.
fn invitation_id(text: &str) -> Result<String, Failure> {
    let text = super::tickets::unwrapped(text);
    Ok(match Invitation::is_invitation(&text) {
        true => text.parse::<Invitation>()?.id().to_string(),
        false => text.to_lowercase(),
    })
}

fn invitation_row(issued: &InvitationReport) -> String {
    let (id, used, uses) = (&issued.id, issued.admitted.len(), issued.uses);
    let (state, expiry) = match issued.expires_ms {
        0 => ("closed", "closed by a restore or a removal".to_owned()),
        at_ms => (
            issued.state.as_str(),
            format!("valid until {}", instant(at_ms)),
        ),
    };
    let confined = if issued.confined { ", confined" } else { "" };
    let shared = if issued.shared { ", shared" } else { "" };
    let tags = tags_column(&issued.tags);
    format!("invitation {id}  {state:<7}  {used} of {uses} uses, {expiry}{shared}{confined}{tags}")
}

fn guest_of(issued: &InvitationReport) -> String {
    issued
        .name
        .as_ref()
        .map(|name| format!(", for {name}"))
        .unwrap_or_default()
}

fn describe(report: &OverlayReport, output: &Output) -> Text {
    let of_owner = report
        .owner_status
        .as_ref()
        .map(|owner| details(owner, report))
        .unwrap_or_default();
    let mut lines = Vec::from_iter(
        report
            .owner
            .iter()
            .map(|did| format!("{did}  owner{of_owner}")),
    );
    lines.extend(report.members.iter().map(|it| {
        let is_admin = it.state == "member" && report.admins.contains(&it.did);
        let state = if is_admin { "admin" } else { it.state.as_str() };
        let since = instant(it.since_ms);
        format!(
            "{}  {state:<7}  since {since}{}",
            it.did,
            details(it, report)
        )
    }));
    for issued in &report.invitations {
        let mut row = invitation_row(issued);
        // A script may search the list for a name to learn whether that member has joined.
        if output.is_terminal() {
            row += &guest_of(issued);
        }
        lines.push(row);
    }
    lines.extend(
        report
            .recovery_key
            .iter()
            .map(|it| format!("recovery key {it}")),
    );
    lines.into_iter().chain(restrictions(report)).collect()
}

/// The nodes that this one refuses, and why it is refused itself.
fn restrictions(report: &OverlayReport) -> Vec<String> {
    let mut lines = Vec::from_iter(report.refused.iter().map(|refused| {
        let (time, claim) = (
            instant(refused.at_ms),
            claim_column(refused.claimed_name.as_ref()),
        );
        format!(
            "refused {} at {time} ({}){claim}",
            refused.did, refused.error
        )
    }));
    if report.confined {
        lines.push(
            "this node accepts messages only from the owner and the administrators".to_owned(),
        );
    }
    if report.role == "invited" {
        lines.push("this node has not been admitted yet".to_owned());
    }
    lines.extend(report.refusal.iter().map(|cause| {
        format!(
            "the last dial was refused: {} ({})",
            cause.message, cause.error
        )
    }));
    lines
}
