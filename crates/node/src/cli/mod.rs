//! The command line. [`args`] parses the input, [`output`] prints the results, and each command is
//! one function between them.

mod advertise;
mod api;
mod apps;
mod args;
mod backup;
mod bench;
mod bounds;
mod config;
mod contacts;
mod dashboard;
mod delivery;
mod demo;
mod depths;
mod dials;
mod doctor;
mod embedded;
mod events;
mod explain;
mod files;
mod git;
mod groups;
mod help;
mod identity;
mod inbox;
mod join;
mod keep;
mod keys;
mod listeners;
mod log;
mod members;
#[cfg(target_os = "linux")]
mod memory;
mod metrics;
mod migrate;
mod on_demand;
mod output;
mod overlay;
mod pages;
mod peers;
mod progress;
mod receipts;
mod recovery;
mod refs;
mod release;
mod replay;
mod request;
mod role;
mod run;
mod secret_arguments;
mod send;
#[cfg_attr(windows, path = "service_windows.rs")]
mod service;
mod share;
mod signals;
mod standby;
mod start;
mod status;
mod stop;
mod store;
mod support;
mod team;
mod tickets;
mod transaction;
mod waits;
mod watchdog;

use std::ffi::OsString;
use std::future::{Future, poll_fn};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitCode;
use std::task::{Context, Poll};

use clap::Parser;
use clap::error::ErrorKind;
use overlane_daemon::api::ClientError;
use overlane_daemon::api::checks::words::shell_word;
use overlane_node::home::{Home, HomeError};
use overlane_node::logs::{Logs, escape_line};

use self::explain::CliCode;
use args::{CheckForks, Cli, Command, Config as Asked, Forks, Global, Receipt, Replay};
use output::{Failure, Output, escape_around, hide_passwords, notice};

/// Parses the arguments and runs the command.
pub(crate) fn main() -> ExitCode {
    #[cfg(unix)]
    secret_arguments::hide();
    let typed = secret_arguments::typed();
    match Cli::try_parse_from(&typed) {
        Ok(cli) if matches!(cli.command, Command::Run(_)) => {
            output::streams::never_block();
            let code = run(cli);
            Logs::flush();
            code
        }
        Ok(cli) => run(cli),
        Err(error) => {
            // The parser quotes arguments in whole or in part, so it must not see their passwords.
            let hide = |word: &OsString| match word.to_string_lossy() {
                text if hide_passwords(&text) == text => word.clone(),
                text => hide_passwords(&text).into(),
            };
            let hidden: Vec<_> = typed.iter().map(hide).collect();
            match Cli::try_parse_from(&hidden) {
                Err(error) => {
                    let error =
                        help::requested(&hidden).unwrap_or_else(|| help::suggest(error, &hidden));
                    not_understood(&error, &hidden)
                }
                Ok(_) => not_understood(&clap::Error::new(error.kind()), &hidden),
            }
        }
    }
}

fn run(
    Cli {
        global,
        mut command,
    }: Cli,
) -> ExitCode {
    let mut output = Output {
        json: global.json,
        verbose: global.verbose,
        to_stderr: writes_data_to_stdout(&command),
        is_prose: matches!(
            command,
            Command::Doctor(_) | Command::Send(_) | Command::Transaction(_) | Command::Status
        ),
        overlane: "overlane".to_owned(),
    };
    // These commands need no home.
    match &command {
        Command::Demo => return output.end(demo::demo(&output)),
        Command::Config(Asked::Explain { key, page }) => {
            return output.end(config::explain(key.as_deref(), *page, &output));
        }
        Command::Receipt(Receipt::Verify { file }) => {
            return output.end(receipts::verify(file, &output));
        }
        Command::Api { openapi: true } => return output.end(api::document(&output)),
        Command::Metrics(asked) if asked.page => return output.end(metrics::page(&output)),
        Command::Explain(asked) if !explain::is_of_a_transaction(asked) => {
            return output.end(explain::explain(None, asked, &output));
        }
        Command::Completions(asked) => return output.end(pages::completions(asked, &output)),
        Command::Man(asked) => return output.end(pages::manual(asked, &output)),
        Command::Replay(Replay::Forks(Forks {
            check: Some(CheckForks::Verify { file }),
            ..
        })) => return output.end(replay::verify_fork(file, &output)),
        _ => {}
    }
    let home = match home(&global) {
        Ok(home) => home,
        Err(error) => return output.end(Err(error.into())),
    };
    output.overlane = invocation(global.home.as_deref());
    if consumes_what_it_prints(&command) && !overlane_os::stdout_is_writable() {
        let message =
            "standard output is closed or read-only, so what this command prints would be lost";
        let failure = Failure::of(CliCode::Output, message)
            .with_remedy("redirect it to a file, or to /dev/null to discard it");
        return output.end(Err(failure));
    }
    watchdog::arm(&home, &command);
    if let Err(failure) = tickets::resolve(&mut command, &output) {
        return output.end(Err(failure));
    }
    // `contact` shows each DID beside its name.
    if !matches!(command, Command::Contact(_)) {
        output::names::use_home(&home);
    }
    let secrets = git::secret_files(&command, &home);
    let ended = match command {
        Command::Init(init) => identity::init(&home, &init, &output),
        Command::Id => identity::id(&home, &output),
        Command::Config(asked) => config::config_of(&home, &asked, &output),
        Command::Backup { to } => backup::backup(&home, &to, &output),
        Command::Restore { from, confirm } => match from.filter(|_| !confirm) {
            Some(from) => backup::restore(&home, &from, &output),
            None => backup::confirm(&home, &output),
        },
        Command::Log { filter, lines } => log::log(&home, filter, lines, &output),
        Command::SupportBundle { file } => support::bundle(&home, &file, &output),
        Command::Key(asked) => keys::key(&home, &asked, &output),
        Command::Start(args) => start::start(&home, &args, &output),
        Command::Run(run) if run.background => start::background::serve(&home, run, &output),
        Command::Run(run) if run.enrol.enrol => {
            start::enrol::serve(&home, run, &output).map_err(service::mention_sandbox)
        }
        Command::Run(run) => run::run(&home, run, &output).map_err(service::mention_sandbox),
        Command::Stop { wait } => stop::stop(&home, wait, &output),
        Command::Status => status::status(&home, &output),
        Command::Peer(peer) => peers::peer(&home, peer, &output),
        Command::Contact(args) => contacts::contact(&home, &args, &output),
        Command::App(args) => apps::app(&home, args, &output),
        Command::Invite(asked) => overlay::invite(&home, &asked, &output),
        Command::Member(asked) => members::member(&home, &asked, &output),
        Command::Join { ticket, open, wait } => join::join(&home, &ticket, open, wait, &output),
        Command::Route { did } => overlay::route(&home, did, &output),
        Command::Send(send) => send::send(&home, send, &output),
        Command::Request(args) => delivery::request(&home, &args, &output),
        Command::Recv(args) if args.live => delivery::recv_live(&home, &args, &output),
        Command::Recv(args) => delivery::recv(&home, &args, &output),
        Command::Nack(args) => delivery::nack(&home, &args, &output),
        Command::Ack { ids } => delivery::ack(&home, &ids, &output),
        Command::Outbox(args) => delivery::outbox(&home, &args, &output),
        Command::Queue(args) => delivery::queue(&home, &args, &output),
        Command::Transaction(args) => transaction::transaction(&home, &args, &output),
        Command::Events(_) => events::events(&home, &output),
        Command::Share(asked) => share::share(&home, &asked, &output),
        Command::Fetch(asked) => share::fetch(&home, &asked, &output),
        Command::Inbox(asked) => inbox::inbox(&home, &asked, &output),
        Command::Ref(asked) => refs::refs(&home, &asked, &output),
        Command::Table(asked) => groups::tables(&home, asked, &output),
        Command::Group(asked) => groups::groups(&home, asked, &output).inspect_err(|failure| {
            if failure.code() == "api/no_such_group" && output.is_terminal() {
                groups::list_invitations(&home, &output);
            }
        }),
        Command::Replay(asked) => replay::replay(&home, &asked, &output),
        Command::Store(asked) => store::store(&home, &asked, &output),
        Command::Doctor(asked) => doctor::doctor(&home, &asked, &output),
        Command::Health(asked) => doctor::health(&home, &asked, &output),
        Command::Api { .. } => api::api(&home, &output),
        Command::Dashboard { open } => dashboard::dashboard(&home, open, &output),
        Command::Receipt(Receipt::Verify { file }) => receipts::verify(&file, &output),
        Command::Metrics(asked) => metrics::metrics(&home, &asked, &output),
        Command::Bench(args) => bench::bench(&home, &args, &output),
        Command::Bounds => bounds::bounds(&home, &output),
        Command::Explain(asked) => explain::explain(Some(&home), &asked, &output),
        Command::Completions(asked) => pages::completions(&asked, &output),
        Command::Man(asked) => pages::manual(&asked, &output),
        Command::Demo => demo::demo(&output),
    };
    git::warn_of_secrets(&secrets, &home);
    output.end(ended.map_err(|failure| embedded::explain(failure, &home)))
}

/// Whether running the command again would not print the same data.
fn consumes_what_it_prints(command: &Command) -> bool {
    match command {
        Command::Recv(_) | Command::Request(_) => true,
        Command::Group(args::Groups::Log(args)) => args.cursor_file.is_some(),
        _ => false,
    }
}

fn writes_data_to_stdout(command: &Command) -> bool {
    match command {
        Command::Send(args) => args.receipt.path().is_some_and(files::is_standard),
        Command::Transaction(args) => args.receipt.path().is_some_and(files::is_standard),
        Command::SupportBundle { file } => files::is_standard(file),
        _ => false,
    }
}

fn home(global: &Global) -> Result<Home, HomeError> {
    let named = global.home.as_ref();
    named.map_or_else(Home::default_for_user, |dir| Ok(Home::at(dir)))
}

/// Runs one request to the daemon on this thread, and gives up if the daemon does not answer.
fn ask<T>(question: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    watchdog::ask_within(None, question)
}

/// Like [`ask`], for a request that brings its own watchdog.
fn ask_unwatched<T>(question: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let mut question = pin!(question);
    let mut answer = None;
    block_on(&mut |context| {
        let polled = question.as_mut().poll(context);
        polled.map(|result| answer = Some(result))
    })?;
    answer.unwrap_or_else(|| unreachable!("the future has completed"))
}

/// This is not generic, so that all commands share one copy of tokio's scheduler.
fn block_on(poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.map_err(no_runtime)?.block_on(poll_fn(poll));
    Ok(())
}

/// `None` when no daemon runs, which here is no failure.
fn only_if_running<T>(answer: Result<T, ClientError>) -> Result<Option<T>, Failure> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(ClientError::NotRunning { .. }) => Ok(None),
        Err(error) => Err(Failure::of_daemon(&error)),
    }
}

/// How a suggested command begins, given the value of `--home`.
fn invocation(home: Option<&Path>) -> String {
    // It needs no `--home` if the environment already selects that.
    let by_environment = std::env::var_os("OVERLANE_HOME").map(PathBuf::from);
    match home.filter(|dir| by_environment.as_deref() != Some(*dir)) {
        Some(dir) => format!("overlane --home {}", shell_word(&dir.to_string_lossy())),
        None => "overlane".to_owned(),
    }
}

fn no_runtime(cause: std::io::Error) -> Failure {
    let message = format!("cannot start the async runtime: {cause}");
    Failure::of(CliCode::NoRuntime, message)
}

fn not_understood(error: &clap::Error, typed: &[OsString]) -> ExitCode {
    let asked_for_text = matches!(
        error.kind(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion
    );
    let output = Output {
        json: typed.iter().any(|word| word == "--json"),
        verbose: false,
        to_stderr: false,
        is_prose: true,
        overlane: "overlane".to_owned(),
    };
    // The parser quotes the argument that it refused, which may be a ticket or name from a peer.
    let words: Vec<_> = typed.iter().map(|word| word.to_string_lossy()).collect();
    let is_unsafe = |word: &str| escape_line(word) != word;
    if !asked_for_text && !output.json && words.iter().any(|word| is_unsafe(word)) {
        let parts = words.iter().flat_map(|word| word.split('='));
        let escaped = escape_around(&error.to_string(), &parts.collect::<Vec<_>>());
        escaped.lines().for_each(notice);
        return ExitCode::from(2);
    }
    if asked_for_text && output.is_terminal() {
        let printed = output.page(error.to_string().trim_end());
        return output.end(printed.map(|()| output::Done::Yes));
    }
    let has_two_bodies = match error.kind() {
        ErrorKind::UnknownArgument => !error.to_string().contains("argument '-"),
        ErrorKind::ArgumentConflict => error.to_string().contains("'[TEXT]'"),
        _ => false,
    };
    if has_two_bodies && output.is_terminal() && words.iter().any(|word| word == "send") {
        notice("note: a message is either one text, in quotes, or one --file");
    }
    // The parser does not wrap its text, which for a command without its subcommand is a whole page of help.
    if !asked_for_text && !output.json && std::io::stderr().is_terminal() {
        error.to_string().lines().for_each(notice);
        return ExitCode::from(2);
    }
    if asked_for_text || !output.json {
        // The parser exits with 0 for requested help, and 2 for a usage error.
        error.exit();
    }
    let message = error.to_string();
    let message = message.trim().trim_start_matches("error: ");
    output.end(Err(Failure::of(CliCode::Usage, message)))
}
