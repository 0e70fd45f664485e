//! `doctor` and `health`: diagnose a node step by step.
//!
//! Each step reports what was tried, what was found, what that means and what to run next. Without
//! a daemon, it checks what a start would need, and needs no network. With one, it shows the
//! daemon's own [list](checks), adds the checks that dial or that concern the next start, and opens nothing that the
//! daemon holds.

mod embedded;
mod facts;
mod git;
mod mail;
mod overlay;
mod postgres;
mod servers;
mod stopped;
mod storage;
mod way;

use std::time::{Duration, Instant};

use overlane_daemon::api::checks::{self, Severity, Step};
use overlane_daemon::api::{
    Client, HealthReport, ModeName, StatusReport, counted, operations as op,
};
use overlane_node::home::Home;
use serde_json::json;

use super::args::{Doctor, DoctorOf, Health};
use super::dials::{await_peers, has_failed, is_linked};
use super::explain::to_do;
use super::output::{Done, Failure, Output, Text, hide_passwords, names, span};
use super::release;
use super::request::send_if_running;
use super::{only_if_running, watchdog};
pub(super) use servers::advise_server;

/// A step that failed with a code of the catalogue.
fn failed(
    step: &'static str,
    tried: impl Into<String>,
    failure: &Failure,
    meaning: &str,
    output: &Output,
) -> Step {
    let found = match (hide_passwords(failure.message()), failure.code()) {
        (message, code) if message.contains(code) => message,
        (message, code) => format!("{message} ({code})"),
    };
    let next = to_do(failure.code(), &output.overlane);
    Step::good(step, tried, found).but(Severity::Bad, meaning, next)
}

/// The step for a node that is not running.
fn not_running(severity: Severity, meaning: &str, output: &Output) -> Step {
    let step = Step::good("daemon", CHECK_DAEMON, "the node is not running");
    step.but(severity, meaning, format!("{} run", output.overlane))
}

/// `found` must make sense alone, because only `--verbose` shows `tried`.
fn in_words(step: &Step, verbose: bool) -> Text {
    let (finding, label) = (step.severity.finding(), step.label());
    let found = names::in_message(&step.found);
    let mut text = Text::new(format_args!("{finding:<8} {label:<11} {found}"));
    let notes = [
        ("check", verbose.then_some(&step.tried)),
        ("means", step.meaning.as_ref()),
        ("to do", step.next.as_ref()),
    ];
    for (label, note) in notes {
        if let Some(note) = note.map(|it| names::in_message(it)) {
            text.line(format_args!("{:21}{label}: {note}", ""));
        }
    }
    text
}

const CHECK_DAEMON: &str = "connect to the node's socket";

/// Checks the whole node, or the path to one other node.
pub(super) fn doctor(home: &Home, asked: &Doctor, output: &Output) -> Result<Done, Failure> {
    let steps = match &asked.of {
        _ if home.program().is_some() => embedded::steps(home, output),
        None => whole(home, output)?,
        Some(DoctorOf::Peer { did }) => way::steps(home, did, output)?,
        Some(DoctorOf::Mail) => mail::steps(home, output)?,
    };
    for step in &steps {
        output.answer(step, |step| in_words(step, output.verbose))?;
    }
    let bad = steps.iter().filter(|step| step.is_failure()).count();
    let warnings = steps.iter().filter(|step| step.is_problem()).count() - bad;
    let sum = json!({"steps": steps.len(), "warnings": warnings, "bad": bad});
    let warned = counted(warnings, "warning");
    output.answer(&sum, |_| match (warnings, bad) {
        (0, 0) => "\nall checks passed".to_owned(),
        (_, 0) => format!("\nno check failed; {warned}"),
        (_, _) => format!("\n{} failed; {warned}", counted(bad, "check")),
    })?;
    Ok(if bad == 0 { Done::Yes } else { Done::No })
}

/// All steps for a support bundle, or the reason why the checks failed. Configuration errors are
/// omitted, because they could quote a misplaced secret.
pub(super) fn steps_as_json(home: &Home, output: &Output) -> serde_json::Value {
    match whole(home, output) {
        Ok(mut steps) => {
            let config = steps.iter_mut().filter(|step| step.step == "config");
            for step in config.filter(|step| step.is_failure()) {
                step.found = format!(
                    "the configuration is invalid; run `{} config check`",
                    output.overlane
                );
            }
            json!(steps)
        }
        Err(failure) => json!({"failed": failure.code()}),
    }
}

/// The warning of a daemon that does not run this program's release.
fn other_release(home: &Home, output: &Output) -> Option<Step> {
    let release = release::of_running(home)?;
    let check = "compare the daemon's release with this program's";
    let step = Step::good("release", check, release::difference(&release)?);
    let meaning = "the node has the features and the faults of the release that it runs";
    let overlane = &output.overlane;
    let next = format!(
        "to run this one, restart its service, or run `{overlane} stop` and `{overlane} start`"
    );
    Some(step.but(Severity::Warning, meaning, next))
}

/// The warning that replaces the checks of a stopped node's stores, because opening them could upgrade them.
fn of_other_release(output: &Output) -> Step {
    let check = "compare the release that last used the home with this program's";
    let step = Step::good("release", check, "another release has last used this home");
    let meaning = "its stores were not checked, so that they stay as that release left them";
    let next = format!(
        "check them with that release's `doctor`, or upgrade the home with `{} start`",
        output.overlane
    );
    step.but(Severity::Warning, meaning, next)
}

fn whole(home: &Home, output: &Output) -> Result<Vec<Step>, Failure> {
    let mut steps = stopped::of_files(home, output);
    // A node runs on a full disk.
    let blocks_start = |step: &Step| step.is_failure() && step.step != "disk";
    if steps.iter().any(blocks_start) {
        // These would stop a daemon from starting, and later steps would only repeat them.
        return Ok(steps);
    }
    if let Some(report) = super::standby::of_running(home) {
        steps.extend(postgres::of_standby(&report, output));
        steps.extend(other_release(home, output));
        return Ok(steps);
    }
    let status = match settled_status(home, output) {
        Err(failure) if failure == watchdog::unanswered() => {
            let step = Step::good("daemon", CHECK_DAEMON, failure.message());
            steps.push(step.but(
                Severity::Bad,
                "nothing is sent or received",
                watchdog::REMEDY.to_owned(),
            ));
            return Ok(steps);
        }
        status => status?,
    };
    match status {
        Some(status) => {
            // The running node checks these itself.
            steps.retain(|step| !matches!(step.step.as_str(), "delegation" | "disk" | "clock"));
            let found = format!("running for {}", span(status.uptime_ms));
            steps.push(Step::good("daemon", CHECK_DAEMON, found));
            steps.extend(other_release(home, output));
            steps.extend(facts::of_running(home, output)?);
            steps.extend(servers::listens(&status));
            steps.extend(servers::steps(home, &status, output));
        }
        None => {
            steps.extend(checks::of_machine(home));
            let meaning = "nothing is sent or received; the checks below show whether it can start";
            steps.push(not_running(Severity::Warning, meaning, output));
            if home.is_of_other_release() {
                steps.push(of_other_release(output));
                steps.extend(stopped::of_start(home, false, output));
                steps.extend(git::step(home));
                return Ok(steps);
            }
            if let Some((step, can_open)) = postgres::of_stopped(home, output) {
                steps.push(step);
                if !can_open {
                    steps.extend(stopped::of_start(home, false, output));
                    return Ok(steps);
                }
            }
            steps.extend(stopped::of_start(home, true, output));
            let damaged = storage::damaged(home, output);
            steps.extend(facts::of_stopped(home, &damaged, output));
            steps.extend(damaged);
        }
    }
    steps.extend(git::step(home));
    Ok(steps)
}

/// How long `doctor` waits for the first dials of a node without links.
const DIAL_WAIT: Duration = Duration::from_secs(12);

/// The daemon's status once its dials have a result, so that a node that just started is not
/// reported as broken.
fn settled_status(home: &Home, output: &Output) -> Result<Option<StatusReport>, Failure> {
    match running_status(home)? {
        Some(status) if !status.links.iter().any(|link| link.up) => {
            await_peers(home, DIAL_WAIT, output, |peers| {
                peers.iter().any(is_linked) || peers.iter().all(has_failed)
            })?;
        }
        Some(_) => {}
        None => return Ok(None),
    }
    mail::await_holders(home);
    running_status(home)
}

fn running_status(home: &Home) -> Result<Option<StatusReport>, Failure> {
    send_if_running(home, op::STATUS)
}

/// Prints one line for a supervisor, and exits with 0 if the node is healthy.
///
/// With a wait, it polls until the node is healthy or the time is up.
pub(super) fn health(home: &Home, asked: &Health, output: &Output) -> Result<Done, Failure> {
    let until = Instant::now() + Duration::from_secs(asked.wait);
    let health = loop {
        let answer = is_healthy(home, asked, until.saturating_duration_since(Instant::now()))?;
        if answer.healthy || Instant::now() >= until {
            break answer;
        }
        std::thread::sleep(HEALTH_EVERY);
    };
    output.answer(&health, |health| {
        let word = if health.healthy {
            "healthy"
        } else {
            "not healthy"
        };
        let mode = match health.mode {
            Some(ModeName::Standby) => " (standby)",
            Some(_) => " (active)",
            None => "",
        };
        format!("{word}{mode}: {}", names::in_message(&health.why))
    })?;
    // A supervisor gets only the line.
    if output.is_terminal() {
        for problem in &health.problems {
            let found = names::in_message(&problem.found);
            let (finding, label) = (problem.severity.finding(), problem.label());
            output.text(Text::new(format_args!("{finding:<8} {label:<11} {found}")))?;
        }
    }
    Ok(if health.healthy { Done::Yes } else { Done::No })
}

/// The polling interval while the node is not up yet.
const HEALTH_EVERY: Duration = Duration::from_millis(50);

fn is_healthy(home: &Home, asked: &Health, left: Duration) -> Result<HealthReport, Failure> {
    let client = Client::of(home);
    let unhealthy = |why| HealthReport {
        why,
        ..HealthReport::default()
    };
    let request = async { only_if_running(client.send(op::HEALTH).await) };
    // A node that is still opening its stores does not answer either, and gets the whole wait.
    let mut answer: HealthReport = match watchdog::ask_within(Some(left), request) {
        Ok(Some(answer)) => answer,
        Ok(None) => unhealthy(
            super::embedded::description(home)
                .or_else(|| Some(home.check_restored().err()?.to_string()))
                .unwrap_or_else(|| "the node is not running".to_owned()),
        ),
        Err(failure) if failure == watchdog::unanswered() => {
            unhealthy(failure.message().to_owned())
        }
        Err(failure) => return Err(failure),
    };
    let links = asked.links;
    if asked.active && answer.mode == Some(ModeName::Standby) {
        answer.healthy = false;
    }
    if answer.healthy && answer.links < links {
        answer.healthy = false;
        answer.why = format!(
            "{}; --links requires {links}",
            counted(answer.links, "link")
        );
    }
    Ok(answer)
}
