//! `run`: the daemon.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{FutureExt, OptionFuture};
use overlane_core::NetworkId;
use overlane_daemon::api::{
    self, Gate, Identity, LocalApi, LocalListener, ModeName, OpenedStore, counted,
};
use overlane_node::home::{
    Config, Home, HomeError, HomeLock, KeyLock, OpenHome, PostgresHome, Sources,
};
use overlane_node::logs::Logs;
use overlane_node::{Node, NodeError};
use overlane_storage_native::StoreSummary;
use serde::Serialize;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::args::Run;
use super::config::sources_with;
use super::explain::CliCode;
use super::listeners::{self, Bound, Listener};
use super::on_demand::{self, InheritedOutput};
use super::output::{Done, Failure, Output, Text, size};
use super::service::{self, ReadyGuard};
use super::signals::{self, Interrupt, Terminate};
use super::{identity, keys, no_runtime, standby, team};

/// A runtime with a worker for every second core, unless `TOKIO_WORKER_THREADS` is set. The stores
/// and the cryptography have threads of their own, and every message wakes a spare worker in vain.
fn node_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(
            std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)),
        );
    }
    #[cfg(target_os = "linux")]
    super::memory::return_when_quiet(&mut builder);
    builder.enable_all().build()
}

/// Open files for the most leaves, each on a WebSocket, and the API's waiting calls. The usual limit is 1,024.
const OPEN_FILES: u64 = 16_384;

/// How long clients have to attach again when an on-demand daemon returns from standby.
const REATTACH_WITHIN: Duration = Duration::from_secs(30);

/// The daemon's startup report.
#[derive(Serialize)]
struct Up {
    up: bool,
    mode: ModeName,
    #[serde(flatten)]
    identity: Identity,
    url: Option<String>,
    /// Whether anyone can join the node.
    open: bool,
    /// The metrics address, if enabled.
    metrics: Option<String>,
    /// The local API's TCP address, if enabled.
    api: Option<String>,
    home: String,
    store: StoreUp,
    peers: Vec<String>,
}

/// The TCP listeners, which are bound before the node starts.
struct Tcp {
    metrics: Option<Bound>,
    api: Option<Bound>,
}

#[derive(Serialize)]
struct StoreUp {
    kind: String,
    path: String,
    records: usize,
    /// The number of damaged records. Each blocks its own stream.
    unrestorable: u64,
    held_bytes: u64,
    budget_bytes: u64,
}

/// Runs the node of this home until a signal stops it.
pub(super) fn run(home: &Home, run: Run, output: &Output) -> Result<Done, Failure> {
    if let Some(address) = run.metrics
        && !has_public_metrics(home, &run)
    {
        require_loopback(address)?;
    }
    let inherited_output = run.stop_when_unused.then(InheritedOutput::take).flatten();
    let settings = home.settings(&run.sources())?;
    let config = settings.config.clone();
    let logs = Logs::start(&config.log, config.logs);
    if let Err(error) = overlane_os::raise_open_files(OPEN_FILES) {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
    #[cfg(windows)]
    signals::accept_stop_requests();
    for (name, meant) in &settings.strays {
        tracing::warn!(
            name,
            ?meant,
            "ignoring an environment variable that matches no configuration key"
        );
    }
    let key_lock = match run.background {
        true => super::start::background::key_lock(home, &config)?,
        false => keys::opening(home, &config)?,
    };
    let is_service = run.enrol.enrol;
    let bind = |listener: Listener, address: Option<SocketAddr>| {
        let bound = address.map(listeners::bind).transpose();
        bound.map_err(|error| listener.failure(error, is_service))
    };
    let tcp = Tcp {
        metrics: bind(Listener::Metrics, config.metrics)?,
        api: bind(Listener::Api, config.api.listen)?,
    };
    // Opening blocks, so it happens before the async runtime starts.
    let storage = match home.postgres(&settings)? {
        None => {
            let opened = home.open(&settings, &key_lock)?;
            drop(key_lock);
            Storage::Embedded(Box::new(opened))
        }
        Some(postgres) => {
            // A standby must not find out at a takeover that it cannot read its key.
            match home.is_delegated()? {
                true => drop(home.delegated(&key_lock)?),
                false => drop(home.account(&key_lock)?),
            }
            Storage::Postgres(postgres, key_lock)
        }
    };
    let home = &home.held_by(match &storage {
        Storage::Embedded(opened) => &opened.lock,
        Storage::Postgres(postgres, _) => postgres.lock(),
    });
    let runtime = node_runtime();
    let runtime = runtime.map_err(no_runtime)?;
    runtime.block_on(async {
        #[cfg(unix)]
        if run.background {
            signals::ignore_hangups().map_err(no_signals)?;
        }
        let mut daemon = Daemon {
            // Install the handlers before starting anything that needs a graceful shutdown.
            stop: Stop::listen()?.or_end_of_input(run.stop_on_eof || run.stop_when_unused)?,
            on_demand: run.stop_when_unused,
            is_service,
            inherited_output,
            api_group: settings.config.api_group.clone(),
            home,
            output,
            config,
            tcp,
            logs,
            manager: None,
            has_started: false,
        };
        // A token that cannot be used is refused before the node starts.
        daemon.api_listener()?;
        match storage {
            Storage::Postgres(postgres, key_lock) => {
                let ended = standby::run(&mut daemon, &postgres, &key_lock).await;
                home.remove_socket();
                ended
            }
            Storage::Embedded(opened) => {
                let started = daemon.start(*opened).await;
                let started = started.map_err(|error| daemon.start_failure(error))?;
                match daemon.serve(started).await? {
                    Ended::Asked => Ok(()),
                    Ended::ByItself => Err(NodeError::Broken.into()),
                }
            }
        }
    })?;
    output.answer(&json!({"up": false}), |_| "node has stopped".to_owned())?;
    #[cfg(windows)]
    overlane_os::service::report(overlane_os::service::State::Stopped);
    Ok(Done::Yes)
}

enum Storage {
    Embedded(Box<OpenHome>),
    Postgres(PostgresHome, KeyLock),
}

/// The daemon's state across mode changes.
pub(super) struct Daemon<'a> {
    pub(super) home: &'a Home,
    pub(super) output: &'a Output,
    pub(super) stop: Stop,
    /// Whether it has announced itself, as the active node or as a standby.
    pub(super) has_started: bool,
    on_demand: bool,
    is_service: bool,
    inherited_output: Option<InheritedOutput>,
    api_group: Option<String>,
    config: Config,
    tcp: Tcp,
    logs: Logs,
    manager: Option<ReadyGuard>,
}

/// A running node whose API is not served yet.
pub(super) struct Started {
    node: Node,
    listener: LocalListener,
    home: Home,
    store: OpenedStore,
    summary: StoreSummary,
    /// Held until the socket is removed.
    _lock: Arc<HomeLock>,
}

/// Why a daemon no longer runs its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    Asked,
    ByItself,
}

impl Daemon<'_> {
    pub(super) fn bind(&self, lock: &HomeLock) -> Result<LocalListener, HomeError> {
        let mut listener = api::bind(self.home, lock)?;
        if let Some(group) = &self.api_group {
            let admitted = listener
                .admit_group(self.home, group)
                .inspect_err(|_| self.home.remove_socket());
            admitted.map_err(HomeError::io(
                "give api.group access to",
                &self.home.socket_path(),
            ))?;
        }
        if self.on_demand {
            on_demand::allow_restarts(self.home);
        }
        Ok(listener)
    }

    pub(super) async fn start(&self, opened: OpenHome) -> Result<Started, NodeError> {
        let listener = self.bind(&opened.lock)?;
        let node = opened.builder.spawn().await;
        let node = node.inspect_err(|_| self.home.remove_socket())?;
        let (home, kind) = match opened.postgres {
            Some(active) => (active.home, OpenedStore::POSTGRES),
            None => (self.home.clone(), opened.replay.kind.name()),
        };
        Ok(Started {
            node,
            listener,
            home,
            store: OpenedStore {
                kind: kind.to_owned(),
                path: opened.replay.folder.display().to_string(),
                still: opened.stillness,
            },
            summary: opened.replay,
            _lock: opened.lock,
        })
    }

    /// Serves the API until the node has shut down.
    pub(super) async fn serve(&mut self, started: Started) -> Result<Ended, Failure> {
        let (home, node, output) = (&started.home, &started.node, self.output);
        let kind = started.store.kind.clone();
        let logs = self.logs.clone();
        let api = LocalApi::serve(
            started.listener,
            node.clone(),
            home.clone(),
            started.store,
            logs,
        );
        let end_of_input = self.stop.end_of_input.take_if(|_| self.on_demand);
        let starter_gone = async move {
            match end_of_input {
                Some(ended) => _ = ended.await,
                None => tokio::time::sleep(REATTACH_WITHIN).await,
            }
        }
        .shared();
        let unused = self.on_demand.then(|| api.unused(starter_gone.clone()));
        api.renew_from(home.clone(), &self.config);
        if let Some((listener, gate)) = self.api_listener()? {
            api.serve_tcp(listener, gate);
        }
        if let Some(listener) = self.metrics_listener()? {
            api.serve_metrics(listener);
        }
        let told = match node.status().await {
            Ok(status) => {
                let store = StoreUp::of(kind, &started.summary, status.replay.unrestorable_record);
                let (config, tcp) = (&self.config, &self.tcp);
                let up = Up {
                    metrics: tcp
                        .metrics
                        .as_ref()
                        .map(|bound| format!("http://{}/metrics", bound.address)),
                    api: tcp
                        .api
                        .as_ref()
                        .map(|bound| format!("http://{}", bound.address)),
                    ..Up::of(node, config.network, home, store, config.peers.clone())
                };
                self.announce(output.answer(&up, |up| up.in_words(output)))
            }
            // It has ended already.
            Err(_) => Ok(()),
        };
        let mut ended = Ended::Asked;
        if told.is_ok() {
            let manager = self.manager.get_or_insert_with(ReadyGuard::up);
            tokio::select! {
                () = self.stop.asked() => self.manager = None,
                Some(()) = OptionFuture::from(unused) => self.manager = None,
                () = node.ended() => ended = Ended::ByItself,
                () = manager.alive(node) => {}
                () = on_demand::release_output(&mut self.inherited_output, starter_gone, self.home) => {}
            }
        }
        tokio::select! {
            () = end(api, node) => {}
            // A second signal skips the graceful shutdown.
            () = self.stop.asked() => ended = Ended::Asked,
        }
        self.home.remove_socket();
        if ended == Ended::ByItself {
            self.home.check_held()?;
        }
        told.map(|()| ended)
    }

    /// Only the first output must succeed. The reader may have exited since.
    pub(super) fn announce(&mut self, told: Result<(), Failure>) -> Result<(), Failure> {
        match std::mem::replace(&mut self.has_started, true) {
            true => Ok(()),
            false => told,
        }
    }

    pub(super) fn api_listener(&self) -> Result<Option<(TcpListener, Gate)>, Failure> {
        let Some(bound) = &self.tcp.api else {
            return Ok(None);
        };
        let config = &self.config.api;
        let gate = Gate::new(self.home, bound.address, &config.hosts, &config.origins)?;
        let listener = bound
            .share()
            .map_err(|error| Listener::Api.failure(error, self.is_service))?;
        Ok(Some((listener, gate)))
    }

    pub(super) fn metrics_listener(&self) -> Result<Option<TcpListener>, Failure> {
        let listener = self.tcp.metrics.as_ref().map(Bound::share).transpose();
        listener.map_err(|error| Listener::Metrics.failure(error, self.is_service))
    }

    /// The failure of a node that could not start.
    pub(super) fn start_failure(&self, error: NodeError) -> Failure {
        Listener::Node.failure(error, self.is_service)
    }
}

/// Without `--metrics`, which may be what makes the settings invalid. Their other errors are reported later.
fn has_public_metrics(home: &Home, run: &Run) -> bool {
    home.settings(&sources_with(&run.set))
        .map_or(true, |settings| settings.config.metrics_public)
}

fn require_loopback(address: SocketAddr) -> Result<(), Failure> {
    if address.ip().is_loopback() {
        return Ok(());
    }
    let message = format!("--metrics needs a loopback address, not {address}");
    Err(Failure::of(CliCode::MetricsNotLoopback, message))
}

impl Run {
    /// The settings from the environment and these flags.
    pub(super) fn sources(&self) -> Sources {
        let mut sources = sources_with(&self.set);
        let Self {
            listen,
            url,
            metrics,
            log,
            leaf,
            open,
            name,
            profile,
            enrol: _,
            stop_on_eof: _,
            stop_when_unused: _,
            background: _,
            set: _,
        } = self;
        let mut flag = |flag: &str, name: &str, value: Option<String>| {
            if let Some(value) = value {
                sources.flag(flag, name, &value);
            }
        };
        flag("--listen", "listen", listen.map(|it| it.to_string()));
        flag("--url", "public_url", url.clone());
        flag("--metrics", "metrics", metrics.map(|it| it.to_string()));
        flag("--name", "name", name.clone());
        flag("--profile", "profile", profile.clone());
        flag("--leaf", "role", leaf.then(|| "leaf".to_owned()));
        flag("--open", "open", open.then(|| true.to_string()));
        flag("--log", "log", log.as_ref().map(|it| it.text().to_owned()));
        sources
    }
}

async fn end(api: LocalApi, node: &Node) {
    api.shutdown().await;
    node.shutdown().await;
}

impl StoreUp {
    fn of(kind: String, store: &StoreSummary, unrestorable: u64) -> Self {
        Self {
            kind,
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
            mode: ModeName::Active,
            identity: Identity::of(&node.account(), network),
            url: node.url().map(str::to_owned),
            open: node.members().membership().is_none(),
            metrics: None,
            api: None,
            home: home.shown_dir().display().to_string(),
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
        if self.open {
            text.field("access", team::OPEN_ACCESS);
        }
        if store.kind == OpenedStore::POSTGRES {
            text.field("mode", "active").field("database", &store.path);
        }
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
        let (kind, path, records) = (&store.kind, &store.path, counted(store.records, "record"));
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
    interrupt: Interrupt,
    terminate: Terminate,
    end_of_input: Option<oneshot::Receiver<()>>,
}

impl Stop {
    pub(super) fn listen() -> Result<Self, Failure> {
        Ok(Self {
            interrupt: signals::interrupt().map_err(no_signals)?,
            terminate: signals::terminate().map_err(no_signals)?,
            end_of_input: None,
        })
    }

    fn or_end_of_input(mut self, is_wanted: bool) -> Result<Self, Failure> {
        let ended = is_wanted.then(signals::end_of_input);
        self.end_of_input = ended.transpose().map_err(no_signals)?;
        Ok(self)
    }

    pub(super) async fn asked(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(_) = async { Some(self.end_of_input.as_mut()?.await) } => {}
        }
        // Only a signal counts as a second request.
        self.end_of_input = None;
    }
}

fn no_signals(cause: std::io::Error) -> Failure {
    let message = format!("cannot install signal handlers: {cause}");
    Failure::of(CliCode::NoSignals, message)
}
