//! The top-level help: the everyday commands on one screen, or all of them, grouped by task.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory};
use overlane_daemon::api::checks::words::COMMAND;

use super::args::Cli;

type Group = (&'static str, &'static [&'static str]);

const EVERYDAY: &[Group] = &[
    ("Run a node", &["start", "stop", "status", "doctor", "demo"]),
    ("Connect", &["invite", "member"]),
    (
        "Send and receive",
        &["send", "recv", "outbox", "group", "share", "fetch"],
    ),
];

/// This group also gets every command that no group names.
const TOOLS: &str = "Tools";

const ALL: &[Group] = &[
    ("Run", &["start", "stop", "init", "run", "config", "demo"]),
    (
        "Connect",
        &["invite", "join", "contact", "id", "peer", "member"],
    ),
    (
        "Messages",
        &[
            "send",
            "recv",
            "request",
            "outbox",
            "queue",
            "ack",
            "nack",
            "app",
            "receipt",
            "transaction",
        ],
    ),
    (
        "Groups and files",
        &["group", "table", "share", "fetch", "ref"],
    ),
    (
        "Monitor",
        &[
            "status",
            "doctor",
            "health",
            "dashboard",
            "events",
            "inbox",
            "explain",
            "route",
            "log",
            "metrics",
            "bounds",
            "support-bundle",
        ],
    ),
    (
        "Back up and repair",
        &["backup", "restore", "key", "store", "replay"],
    ),
    (TOOLS, &[]),
];

const SHORT_END: &str = "
Example: overlane start --team --listen 0.0.0.0 --name ben
         overlane invite ann       then, on Ann's machine: overlane start TICKET
         overlane send ann hello   she reads it with: overlane recv
`overlane help --all` lists all commands; `overlane help COMMAND` explains one.";

/// The help that a command line asks for, if it does.
pub(super) fn requested(typed: &[OsString]) -> Option<clap::Error> {
    let has = |word: &str| typed.iter().any(|it| it == word);
    let all = has("--all");
    let words = typed.iter().filter(|it| *it != "--all");
    let mut program = Cli::command();
    program.build();
    let template = template(&program, all);
    let error = program
        .help_template(template)
        .try_get_matches_from(words)
        .err()?;
    match error.kind() {
        ErrorKind::DisplayHelp => Some(error),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand if !has("--all") => Some(error),
        _ => None,
    }
}

/// For an unknown command, suggests the commands with that meaning instead of one with a similar spelling.
/// For options that conflict with `--live`, names the remedy.
pub(super) fn suggest(mut error: clap::Error, typed: &[OsString]) -> clap::Error {
    let overlane = &super::invocation(typed_home(typed).as_deref());
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Ok(parsed) = Cli::command()
            .allow_external_subcommands(true)
            .try_get_matches_from(typed)
        && let Some(tip) = parsed.subcommand_name().and_then(tip_for)
    {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.replace(COMMAND, overlane).into()]),
        );
    }
    let live_tip = tip_for_live(&error);
    if live_tip.is_some() {
        // That line is built from the conflicting arguments, so it shows a form that does not exist.
        error.remove(ContextKind::Usage);
    }
    if let Some(tip) = live_tip.or_else(|| tip_for_other_command(&error, typed)) {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.replace(COMMAND, overlane).into()]),
        );
    }
    error
}

/// The value of `--home` in a command line that the parser has refused.
fn typed_home(typed: &[OsString]) -> Option<PathBuf> {
    let mut words = typed.iter().map(|word| word.to_string_lossy());
    while let Some(word) = words.next() {
        if word == "--home" {
            return words.next().map(|dir| dir.into_owned().into());
        }
        if let Some(dir) = word.strip_prefix("--home=") {
            return Some(dir.into());
        }
    }
    None
}

/// The remedy for a word whose task belongs to another command.
fn tip_for_other_command(error: &clap::Error, typed: &[OsString]) -> Option<&'static str> {
    let unknown = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        _ => None,
    };
    let has = |word: &str| typed.iter().any(|typed| typed == word);
    match unknown?.to_string().as_str() {
        "watch" => Some("`{overlane} recv` reads messages, and `{overlane} events` prints events"),
        "take" if has("inbox") => Some("`{overlane} recv` reads mail like any other message"),
        "--plain" | "--class" | "--no-hold" | "--keep" | "--signed" if has("send") => Some(
            "`send` is always encrypted and durable; this option belongs to `{overlane} transaction`, which can lose the message",
        ),
        _ => None,
    }
}

/// The remedy for an option that conflicts with `--live`.
fn tip_for_live(error: &clap::Error) -> Option<&'static str> {
    let named = [ContextKind::InvalidArg, ContextKind::PriorArg].map(|kind| error.get(kind));
    let named = Vec::from_iter(named.into_iter().flatten().map(ToString::to_string)).join(" ");
    let has = |option| named.split([' ', ',', '[']).any(|word| word == option);
    if error.kind() != ErrorKind::ArgumentConflict || !has("--live") {
        return None;
    }
    Some(if has("--all") || has("--tag") {
        "a live message goes to one recipient or to a --group; name one of those, or omit --live"
    } else if has("--wait") {
        "a live message is not confirmed; omit --wait, or omit --live to wait for the delivery"
    } else if has("--exec") || has("--save") {
        "pipe `recv --live` into a command or a file, or omit --live to read the receive queue"
    } else {
        "a live message is only a body, always encrypted and never stored; omit the other option, or omit --live"
    })
}

fn tip_for(word: &str) -> Option<String> {
    if matches!(word, "restart" | "reload") {
        return Some("run `{overlane} stop`, then `{overlane} start`".to_owned());
    }
    let program = Cli::command();
    let parents = program
        .get_subcommands()
        .filter(|parent| parent.find_subcommand(word).is_some());
    let commands =
        Vec::from_iter(parents.map(|parent| format!("`{COMMAND} {} {word}`", parent.get_name())));
    (!commands.is_empty()).then(|| format!("use {}", commands.join(" or ")))
}

/// The section `Commands:` has one command a line and no blank line, which scripts rely on. Subcommands are indented
/// further.
fn template(program: &Command, all: bool) -> String {
    let mut groups: Vec<(&str, Vec<&Command>)> = Vec::new();
    let is_unnamed = |command: &&Command| {
        !command.is_hide_set()
            && ALL
                .iter()
                .all(|(_, names)| !names.contains(&command.get_name()))
    };
    for (title, names) in if all { ALL } else { EVERYDAY } {
        let mut commands: Vec<_> = names
            .iter()
            .filter_map(|name| program.find_subcommand(name))
            .collect();
        if *title == TOOLS {
            commands.extend(program.get_subcommands().filter(is_unnamed));
        }
        groups.push((title, commands));
    }
    let mut list = String::new();
    for (title, commands) in groups {
        list += &format!(" {title}\n");
        for command in commands {
            list += &rows(command, 1, all);
        }
    }
    let (usage, end) = match all {
        true => ("{usage}", "\nOptions:\n{options}{after-help}"),
        false => (
            "overlane [--home DIR] [--json] [--verbose] <COMMAND>",
            SHORT_END,
        ),
    };
    // The short page must fit in 24 lines.
    let gap = if all { "\n" } else { "" };
    format!("{{about-with-newline}}{gap}{{usage-heading}} {usage}\n{gap}Commands:\n{list}{end}")
}

/// A command's row, and with `all` those of its subcommands.
fn rows(command: &Command, depth: usize, all: bool) -> String {
    let name = "  ".repeat(depth) + command.get_name();
    let width = if all { 17 } else { 8 };
    let about = command.get_about().cloned().unwrap_or_default();
    let mut text = format!("{name:width$}  {about}\n");
    // The parser's own `help` repeats the whole tree.
    if all && command.get_name() != "help" {
        let inner = command
            .get_subcommands()
            .filter(|inner| inner.get_name() != "help");
        text.extend(inner.map(|inner| rows(inner, depth + 1, all)));
    }
    text
}
