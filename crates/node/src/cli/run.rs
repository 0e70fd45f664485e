//! `run`: the daemon.

use std::net::SocketAddr;

use overlane_core::{Fault, NetworkId};
use overlane_node::api::{self, Gate, Identity, LocalApi, OpenedStore, counted};
use overlane_node::home::{Config, Home, OpenHome, Sources};
use overlane_node::logs::Logs;
use overlane_node::{Node, NodeError};
use overlane_storage_native::StoreSummary;
use serde::Serialize;
use serde_json::json;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::args::Run;
use super::config::sources_with;
use super::output::{Done, Failure, Output, Text, size};
use super::service::{self, Told};
use super::{identity, keys, no_runtime};

/// What a daemon says once it is up.
#[derive(Serialize)]
struct Up {
    up: bool,
    #[serde(flatten)]
    identity: Identity,
    url: Option<String>,
    /// Where `GET /metrics` is answered, if that is switched on.
    metrics: Option<String>,
    /// Where the local API is answered on TCP, if that is switched on.
    api: Option<String>,
    home: String,
    store: StoreUp,
    peers: Vec<String>,
}

/// What is listened on before anything is started.
struct Tcp {
    metrics: Option<std::net::TcpListener>,
    api: Option<std::net::TcpListener>,
}

#[derive(Serialize)]
struct StoreUp {
    kind: &'static str,
    path: String,
    records: usize,
    /// Records among them that do not restore: each refuses its own stream.
    unrestorable: u64,
    held_bytes: u64,
    budget_bytes: u64,
}

/// Runs the node of this home until it is told to stop.
pub(super) fn run(home: &Home, run: Run, output: &Output) -> Result<Done, Failure> {
    if let Some(address) = run.metrics {
        require_loopback(address)?;
    }
    let settings = home.settings(&run.sources())?;
    let config = settings.config.clone();
    let logs = Logs::start(&config.log, config.logs);
    for (name, meant) in &settings.strays {
        tracing::warn!(
            name,
            ?meant,
            "ignoring an environment variable that matches no configuration key"
        );
    }
    let key_lock = keys::opening(home, &config)?;
    let tcp = Tcp {
        metrics: config.metrics.map(metrics_listener).transpose()?,
        api: config.api.listen.map(api_listener).transpose()?,
    };
    // Opening blocks, so it happens before the async runtime starts.
    let opened = home.open(&settings, &key_lock)?;
    drop(key_lock);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(no_runtime)?;
    runtime.block_on(daemon(opened, home, config, (tcp, logs), output))
}

async fn daemon(
    opened: OpenHome,
    home: &Home,
    config: Config,
    (tcp, logs): (Tcp, Logs),
    output: &Output,
) -> Result<Done, Failure> {
    // Before anything that a signal should end in order.
    let mut stop = Stop::listen()?;
    let api_at = tcp.api.as_ref().and_then(|it| it.local_addr().ok());
    let gate = |at| Gate::new(home, at, &config.api.hosts, &config.api.origins);
    let gate = api_at.map(gate).transpose()?;
    let listener = api::bind(home, &opened.lock)?;
    let summary = opened.replay;
    let node = match opened.builder.spawn().await {
        Ok(node) => node,
        Err(refused) => {
            // Nobody answers on it.
            let _ = std::fs::remove_file(home.socket_path());
            return Err(refused.into());
        }
    };
    let store = OpenedStore {
        kind: summary.kind.name().to_owned(),
        path: summary.folder.display().to_string(),
        still: opened.stillness,
    };
    let api = LocalApi::serve(listener, node.clone(), home.clone(), store, logs);
    api.renew_by(keys::renewal(home, &config));
    api.check_problems_by(super::doctor::problem_check(home, output));
    if let Some((listener, gate)) = tcp.api.zip(gate) {
        let listener = tokio::net::TcpListener::from_std(listener);
        api.serve_tcp(listener.map_err(|cause| no_api(&cause))?, gate);
    }
    let scraped_at = tcp.metrics.as_ref().and_then(|it| it.local_addr().ok());
    if let Some(listener) = tcp.metrics {
        let listener = tokio::net::TcpListener::from_std(listener);
        api.serve_metrics(listener.map_err(|cause| no_metrics(&cause))?);
    }
    let unrestorable = node.status().await?.replay.unrestorable_record;
    let store = StoreUp::of(&summary, unrestorable);
    let up = Up {
        metrics: scraped_at.map(|address| format!("http://{address}/metrics")),
        api: api_at.map(|address| format!("http://{address}")),
        ..Up::of(&node, config.network, home, store, config.peers)
    };
    let told = output.answer(&up, |up| up.in_words(output));
    let mut broken = false;
    if told.is_ok() {
        let manager = Told::up();
        tokio::select! {
            () = stop.asked() => {}
            () = node.ended() => broken = true,
            () = manager.alive(&node) => {}
        }
    }
    tokio::select! {
        () = end(api, &node) => {}
        // Whoever asks a second time does not want to wait for the order of things.
        () = stop.asked() => {}
    }
    // A socket that leads nowhere is only a socket to be replaced.
    let _ = std::fs::remove_file(home.socket_path());
    told?;
    if broken {
        return Err(NodeError::Broken.into());
    }
    output.answer(&json!({"up": false}), |_| "node has stopped".to_owned())?;
    Ok(Done::Yes)
}

fn require_loopback(address: SocketAddr) -> Result<(), Failure> {
    if address.ip().is_loopback() {
        return Ok(());
    }
    let message = format!("--metrics needs a loopback address, not {address}");
    Err(Failure::new(
        "cli/metrics_not_loopback",
        Fault::Usage,
        message,
    ))
}

impl Run {
    /// What the environment and these flags say.
    fn sources(&self) -> Sources {
        let mut sources = sources_with(&self.set);
        let Self {
            listen,
            metrics,
            log,
            leaf,
            set: _,
        } = self;
        let mut flag = |flag: &str, name: &str, value: Option<String>| {
            if let Some(value) = value {
                sources.flag(flag, name, &value);
            }
        };
        flag("--listen", "listen", listen.map(|it| it.to_string()));
        flag("--metrics", "metrics", metrics.map(|it| it.to_string()));
        flag("--leaf", "role", leaf.then(|| "leaf".to_owned()));
        flag("--log", "log", log.as_ref().map(|it| it.text().to_owned()));
        sources
    }
}

/// Listens before anything is started: an address that is taken is said at once.
fn metrics_listener(address: SocketAddr) -> Result<std::net::TcpListener, Failure> {
    bound(address).map_err(|cause| no_metrics(&cause))
}

fn api_listener(address: SocketAddr) -> Result<std::net::TcpListener, Failure> {
    bound(address).map_err(|cause| no_api(&cause))
}

fn bound(address: SocketAddr) -> std::io::Result<std::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn no_api(cause: &std::io::Error) -> Failure {
    let message = format!("cannot listen on the api.listen address: {cause}");
    Failure::new("cli/api_listen", Fault::Usage, message)
}

fn no_metrics(cause: &std::io::Error) -> Failure {
    let message = format!("cannot listen on the metrics address: {cause}");
    Failure::new("cli/metrics_listen", Fault::Usage, message)
}

async fn end(api: LocalApi, node: &Node) {
    api.shutdown().await;
    node.shutdown().await;
}

impl StoreUp {
    fn of(store: &StoreSummary, unrestorable: u64) -> Self {
        Self {
            kind: store.kind.name(),
            path: store.folder.display().to_string(),
            records: store.records,
            unrestorable,
            held_bytes: store.held_bytes,
            budget_bytes: store.budget_bytes,
        }
    }
}

impl Up {
    fn of(
        node: &Node,
        network: NetworkId,
        home: &Home,
        store: StoreUp,
        peers: Vec<String>,
    ) -> Self {
        Self {
            up: true,
            identity: Identity::of(&node.account(), network),
            url: node.url().map(str::to_owned),
            metrics: None,
            api: None,
            home: home.dir().display().to_string(),
            store,
            peers,
        }
    }

    fn in_words(&self, output: &Output) -> Text {
        let (overlane, store) = (&output.overlane, &self.store);
        let mut text = Text::new("node is running");
        text.append(identity::fields(&self.identity))
            .field("url", self.url.as_deref().unwrap_or("not listening"))
            .field("home", &self.home);
        if !self.peers.is_empty() {
            text.field("peers", self.peers.join(", "));
        }
        if let Some(metrics) = &self.metrics {
            text.field("metrics", metrics);
        }
        if let Some(api) = &self.api {
            text.field(
                "api",
                format_args!("{api} (token in {}/api.token)", self.home),
            );
        }
        let (used, budget) = (size(store.held_bytes), size(store.budget_bytes));
        let (kind, path, records) = (store.kind, &store.path, counted(store.records, "record"));
        text.detail(
            "store",
            format_args!("{kind} in {path}: {records}, {used} of {budget}"),
        );
        if store.unrestorable > 0 {
            text.line(format_args!(
                "warning: {}, each blocking one stream; stop the node and run: {overlane} replay verify",
                counted(store.unrestorable, "damaged replay record")
            ));
        }
        // A service has no other terminals, and no Ctrl-C.
        if !service::is_managed() {
            text.line("")
                .line("Press Ctrl-C to stop. In another terminal:");
            for (command, purpose) in NEXT_STEPS {
                text.line(format_args!("  {overlane} {command:<18} {purpose}"));
            }
        }
        text
    }
}

const NEXT_STEPS: [(&str, &str); 5] = [
    ("invite", "print a ticket for another node"),
    ("join TICKET", "connect to another node"),
    ("send DID \"hello\"", "send a message"),
    ("recv", "receive messages"),
    ("dashboard", "show this node in a browser"),
];

/// The signals that ask a daemon to end.
pub(super) struct Stop {
    interrupt: Signal,
    terminate: Signal,
}

impl Stop {
    pub(super) fn listen() -> Result<Self, Failure> {
        let listen = |kind| {
            signal(kind).map_err(|cause| {
                let message = format!("cannot install signal handlers: {cause}");
                Failure::new("cli/no_signals", Fault::Usage, message)
            })
        };
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    pub(super) async fn asked(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
