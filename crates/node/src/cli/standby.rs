//! `run` for a home in PostgreSQL: stands by, serves while it holds the lease, and stands by again.

use std::time::Duration;

use overlane_core::Coded;
use overlane_daemon::api::{Cause, Client, ModeName, ModeReport, StandbyApi, operations as op};
use overlane_node::NodeError;
use overlane_node::home::{Home, HomeError, KeyLock, Mode, OpenHome, PostgresHome};
use overlane_storage_postgres::is_transient;
use tokio::task::spawn_blocking;

use super::ask;
use super::output::{Failure, Output, Text};
use super::run::{Daemon, Ended};
use super::service;

/// Between attempts to take the lease.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Between attempts after an error that an operator has to fix.
const RETRY_EVERY: Duration = Duration::from_secs(3);

/// The code with which a standby refuses requests.
pub(super) const REFUSAL: &str = "api/standby";

/// Runs until a signal stops the daemon.
///
/// Only an error of the first attempt that no retry can cure ends it. A daemon that has started
/// reports later errors and keeps trying, because it may be the last one left, unless it has lost its home.
pub(super) async fn run(
    daemon: &mut Daemon<'_>,
    postgres: &PostgresHome,
    key_lock: &KeyLock,
) -> Result<(), Failure> {
    let mut standby = Standby {
        postgres,
        api: None,
        shown: None,
    };
    loop {
        let attempt = tokio::select! {
            () = daemon.stop.asked() => return Ok(()),
            attempt = try_open(postgres, key_lock) => attempt,
        };
        let waiting = match attempt {
            Ok(Mode::Active(opened)) => match standby.serve(daemon, *opened).await? {
                Ok(()) => return Ok(()),
                Err(error) => Err(error),
            },
            Ok(Mode::Standby(holder)) => Ok(holder.name),
            Err(error) => Err(error),
        };
        let pause = match &waiting {
            Err(NodeError::Store(error)) if is_transient(error) => POLL_EVERY,
            Err(NodeError::Home(error @ HomeError::Lost { .. })) => {
                return Err(error.clone().into());
            }
            Err(error) if !daemon.has_started => return Err(daemon.start_failure(error.clone())),
            Err(_) => RETRY_EVERY,
            Ok(_) => POLL_EVERY,
        };
        standby.report(daemon, waiting)?;
        service::standing_by();
        tokio::select! {
            () = daemon.stop.asked() => return Ok(()),
            () = tokio::time::sleep(pause) => {}
        }
    }
}

async fn try_open(postgres: &PostgresHome, key_lock: &KeyLock) -> Result<Mode, NodeError> {
    let (postgres, key_lock) = (postgres.clone(), key_lock.clone());
    let attempt = spawn_blocking(move || postgres.try_open(&key_lock));
    attempt.await.map_err(|_| NodeError::Broken)?
}

struct Standby<'a> {
    postgres: &'a PostgresHome,
    api: Option<StandbyApi>,
    /// The report last printed in this mode.
    shown: Option<ModeReport>,
}

impl Standby<'_> {
    /// Serves as the active node. The inner error says why the daemon has to stand by.
    async fn serve(
        &mut self,
        daemon: &mut Daemon<'_>,
        opened: OpenHome,
    ) -> Result<Result<(), NodeError>, Failure> {
        let lease = opened.postgres.as_ref().map(|it| it.lease.clone());
        let started = daemon.start(opened).await;
        // The attempt has replaced the standby's socket.
        self.api = None;
        let started = match started {
            Ok(started) => started,
            Err(error) => return Ok(Err(error)),
        };
        self.shown = None;
        if daemon.serve(started).await? == Ended::Asked {
            return Ok(Ok(()));
        }
        let cause = lease.and_then(|lease| lease.ended());
        let cause = cause.map_or(NodeError::Broken, NodeError::Store);
        tracing::warn!(%cause, "this node is no longer active, and stands by");
        Ok(Err(cause))
    }

    fn report(
        &mut self,
        daemon: &mut Daemon<'_>,
        waiting: Result<String, NodeError>,
    ) -> Result<(), Failure> {
        let mut report = ModeReport::default();
        report.mode = ModeName::Standby;
        report.database = Some(self.postgres.url().to_string());
        match waiting {
            Ok(active) => report.active = Some(active),
            Err(error) => report.problem = Some(Cause::of(&error)),
        }
        match &self.api {
            Some(api) => api.update(report.clone()),
            None => self.api = Some(self.listen(daemon, report.clone())?),
        }
        // The text of one problem varies between attempts.
        let gist = |it: &ModeReport| (it.active.clone(), it.problem.clone().map(|it| it.error));
        if self.shown.as_ref().map(gist) != Some(gist(&report)) {
            let output = daemon.output;
            daemon.announce(output.answer(&report, |report| describe(report, output)))?;
        }
        self.shown = Some(report);
        Ok(())
    }

    fn listen(&self, daemon: &Daemon<'_>, report: ModeReport) -> Result<StandbyApi, Failure> {
        let api = StandbyApi::serve(daemon.bind(self.postgres.lock())?, report);
        if let Some((listener, gate)) = daemon.api_listener()? {
            api.serve_tcp(listener, gate);
        }
        if let Some(listener) = daemon.metrics_listener()? {
            api.serve_metrics(listener);
        }
        Ok(api)
    }
}

/// The report of this home's daemon, if it is a standby.
pub(super) fn of_running(home: &Home) -> Option<ModeReport> {
    let client = Client::of(home);
    let report = ask(async { Ok(client.send(op::MODE).await.ok()) });
    report.ok()?.filter(|it| it.mode == ModeName::Standby)
}

pub(super) fn describe(report: &ModeReport, output: &Output) -> Text {
    let mut text = Text::new("standing by");
    text.field("mode", "standby");
    if let Some(version) = &report.version {
        text.field("release", version);
    }
    if let Some(database) = &report.database {
        text.field("database", database);
    }
    if let Some(active) = &report.active {
        text.field("active", active);
    }
    if let Some(cause) = &report.problem {
        text.field("problem", report.waiting_for());
        if let Some(remedy) = super::explain::to_do(&cause.error, &output.overlane) {
            text.field("to do", remedy);
        }
    }
    text
}

/// Updates a stopped home's copies of its contacts and membership, if they are in PostgreSQL.
pub(super) fn refresh_files(home: &Home) -> Result<(), Failure> {
    match home.stopped_postgres() {
        Ok(Some(postgres)) => Ok(postgres.refresh_files()?),
        // Another command has the home, and refreshes them itself.
        Err(error) if error.code() == "home/in_use" => Ok(()),
        other => Ok(other.map(drop)?),
    }
}
