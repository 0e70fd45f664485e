//! `bench`: measures latency, admissions, messages and throughput between two temporary nodes.
//!
//! The nodes have accounts and stores of their own, so a benchmark never touches a user's queues or
//! replay records. They form a private overlay, whose invitation is the serving side's consent.

mod disk;
mod measure;
mod report;
mod respond;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use overlane_core::Did;
use overlane_node::home::{Home, Settings, Sources};
use overlane_node::membership::{Invitation, InviteOptions};
use overlane_node::{Node, NodeBuilder, NodeError};
use serde_json::json;
use tempfile::TempDir;

use super::args::Bench;
use super::explain::CliCode;
use super::no_runtime;
use super::output::{Done, Failure, Output, notice};
use super::run::Stop;
use measure::Client;

/// Marks the invitation, so that `join` does not take it.
pub(super) const TICKET_PREFIX: &str = "bench:";

const LISTEN_DEFAULT: (Ipv4Addr, u16) = (Ipv4Addr::UNSPECIFIED, 7429);

/// Every run joins with a new account, and so uses the ticket once.
const RUNS_MAX: u32 = 100;
const TICKET_LIFETIME: Duration = Duration::from_secs(86_400);

pub(super) fn bench(home: &Home, args: &Bench, output: &Output) -> Result<Done, Failure> {
    if !args.serve && (args.listen.is_some() || !args.url.is_empty()) {
        let message = "--listen and --url need --serve";
        return Err(Failure::of(CliCode::Usage, message));
    }
    let invitation = args.peer.as_deref().map(invitation).transpose()?;
    let has_home = home.is_initialised()?;
    let settings = has_home.then(|| home.settings(&Sources::of_process()));
    let settings = settings.transpose()?;
    // The system's temporary directory is often in memory, where a sync costs nothing.
    let folder = match &args.dir {
        Some(dir) => temporary(dir)?,
        None if has_home => temporary(home.dir())?,
        None => temporary(&std::env::temp_dir())?,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    runtime.map_err(no_runtime)?.block_on(async {
        let mut stop = Stop::listen()?;
        let mut nodes = Nodes {
            folder: folder.path(),
            settings: settings.filter(|_| args.serve || invitation.is_some()),
            started: Vec::new(),
        };
        let work = async {
            match invitation {
                Some(invitation) => run(&mut nodes, &invitation, args, output).await,
                None if args.serve => serve(&mut nodes, args, output).await,
                None => run_locally(&mut nodes, args, output).await,
            }
        };
        let ended = tokio::select! {
            ended = work => ended.map(|()| Done::Yes),
            () = stop.asked() => Ok(if args.serve { Done::Yes } else { Done::No }),
        };
        for node in nodes.started.iter().rev() {
            node.shutdown().await;
        }
        ended
    })
}

fn invitation(ticket: &str) -> Result<Invitation, Failure> {
    let parsed = ticket.strip_prefix(TICKET_PREFIX).map(str::parse);
    parsed.and_then(Result::ok).ok_or_else(|| {
        let message =
            "the peer must be given as a whole benchmark ticket, which begins with bench:";
        Failure::of(CliCode::BenchBadTicket, message)
    })
}

fn temporary(parent: &Path) -> Result<TempDir, Failure> {
    let folder = TempDir::with_prefix_in("bench-", parent);
    folder.map_err(|cause| {
        let message = format!("cannot create the temporary stores: {cause}");
        Failure::of(CliCode::BenchFolder, message)
    })
}

/// The temporary nodes of this process.
struct Nodes<'a> {
    folder: &'a Path,
    /// Between machines, the home's link settings apply, so that its firewall rules do too.
    settings: Option<Settings>,
    started: Vec<Node>,
}

impl Nodes<'_> {
    async fn start(
        &mut self,
        name: &str,
        configure: impl FnOnce(NodeBuilder) -> NodeBuilder,
    ) -> Result<Node, NodeError> {
        let mut builder = NodeBuilder::open(self.folder.join(name)).await?;
        if let Some(Settings { config, .. }) = &self.settings {
            builder = builder
                .links_bind(config.links.bind.unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
                .links_ports(config.links.ports)
                .ice_servers(config.ice_servers.clone())?;
        }
        let node = configure(builder.hold_mail(false)).spawn().await?;
        self.started.push(node.clone());
        Ok(node)
    }

    async fn start_server(
        &mut self,
        listen: SocketAddr,
        urls: &[String],
    ) -> Result<(Node, Invitation), NodeError> {
        let node = self
            .start("server", |it| it.private().listen(listen))
            .await?;
        let mut options = InviteOptions::default();
        (options.uses, options.lifetime, options.urls) = (RUNS_MAX, TICKET_LIFETIME, urls.to_vec());
        let invitation = node.invite(options).await?;
        Ok((node, invitation))
    }
}

async fn serve(nodes: &mut Nodes<'_>, args: &Bench, output: &Output) -> Result<(), Failure> {
    let listen = args.listen.unwrap_or(LISTEN_DEFAULT.into());
    let started = nodes.start_server(listen, &args.url).await;
    let (node, invitation) = started.map_err(|error| match error {
        NodeError::ListenInUse { .. } | NodeError::Listen { .. } => {
            Failure::from(error).with_remedy("choose another address with --listen")
        }
        error => error.into(),
    })?;
    let (ticket, urls) = (
        format!("{TICKET_PREFIX}{invitation}"),
        &invitation.ticket().urls,
    );
    output.answer(&json!({"ticket": ticket, "urls": urls}), |_| ticket.clone())?;
    if !output.json {
        notice(format_args!(
            "Waiting at {}. Press Ctrl-C to stop.",
            urls.join(", ")
        ));
        notice("  On the other machine: overlane bench TICKET");
    }
    respond::respond(node).await
}

async fn run_locally(nodes: &mut Nodes<'_>, args: &Bench, output: &Output) -> Result<(), Failure> {
    let (server, invitation) = nodes
        .start_server((Ipv4Addr::LOCALHOST, 0).into(), &[])
        .await?;
    let responder = tokio::spawn(respond::respond(server));
    tokio::select! {
        ran = run(nodes, &invitation, args, output) => ran,
        ended = responder => ended.map_err(|_| NodeError::Broken)?,
    }
}

async fn run(
    nodes: &mut Nodes<'_>,
    invitation: &Invitation,
    args: &Bench,
    output: &Output,
) -> Result<(), Failure> {
    let sync = disk::sync_time(nodes.folder).await?;
    let node = nodes.start("client", |it| it).await?;
    node.join_ticket(&invitation.to_string()).await.map(drop).map_err(|error| {
        Failure::from(error).with_remedy(
            "check that the `overlane bench --serve` that printed this ticket still runs, and that its TCP port is open",
        )
    })?;
    let server: Did = invitation.ticket().did;
    let mut links = node.watch_links();
    let client = Client::new(node, server, args, !output.json);
    let report = tokio::select! {
        report = client.measure(sync) => report?,
        _ = links.wait_for(|links| links.is_empty()) => {
            let message = "the link to the other node closed during the benchmark";
            return Err(Failure::of(CliCode::BenchStalled, message));
        }
    };
    output.answer(&report, report::describe)
}
