//! `start`: creates the home if need be, runs its node in the background, and joins with a ticket.
//!
//! Every step keeps what is already in place, so the command can be repeated at any point.

pub(super) mod background;
#[cfg(unix)]
mod detach;
pub(super) mod enrol;
mod ports;

use std::time::{Duration, Instant};

use overlane_core::Fault;
use overlane_daemon::api::{Client, ModeName, operations as op};
use overlane_link::http::NodeUrl;
use overlane_node::contacts::valid_name;
use overlane_node::home::{Config, Home, Sources};
use overlane_node::membership::MembershipError;
use serde::Serialize;

use self::ports::{Ports, check_free};
use super::args::Start;
use super::config::config;
use super::explain::CliCode;
use super::join::{self, Joined, NodeTicket};
use super::output::{Done, Failure, Output, Text, notice};
use super::{ask, identity, keys, members, only_if_running, standby, team};

/// How long a node may take to open its stores, unless `--wait` is longer.
const READY_WITHIN: Duration = Duration::from_secs(120);

/// How long to wait for a process that has the home but no API, as while it starts or stops.
const BUSY_WITHIN: Duration = Duration::from_secs(15);

const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Serialize)]
struct Started {
    up: bool,
    mode: ModeName,
    /// Whether this command created the home.
    created: bool,
    was_running: bool,
    /// `None` if the node runs in another container.
    pid: Option<i32>,
    did: String,
    name: Option<String>,
    /// `None` for a standby.
    url: Option<String>,
    /// Whether anyone can join the node. It is false for a standby.
    open: bool,
    home: String,
    /// `None` for a node that was running already, which may log elsewhere.
    log: Option<String>,
    /// What `join` reports, given a ticket.
    joined: Option<Joined>,
}

/// A daemon that answers.
struct Running {
    mode: ModeName,
    pid: Option<i32>,
    url: Option<String>,
    open: bool,
}

pub(super) fn start(home: &Home, args: &Start, output: &Output) -> Result<Done, Failure> {
    let ticket = ticket_of(home, args)?;
    if let Some(ticket) = ticket.as_ref().filter(|_| args.open) {
        ticket.require_open()?;
    }
    let name = args.name.as_deref().map(valid_name).transpose()?;
    let listen = args.listen.map(|it| it.to_string());
    let chosen = [
        ("listen", listen),
        ("public_url", args.url.clone()),
        ("name", name),
        ("role", args.leaf.then(|| "leaf".to_owned())),
        ("profile", args.profile.clone()),
        ("open", args.open.then(|| true.to_string())),
    ];
    let team = args
        .team
        .then(|| home.team_settings(&Sources::of_process()));
    let steps = Steps {
        home,
        args,
        ticket: ticket.as_ref(),
        chosen: (chosen.into_iter())
            .filter_map(|(key, value)| Some((key, value?)))
            .chain(team.into_iter().flatten())
            .collect(),
        output,
    };
    let began = Instant::now();
    let mut started = loop {
        match steps.run() {
            Err(failure) if is_busy(&failure) && began.elapsed() < BUSY_WITHIN => {
                std::thread::sleep(BUSY_POLL_INTERVAL);
            }
            ended => break ended.map_err(|it| with_start_remedy(it, output))?,
        }
    };
    if let Some(joined) = &mut started.joined {
        joined.await_link(home, args.wait, output)?;
    }
    let has_founded = args.team || (started.created && !started.open && ticket.is_none());
    if has_founded && !started.was_running && started.name.is_some() && started.url.is_some() {
        team::await_own_name(home);
    }
    output.answer(&started, |started| describe(home, started, output))?;
    match &started.joined {
        Some(joined) => joined.welcome(home, output),
        None => team::check_name(home, output),
    }
    let is_server = args.url.is_some()
        || args
            .listen
            .is_some_and(|address| !address.ip().is_loopback());
    if is_server && args.wait > 0 && !started.was_running {
        super::doctor::advise_server(home, started.url.as_deref(), output);
    }
    // A start script repeats its ticket, also while the other node is offline.
    let unjoined = started.joined.as_ref().filter(|join| !join.joined);
    Ok(unjoined.map_or(Done::Yes, Joined::done))
}

/// An empty ticket is the output of an `invite` that failed, as it does for a name that has joined already.
fn ticket_of(home: &Home, args: &Start) -> Result<Option<NodeTicket>, Failure> {
    let Some(text) = args.ticket.first() else {
        return Ok(None);
    };
    if text.is_empty()
        && let Ok(Some(saved)) = home.read_membership()
        && saved.is_admitted()
        && !saved.is_owner()
    {
        notice("note: the ticket is empty, so this node stays in the overlay that it has joined");
        return Ok(None);
    }
    NodeTicket::parse(text).map(Some)
}

/// Whether another process is creating, starting or stopping this node.
fn is_busy(failure: &Failure) -> bool {
    ["home/in_use", "home/already_initialised", "api/broken"].contains(&failure.code())
}

fn with_start_remedy(failure: Failure, output: &Output) -> Failure {
    let command = match failure.code() {
        "node/listen" | "node/listen_in_use" => "start --listen",
        "cli/api_listen" => "config set api.listen",
        "cli/metrics_listen" => "config set metrics",
        _ => return failure,
    };
    failure.with_remedy(format!(
        "choose a free port on an address of this machine: {} {command} HOST:PORT",
        output.overlane
    ))
}

struct Steps<'a> {
    home: &'a Home,
    args: &'a Start,
    ticket: Option<&'a NodeTicket>,
    /// The configuration keys that flags set.
    chosen: Vec<(&'static str, String)>,
    output: &'a Output,
}

impl Steps<'_> {
    fn run(&self) -> Result<Started, Failure> {
        let (home, output) = (self.home, self.output);
        let was_running = running(home)?.is_some();
        let created = !home.is_initialised()?;
        if !was_running && !created {
            drop(home.lock()?);
        }
        // An address that cannot work is not saved.
        if let Some(address) = self.args.listen.filter(|_| !was_running) {
            check_free(address)?;
        }
        if created {
            self.create()?;
        }
        if self.args.team {
            self.make_private(was_running)?;
        } else if self.args.open {
            members::make_open(home)?;
        }
        self.configure(was_running)?;
        ports::reserve(home);
        // Saved first, so that a guest never runs outside its overlay.
        let joined = self.ticket.map(|it| Joined::save(home, it, output));
        let joined = joined.transpose()?;
        // A server's ticket brings settings, which yield to the flags.
        if self.ticket.is_some_and(NodeTicket::is_for_server) {
            self.configure(was_running)?;
            ports::reserve(home);
        }
        if !was_running {
            let key_lock = keys::opening(home, &config(home)?)?;
            // As flags, the keys also override the environment.
            let flag = |(key, value): &(&str, String)| format!("--set={key}={value}");
            let flags: Vec<String> = self.chosen.iter().map(flag).collect();
            let wait = READY_WITHIN.max(Duration::from_secs(self.args.wait));
            background::spawn(home, &flags, &key_lock, wait, output)?;
        }
        let log = home.log_path().display().to_string();
        let Some(Running {
            mode,
            pid,
            url,
            open,
        }) = running(home)?
        else {
            let message = format!("the node has stopped again; see {log}");
            return Err(Failure::of(CliCode::StartFailed, message));
        };
        Ok(Started {
            up: true,
            mode,
            created,
            was_running,
            pid,
            did: home.account_key()?.0.did().to_string(),
            name: home.settings(&Sources::of_process())?.config.name,
            url,
            open,
            home: home.dir().display().to_string(),
            log: (!was_running).then_some(log),
            joined,
        })
    }

    fn create(&self) -> Result<(), Failure> {
        identity::refuse_orphaned_stores(self.home)?;
        let configured = config(self.home)?;
        let is_invited = self
            .ticket
            .is_some_and(|ticket| ticket.invitation.is_some());
        if self.ticket.is_some() && !is_invited && !self.args.open && !configured.open {
            return Err(MembershipError::Closed.into());
        }
        let key_lock = identity::configured_lock(&configured)?;
        let is_private = is_invited || self.args.team;
        let mut config = Config {
            open: !is_private && (self.args.open || configured.open),
            ..Config::default()
        };
        let mut inviter_ports = Vec::new();
        if let Some(NodeTicket { node, .. }) = self.ticket {
            config.network = node.network;
            let urls = node.urls.iter().filter_map(|it| NodeUrl::parse(it).ok());
            inviter_ports.extend(urls.map(|it| it.port()));
        }
        let ports;
        config.listen = match self.args.listen {
            Some(address) => address,
            None => {
                ports = Ports::lock();
                // The inviter may be a stopped node on this machine, which needs its port back.
                ports.choose(self.home, &inviter_ports)?
            }
        };
        let account = identity::new_account()?;
        self.home.init_founder(&account, &config, &key_lock)?;
        if is_private {
            return Ok(());
        }
        identity::save_open(self.home, self.args.open)
    }

    fn make_private(&self, is_running: bool) -> Result<(), Failure> {
        let home = self.home;
        match members::report(home)?.role.as_str() {
            "owner" => Ok(home.keep_private()?),
            "open" | "closed" | "invited" if is_running => {
                let message = "the node is running, and does not own a private overlay";
                let failure = Failure::new("overlay/not_private", Fault::Usage, message);
                let overlane = &self.output.overlane;
                Err(failure.with_remedy(format!("run `{overlane} stop`, then this command again; restart a service or container with OVERLANE_PRIVATE=true instead")))
            }
            "open" | "closed" | "invited" => {
                Ok(home.make_private(&home.settings(&Sources::of_process())?)?)
            }
            _ => {
                let message = "this node is a member of another account's private overlay";
                let failure = Failure::new("overlay/already_joined", Fault::Usage, message);
                Err(failure.with_remedy("leave out --private and --team, or choose another home"))
            }
        }
    }

    fn configure(&self, is_running: bool) -> Result<(), Failure> {
        for (key, value) in &self.chosen {
            // In a team, a restart would not change the name.
            let is_published = *key == "name" && team::saved(self.home).is_some();
            if self.home.set_config(key, value)? && is_running && !is_published {
                let overlane = &self.output.overlane;
                notice(format_args!(
                    "warning: the new {key} is saved, and applies after: {overlane} stop, then {overlane} start"
                ));
            }
        }
        Ok(())
    }
}

fn running(home: &Home) -> Result<Option<Running>, Failure> {
    let client = Client::of(home);
    ask(async {
        let (mode, url, open) = match client.send(op::STATUS).await {
            Err(error) if error.code() == standby::REFUSAL => (ModeName::Standby, None, false),
            answer => match only_if_running(answer)? {
                Some(status) => (ModeName::Active, status.url, status.open),
                None => return Ok(None),
            },
        };
        let pid = only_if_running(client.process_id().await)?.flatten();
        Ok(Some(Running {
            mode,
            pid,
            url,
            open,
        }))
    })
}

/// The configured name, unless the team has published another or none.
fn shown_name(home: &Home, started: &Started, output: &Output) -> Option<String> {
    let configured = started.name.as_deref()?;
    let Some(team) = team::saved(home) else {
        let is_pending =
            output.is_terminal() && started.joined.as_ref().is_some_and(Joined::awaits_name);
        let remark = if is_pending { " (requested)" } else { "" };
        return Some(format!("{configured}{remark}"));
    };
    let published = team::own_name(&team)?;
    let is_granted = configured.to_lowercase() == published;
    Some(if is_granted { configured } else { published }.to_owned())
}

fn is_closed(home: &Home) -> bool {
    let settings = home.settings(&Sources::of_process()).ok();
    let membership = settings.and_then(|settings| home.membership(&settings).ok()?);
    membership.is_some_and(|membership| membership.is_closed())
}

fn describe(home: &Home, started: &Started, output: &Output) -> Text {
    let overlane = &output.overlane;
    let mut text = Text::new(match (started.was_running, started.created) {
        (true, _) => "the node is already running",
        (false, true) => "created a node, which now runs in the background",
        (false, false) => "the node now runs in the background",
    });
    text.field("did", &started.did);
    if let Some(name) = shown_name(home, started, output) {
        text.field("name", name);
    }
    // A node that dials others needs no address of its own.
    let dials = config(home).is_ok_and(|config| !config.peers.is_empty());
    let is_local = |url: &str| NodeUrl::parse(url).is_ok_and(|it| it.is_local());
    match started.url.as_deref() {
        Some(url) if is_local(url) && !dials && output.is_terminal() => text.field(
            "url",
            format_args!("{url} (only this machine; see --listen)"),
        ),
        Some(url) if is_local(url) && !dials => text.field(
            "url",
            format_args!(
                "{url} (only this machine; others need --listen 0.0.0.0 and a network interface)"
            ),
        ),
        Some(url) => text.field("url", url),
        None => text.field("mode", "standby"),
    };
    if started.open {
        text.field("access", team::OPEN_ACCESS);
    } else if started.url.is_some() && is_closed(home) {
        text.field("access", team::CLOSED_ACCESS);
    }
    text.field("home", &started.home);
    if let Some(log) = &started.log {
        text.field("log", log);
    }
    if started.url.is_some() && home.is_suspended() {
        text.line(super::backup::suspension(output));
    }
    match &started.joined {
        Some(joined) => {
            text.line("").append(join::describe(joined, output));
            if matches!(joined.done(), Done::Yes) {
                let did = &joined.did;
                text.line(format_args!("next: {overlane} send {did} hello"));
            }
        }
        None if started.created => {
            let is_named = output.is_terminal() && team::saved(home).is_some();
            let name = if is_named { " NAME" } else { "" };
            text.line("")
                .line(format_args!("next: {overlane} invite{name}"));
        }
        None => {}
    }
    text
}
