//! `ref list | show | ticket | drop | revoke | peers | release`: the references that the running node stores.

use overlane_core::Fault;
use overlane_daemon::api::{
    DropRequest, ReferencePeerReport, ReferencePeersReport, ReferenceReport, ReferencesReport,
    ReleasePeerRequest, RevokeRequest, TicketRequest, counted, operations as op,
};
use overlane_node::home::Home;

use super::args::Refs;
use super::output::{Done, Failure, Output, Text, notice, size, span};
use super::request;

pub(super) fn refs(home: &Home, asked: &Refs, output: &Output) -> Result<Done, Failure> {
    match *asked {
        Refs::List => output.answer(&stored(home)?, |report| list(report, output))?,
        Refs::Show { number } => output.answer(&find(home, number)?, |it| details(it, output))?,
        Refs::Ticket { number } => {
            let report = request::send(home, op::SHARE_TICKET.with(&TicketRequest::new(number)))?;
            output.answer(&report, |report| Text::new(&report.ticket))?;
            if let Some(reason) = &report.unavailable {
                notice(format_args!(
                    "warning: it cannot be fetched at present: {reason}"
                ));
            }
        }
        Refs::Drop { number } => {
            let dropped = request::send(home, op::DROP_REFERENCE.with(&DropRequest { number }))?;
            output.answer(&dropped, |_| format!("Dropped reference {number}."))?;
        }
        Refs::Peers => output.answer(&request::send(home, op::LIST_REFERENCE_PEERS)?, peers)?,
        Refs::Release { ref peer } => {
            let released = request::send(
                home,
                op::RELEASE_REFERENCE_PEER.with(&ReleasePeerRequest::new(peer)),
            )?;
            output.answer(&released, |peer| {
                format!("Released {}: {}.", peer.did, shared_with(peer))
            })?;
        }
        Refs::Revoke {
            number,
            hard,
            ref reason,
        } => {
            let reason = reason.clone();
            let asked = RevokeRequest {
                number,
                hard,
                reason,
            };
            let revoked = request::send(home, op::REVOKE_REFERENCE.with(&asked))?;
            output.answer(&revoked, |revoked| match revoked.holders.len() {
                0 => format!("Revoked reference {number}."),
                holders => format!(
                    "Revoked reference {number}. {} will be notified when reachable.",
                    counted(holders, "holder")
                ),
            })?;
        }
    }
    Ok(Done::Yes)
}

fn peers(report: &ReferencePeersReport) -> Text {
    if report.peers.is_empty() {
        return Text::new("No peer shares references with this node.");
    }
    let line = |peer: &ReferencePeerReport| {
        let state = match peer.absent_ms {
            Some(absent_ms) => format!("absent for {}", span(absent_ms)),
            None if peer.silent => "not responding".to_owned(),
            None => "online".to_owned(),
        };
        format!("{}  {state}  {}", peer.did, shared_with(peer))
    };
    report.peers.iter().map(line).collect()
}

fn shared_with(peer: &ReferencePeerReport) -> String {
    let calls = counted(peer.calls_in + peer.calls_out, "unanswered call");
    format!(
        "{} given, {} received, {calls}",
        counted(peer.exports, "reference"),
        peer.imports
    )
}

fn find(home: &Home, number: u64) -> Result<ReferenceReport, Failure> {
    let found = stored(home)?
        .references
        .into_iter()
        .find(|it| it.number == number);
    found.ok_or_else(|| {
        let message = format!("there is no reference {number}");
        Failure::new("refs/not_kept", Fault::Usage, message)
    })
}

fn stored(home: &Home) -> Result<ReferencesReport, Failure> {
    request::send(home, op::LIST_REFERENCES)
}

fn list(report: &ReferencesReport, output: &Output) -> Text {
    if report.references.is_empty() {
        return Text::new(format!(
            "No references. To share a file or folder: {} share PATH",
            output.overlane
        ));
    }
    report.references.iter().map(summary).collect()
}

fn summary(one: &ReferenceReport) -> String {
    let file = one
        .file
        .as_ref()
        .map(|file| format!("  {}  {}", file.name, size(file.size)));
    let whose = match (&one.from, one.holders.len()) {
        (Some(from), _) => format!("  from {from}"),
        (None, 0) => String::new(),
        (None, holders) => format!("  {}", counted(holders, "holder")),
    };
    let reason = one.reason.as_ref().map(|why| format!(": {}", why.text));
    let (file, reason) = (file.unwrap_or_default(), reason.unwrap_or_default());
    let (number, kind, state) = (one.number, &one.kind, &one.state);
    format!("{number:>4}  {kind:<8}{file}{whose}  {state}{reason}")
}

fn details(one: &ReferenceReport, output: &Output) -> Text {
    let mut text = Text::new(format!(
        "Reference {}: {}, {}",
        one.number, one.kind, one.state
    ));
    if let Some(why) = &one.reason {
        text.field("reason", &why.text).detail("code", why.number);
    }
    if let Some(file) = &one.file {
        text.field("name", &file.name)
            .field("size", size(file.size))
            .field("hash", &file.hash);
        if let Some(path) = &file.path {
            text.field("path", path);
        }
    }
    if let Some(from) = &one.from {
        text.field("owner", from);
    }
    for holder in &one.holders {
        text.field("holder", holder);
    }
    if one.own {
        text.detail("tickets", one.tickets);
    }
    if one.kind == "shared" && one.state == "live" {
        text.line(format_args!(
            "To print its ticket: {} ref ticket {}",
            output.overlane, one.number
        ));
    }
    text
}
