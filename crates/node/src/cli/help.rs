//! The top-level help: the everyday commands on one screen, or all of them, grouped by task.

use std::ffi::OsString;
use std::io::{self, IsTerminal};

use clap::error::ErrorKind;
use clap::{Command, CommandFactory};

use super::args::Cli;

type Group = (&'static str, &'static [&'static str]);

const EVERYDAY: &[Group] = &[
    ("Run a node", &["start", "stop", "status", "doctor"]),
    ("Connect", &["invite", "join", "contact"]),
    (
        "Send and receive",
        &["send", "recv", "outbox", "share", "fetch"],
    ),
];

/// A command that no group names is listed last.
const OTHERS: &[Group] = &[
    (
        "Messages and files",
        &[
            "request", "queue", "ack", "nack", "app", "receipt", "group", "ref",
        ],
    ),
    ("Network", &["id", "peer", "member", "route"]),
    (
        "Administer",
        &[
            "init", "run", "config", "key", "backup", "restore", "store", "replay",
        ],
    ),
    (
        "Monitor and diagnose",
        &[
            "health",
            "dashboard",
            "explain",
            "log",
            "metrics",
            "bounds",
            "support-bundle",
        ],
    ),
    ("Older ways to read; prefer recv", &["watch", "inbox"]),
];

const SHORT_END: &str = "
Example: overlane send bob \"hello\"
`overlane help --all` lists all commands; `overlane help COMMAND` explains one.";

/// The help that a command line asks for, if it does.
pub(super) fn requested(typed: &[OsString]) -> Option<clap::Error> {
    let has = |word: &str| typed.iter().any(|it| it == word);
    // Scripts read the commands from `--help`, so a pipe gets them all.
    let all = has("--all") || (has("--help") && !io::stdout().is_terminal());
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

/// The section `Commands:` has one command a line and no blank line, which scripts rely on.
fn template(program: &Command, all: bool) -> String {
    let mut groups: Vec<(&str, Vec<&Command>)> = Vec::new();
    for (title, names) in EVERYDAY.iter().chain(if all { OTHERS } else { &[] }) {
        let commands = names.iter().filter_map(|it| program.find_subcommand(it));
        groups.push((title, commands.collect()));
    }
    if all {
        let is_named = |name| EVERYDAY.iter().chain(OTHERS).any(|it| it.1.contains(&name));
        let rest = program.get_subcommands().filter(|it| !it.is_hide_set());
        groups.push((
            "Tools",
            rest.filter(|it| !is_named(it.get_name())).collect(),
        ));
    }
    let commands = groups.iter().flat_map(|(_, commands)| commands);
    let width = commands.map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut list = String::new();
    for (title, commands) in groups {
        list += &format!(" {title}\n");
        for command in commands {
            let about = command.get_about().cloned().unwrap_or_default();
            list += &format!("  {:width$}  {about}\n", command.get_name());
        }
    }
    let (usage, end) = match all {
        true => ("{usage}", "\nOptions:\n{options}{after-help}"),
        false => (
            "overlane [--home DIR] [--json] [--verbose] <COMMAND>",
            SHORT_END,
        ),
    };
    format!("{{about-with-newline}}\n{{usage-heading}} {usage}\n\nCommands:\n{list}{end}")
}
