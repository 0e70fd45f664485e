//! `join`: adds a ticket's node as a peer and reports whether the node linked.

use std::time::Duration;

use overlane_core::overlay::Invitation;
use overlane_core::ring::Ticket;
use overlane_core::{Coded, Fault};
use overlane_daemon::api::{
    AwaitJoinRequest, Cause, Client, FaultName, JoinOverlayRequest, JoinStatusReport, PeerChanged,
    PeerRequest, TicketContactRequest, operations as op,
};
use overlane_node::contacts::{ticket_name, valid_name};
use overlane_node::home::{Home, Sources};
use overlane_node::membership::{Denied, MembershipError, check_ticket};
use serde::Serialize;

use super::config::config;
use super::dials::{announcing, code_in, remedy};
use super::explain::CliCode;
use super::output::{Done, Failure, Output, Text, names, notice};
use super::{ask, members, peers, request, team};

#[derive(Serialize)]
pub(super) struct Joined {
    pub(super) did: String,
    urls: Vec<String>,
    changed: bool,
    running: bool,
    /// Whether the ticket is an invitation to a private overlay.
    private: bool,
    /// Whether this node had been admitted to that overlay before.
    was_member: bool,
    /// `None` if no daemon runs or the caller did not wait.
    linked: Option<bool>,
    /// Whether it is linked, or had joined before and the other node is only unreachable.
    pub(super) joined: bool,
    /// The ticket that the daemon is to wait for.
    #[serde(skip)]
    ticket: String,
    /// Whether the ticket's issuer dials this node.
    #[serde(skip)]
    is_server: bool,
    /// Whether the overlay may publish names to this node.
    #[serde(skip)]
    may_get_names: bool,
    /// Why there is no link.
    failure: Option<FailedDial>,
}

#[derive(Serialize)]
struct FailedDial {
    url: String,
    error: String,
    fault: FaultName,
    message: String,
    next: Option<String>,
}

/// A ticket from `invite`, to an open network or a private overlay.
pub(super) struct NodeTicket {
    pub(super) node: Ticket,
    pub(super) invitation: Option<Invitation>,
}

impl NodeTicket {
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let invitation = Invitation::is_invitation(text)
            .then(|| text.parse::<Invitation>())
            .transpose()?;
        let node = match &invitation {
            Some(invitation) => invitation.ticket().clone(),
            None => text.parse()?,
        };
        Ok(Self { node, invitation })
    }

    /// Its addresses, which are one peer.
    pub(super) fn url(&self) -> Result<String, Failure> {
        peers::named(&self.node.urls.join(","))
    }

    /// Whether its addresses are the invited node's own, which the issuer dials.
    pub(super) fn is_for_server(&self) -> bool {
        self.invitation
            .as_ref()
            .is_some_and(Invitation::is_for_server)
    }

    /// Refuses an invitation beside `--open`.
    pub(super) fn require_open(&self) -> Result<(), Failure> {
        if self.invitation.is_none() {
            return Ok(());
        }
        let message = "the ticket is for a private overlay, whose members are never open";
        Err(Failure::of(CliCode::Usage, message).with_remedy("leave out --open"))
    }
}

/// Keeps a link to the node of a ticket from now on, and waits up to `wait_s` for it.
pub(super) fn join(
    home: &Home,
    ticket: &str,
    opens: bool,
    wait_s: u64,
    output: &Output,
) -> Result<Done, Failure> {
    let ticket = NodeTicket::parse(ticket)?;
    if opens {
        ticket.require_open()?;
        check(home, &ticket.node)?;
        members::make_open(home)?;
    }
    let mut joined = Joined::save(home, &ticket, output)?;
    if joined.running {
        joined.await_link(home, wait_s, output)?;
    }
    output.answer(&joined, |joined| describe(joined, output))?;
    joined.welcome(home, output);
    Ok(joined.done())
}

impl Joined {
    /// Saves the ticket's peer, invitation and name, through the daemon if one runs.
    pub(super) fn save(home: &Home, ticket: &NodeTicket, output: &Output) -> Result<Self, Failure> {
        check(home, &ticket.node)?;
        if ticket.invitation.is_none() {
            members::refuse_closed(home)?;
        }
        let url = ticket.url()?;
        let listen = config(home)?.listen;
        let saved = home.read_membership().ok().flatten();
        let was_member = ticket.invitation.is_some()
            && saved.is_some_and(|saved| saved.is_admitted() && !saved.is_alone());
        let answer = match &ticket.invitation {
            Some(invitation) => accept(home, invitation)
                .map_err(|failure| members::explain_refused_join(failure, home, output))?,
            None => request::send_if_running(
                home,
                op::ADD_PEER.with(&PeerRequest { url: url.clone() }),
            )?,
        };
        let running = answer.is_some();
        let changed = match answer {
            Some(answer) => answer.changed,
            None if ticket.is_for_server() => !was_member,
            None => peers::add_without_daemon(home, &url)?,
        };
        if running && config(home)?.listen != listen {
            let overlane = &output.overlane;
            notice(format_args!(
                "warning: the node answers at {url} only after: {overlane} stop, then {overlane} start"
            ));
        }
        if ticket.invitation.is_none() {
            save_name(home, &ticket.node, running, output);
        }
        Ok(Self {
            did: ticket.node.did.to_string(),
            urls: url.split(',').map(str::to_owned).collect(),
            changed,
            running,
            private: ticket.invitation.is_some(),
            was_member,
            linked: None,
            joined: false,
            ticket: match &ticket.invitation {
                Some(invitation) if invitation.is_for_server() => invitation.to_string(),
                _ => ticket.node.to_string(),
            },
            is_server: ticket.is_for_server(),
            may_get_names: ticket
                .invitation
                .as_ref()
                .is_some_and(|invitation| !invitation.is_confining()),
            failure: None,
        })
    }

    /// Waits up to `wait_s` for the running node's first dial.
    pub(super) fn await_link(
        &mut self,
        home: &Home,
        wait_s: u64,
        output: &Output,
    ) -> Result<(), Failure> {
        self.running = true;
        if wait_s == 0 {
            return Ok(());
        }
        let client = Client::of(home);
        let body = AwaitJoinRequest {
            ticket: self.ticket.to_owned(),
            wait_ms: Some(wait_s.saturating_mul(1_000)),
        };
        let call = client.send(op::AWAIT_JOIN.with(&body));
        let status: JoinStatusReport =
            request::wait_for(announcing(Duration::from_secs(wait_s), output, call))?;
        let linked = status.failure.is_none();
        self.linked = Some(linked);
        self.joined = status.joined;
        self.failure = status
            .failure
            .map(|cause| failed_dial(self.urls.join(","), &cause, output));
        Ok(())
    }

    pub(super) fn welcome(&self, home: &Home, output: &Output) {
        if self.linked == Some(true) && self.may_get_names {
            team::welcome(home, output);
        }
    }

    /// Whether it is still unknown which name the overlay gives this node.
    pub(super) fn awaits_name(&self) -> bool {
        self.may_get_names && self.linked != Some(true)
    }

    pub(super) fn done(&self) -> Done {
        match self.linked {
            Some(false) => Done::No,
            _ => Done::Yes,
        }
    }
}

/// Makes the name in an open node's ticket a contact. A failure is only a warning, because the link needs no name.
pub(super) fn save_name(home: &Home, ticket: &Ticket, running: bool, output: &Output) {
    let Some(name) = ticket_name(ticket) else {
        return;
    };
    let save = || -> Result<(), Failure> {
        let name = valid_name(&name)?;
        if running {
            let asked = TicketContactRequest {
                ticket: ticket.to_string(),
            };
            request::send_if_running(home, op::ADD_TICKET_CONTACT.with(&asked))?;
        } else {
            let home = home.lock_for_editing()?;
            let known = home.neighbours().iter().map(|it| it.did).collect();
            let contacts = names::load(&home)?;
            ask(async { Ok(contacts.add_from(ticket, known).await?) })?;
        }
        let list = names::load(home)?.list();
        if list.get(ticket.did).is_some() {
            return Ok(());
        }
        let message = format!("{name} already identifies another node");
        Err(Failure::new("contact/name_taken", Fault::Usage, message))
    };
    if let Err(failure) = save() {
        let (cause, overlane, did) = (failure.message(), &output.overlane, ticket.did);
        notice(format_args!(
            "warning: the name in the ticket was not saved: {cause}; choose one: {overlane} contact add NAME {did}"
        ));
    }
}

/// Saves an invitation. A running daemon also adds its owner as a peer, and says so.
fn accept(home: &Home, invitation: &Invitation) -> Result<Option<PeerChanged>, Failure> {
    let ticket = invitation.to_string();
    let answer =
        request::send_if_running(home, op::JOIN_OVERLAY.with(&JoinOverlayRequest { ticket }))?;
    if answer.is_none() {
        home.accept_invitation(invitation, &home.settings(&Sources::of_process())?)?;
    }
    Ok(answer)
}

/// Refuses a ticket that this node can never use.
pub(super) fn check(home: &Home, ticket: &Ticket) -> Result<(), Failure> {
    home.require_account()?;
    let (own, network) = (home.account_key()?.0.did(), config(home)?.network);
    check_ticket(ticket, network, own).map_err(|error| match error {
        MembershipError::OtherNetwork { invited, .. } => Failure::from(error).and(format_args!(
            "create a node with `overlane --home DIR init --network {invited}`"
        )),
        error => error.into(),
    })
}

fn failed_dial(url: String, cause: &Cause, output: &Output) -> FailedDial {
    // A private overlay's reason says more than that the peer refused.
    let reason = code_in(&cause.message).filter(|code| code.starts_with("overlay/"));
    let next = if cause.error == "link/other_signer" {
        Some("remove it with `peer drop`, and ask for a new ticket".to_owned())
    } else {
        remedy(cause, output)
    };
    let passes = |code| {
        [Denied::Full, Denied::Unavailable]
            .iter()
            .any(|denial| denial.code() == code)
    };
    let fault = match reason {
        None | Some(Denied::ISSUER_OFFLINE) => Fault::Unreachable,
        Some(code) if passes(code) => Fault::RefusedByBound,
        Some(_) => Fault::Rejected,
    };
    FailedDial {
        url,
        fault: fault.into(),
        error: reason.unwrap_or(&cause.error).to_owned(),
        message: cause.message.clone(),
        next,
    }
}

pub(super) fn describe(joined: &Joined, output: &Output) -> Text {
    let overlane = &output.overlane;
    let did = &joined.did;
    let goal = match joined.private {
        true => format!("the private overlay of {did}"),
        false => format!("the network of {did}"),
    };
    let failure = joined.failure.as_ref();
    let is_waiting = failure.is_some_and(|failure| failure.error == Denied::ISSUER_OFFLINE);
    let mut lines = vec![match (joined.linked, joined.running) {
        _ if is_waiting && joined.is_server => format!(
            "waiting for the ticket's issuer, {did}, to dial {}; check that it runs, and that this port is open",
            joined.urls.join(",")
        ),
        _ if is_waiting => format!("waiting for the ticket's issuer, {did}, which is offline"),
        (None, true) if joined.is_server => {
            format!("joining {goal}; check the link with: {overlane} status")
        }
        (Some(true), _) if joined.was_member => format!(
            "had already joined {goal}; a new ticket stays unused, unless this node had been removed"
        ),
        (Some(true), _) => format!("joined {goal}"),
        (Some(false), _) => {
            format!("not linked to {did}; the peer is saved and the node keeps dialling")
        }
        (None, true) => format!("joining {goal}; check the link with: {overlane} peer list"),
        (None, false) => {
            format!("saved the ticket; to join {goal}, start the node: {overlane} start")
        }
    }];
    if is_waiting {
        lines.push(format!(
            "this node then joins by itself, also after a restart; `{overlane} health` shows whether it has ({})",
            Denied::ISSUER_OFFLINE
        ));
    } else if let Some(failure) = failure {
        let FailedDial {
            url,
            error,
            message,
            next,
            ..
        } = failure;
        lines.push(
            match message.contains(url.as_str()) && message.contains(error.as_str()) {
                true => format!("  {message}"),
                false => format!("  {url}: {message} ({error})"),
            },
        );
        lines.extend(next.iter().map(|next| format!("  to do: {next}")));
    }
    if joined.private && output.is_terminal() {
        lines.push("this node now links only to members; `member leave` undoes that".to_owned());
    } else if joined.private {
        lines.push(format!(
            "this node now links only to that overlay's members; to undo this: {overlane} stop, then {overlane} member leave"
        ));
    }
    lines.into_iter().collect()
}
