//! Checks that the catalogue names only commands, flags, keys, codes and pages that exist.

use std::path::Path;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory};
use overlane_runtime::home::key;

use super::super::args::Cli;
use super::{COMMAND, entries};

/// Endings of file names, which look like configuration keys.
const FILE_ENDINGS: [&str; 6] = [".toml", ".json", ".token", ".key", ".marker", ".lock"];

fn program() -> Command {
    let mut program = Cli::command();
    program.build();
    program
}

fn has_flag(command: &Command, flag: &str) -> bool {
    let name = flag.split('=').next().unwrap_or(flag);
    command.get_arguments().any(|arg| {
        arg.get_long().is_some_and(|it| format!("--{it}") == name)
            || arg.get_short().is_some_and(|it| format!("-{it}") == name)
    })
}

fn has_flag_anywhere(command: &Command, flag: &str) -> bool {
    let mut subcommands = command.get_subcommands();
    has_flag(command, flag) || subcommands.any(|it| has_flag_anywhere(it, flag))
}

/// The first word of a command line that the program does not know.
fn unknown_word<'a>(program: &Command, line: &'a str) -> Option<&'a str> {
    let mut command = program;
    let mut words = line.split_whitespace().skip_while(|it| *it == "overlane");
    while let Some(word) = words.next() {
        let is_value = word.starts_with(|it: char| !it.is_ascii_lowercase());
        if word == "--home" {
            words.next();
        } else if word.starts_with('-') && word != "-" {
            if !has_flag(command, word) {
                return Some(word);
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
        } else if command.has_subcommands() && !is_value {
            return Some(word);
        }
    }
    None
}

/// Everything that a text names and that does not exist.
fn unknown_names(program: &Command, text: &str) -> Vec<String> {
    let text = text.replace(COMMAND, "overlane");
    let mut unknown = Vec::new();
    let spans: Vec<&str> = text.split('`').collect();
    for (at, span) in spans.iter().enumerate() {
        let is_quoted = at % 2 == 1;
        let after = spans.get(at + 1).copied().unwrap_or_default();
        match span.split_once("overlane ") {
            Some((_, line)) if is_quoted => unknown.extend(unknown_word(program, line)),
            // Without backticks it is unclear where the command ends.
            Some(_) => unknown.push(span),
            None => {}
        }
        if is_quoted && after.starts_with(" in config.toml") && key(span).is_err() {
            unknown.push(span);
        }
    }
    let in_word = |it: char| it.is_ascii_alphanumeric() || "_-./~".contains(it);
    for word in text.split(|it| !in_word(it)) {
        let word = word.trim_end_matches('.');
        let exists = if word.starts_with("--") {
            has_flag_anywhere(program, word)
        } else if word.starts_with("docs/") {
            let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
            workspace.join(word).exists()
        } else if let Some((area, _)) = word.split_once('/') {
            let is_area = entries().any(|it| it.code.split('/').next() == Some(area));
            !is_area || entries().any(|it| it.code == word)
        } else if word.contains('.') && word.starts_with(|it: char| it.is_ascii_lowercase()) {
            key(word).is_ok() || FILE_ENDINGS.iter().any(|it| word.ends_with(it))
        } else {
            true
        };
        if !exists {
            unknown.push(word);
        }
    }
    unknown.into_iter().map(str::to_owned).collect()
}

#[test]
fn the_catalogue_names_only_what_exists() {
    let program = program();
    let mut mistakes = Vec::new();
    for entry in entries() {
        for text in [entry.meaning, entry.to_do] {
            let unknown = unknown_names(&program, text);
            mistakes.extend(unknown.iter().map(|it| format!("{}: {it}", entry.code)));
        }
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}

#[test]
fn a_wrong_name_in_a_remedy_is_found() {
    let program = program();
    for (text, wrong) in [
        ("run `{overlane} pear list`", "pear"),
        ("run `overlane --home DIR peer lsit`", "lsit"),
        ("run `{overlane} status --parked`", "--parked"),
        ("run {overlane} status", "run overlane status"),
        ("pass --no-such-flag", "--no-such-flag"),
        ("raise `inbox.mail`.", "inbox.mail"),
        ("run `overlane run --set api.port=1`", "api.port"),
        ("set `netwrok` in config.toml", "netwrok"),
        ("fails with `home/no_such_code`", "home/no_such_code"),
        ("see docs/no-such-page.md", "docs/no-such-page.md"),
    ] {
        assert_eq!(unknown_names(&program, text), [wrong], "{text}");
    }
}

#[test]
fn a_full_inbox_names_the_inbox_limit() {
    let remedy = super::to_do("log/share_full", "overlane").unwrap_or_default();
    assert!(remedy.contains("`inbox.mails`"), "{remedy}");
}

#[test]
fn every_enumerated_flag_takes_any_letter_case() {
    let mut commands = vec![Cli::command()];
    while let Some(command) = commands.pop() {
        for flag in command
            .get_arguments()
            .filter(|flag| flag.get_action().takes_values())
        {
            let words = flag.get_possible_values();
            let is_enumerated = words.iter().any(|word| !word.is_hide_set());
            assert!(
                !is_enumerated || flag.is_ignore_case_set(),
                "{} of {command}",
                flag.get_id()
            );
        }
        commands.extend(command.get_subcommands().cloned());
    }
}

#[test]
fn the_page_leads_from_every_code_to_its_remedy() {
    let page = super::page();
    for entry in super::entries() {
        let start = format!("| `{}` | {} | ", entry.code, entry.meaning);
        let mut rows = page.lines();
        let cell = rows.find_map(|row| row.strip_prefix(&start)).unwrap();
        let remedy = super::to_do(entry.code, "overlane").unwrap_or_default();
        if let Some(link) = cell.strip_prefix("[remedy ") {
            let (number, _) = link.split_once(']').unwrap();
            assert!(page.contains(&format!("\n{number}. {remedy}\n")), "{start}");
        } else {
            assert_eq!(cell, format!("{remedy} |"));
        }
    }
}

/// Why a suggested command cannot be pasted, once a value stands for each word in capitals or braces.
fn objection(program: &Command, arguments: &str) -> Option<String> {
    let value = |word: &str| {
        let is_placeholder =
            word.contains('{') || word.starts_with(|letter: char| letter.is_ascii_uppercase());
        match word.split_once('=') {
            Some((flag, _)) if is_placeholder && flag.starts_with("--") => format!("{flag}=1"),
            // A further flag may be appended to a flag.
            _ if word.starts_with("--") => word.split('{').next().unwrap_or(word).to_owned(),
            _ if is_placeholder => "1".to_owned(),
            _ => word.trim_matches('\'').to_owned(),
        }
    };
    let words = arguments
        .split_whitespace()
        .filter(|word| *word != "\\")
        .map(value);
    let line = std::iter::once("overlane".to_owned()).chain(words);
    let error = program.clone().try_get_matches_from(line).err()?;
    // The stand-in is no valid address or ticket.
    let is_harmless = matches!(
        error.kind(),
        ErrorKind::ValueValidation | ErrorKind::DisplayHelp
    );
    (!is_harmless).then(|| format!("{arguments}: {:?}", error.kind()))
}

/// The objections to the commands in a remedy, or in source text with remedies, and the number of commands.
fn objections(program: &Command, text: &str) -> (Vec<String>, usize) {
    let text = text.replace("{{overlane}}", COMMAND);
    let mut commands = Vec::new();
    let mut objections = Vec::new();
    // A command is in backticks, or is a whole string.
    for (start, end) in [("`{overlane} ", '`'), ("\"{overlane} ", '"'), ("`{} ", '`')] {
        commands.extend(
            text.split(start)
                .skip(1)
                .filter_map(|rest| rest.split(end).next()),
        );
    }
    let strings = text
        .split("\"{} ")
        .skip(1)
        .filter_map(|rest| rest.split_once('"'));
    commands.extend(
        strings
            .filter(|(_, rest)| rest.starts_with(", overlane)"))
            .map(|(command, _)| command),
    );
    for quoted in text.split('`').skip(1).step_by(2) {
        // A command for another machine cannot name its home.
        if let Some(remote) = quoted.strip_prefix("overlane ") {
            objections
                .extend(unknown_word(program, remote).map(|word| format!("{quoted}: {word}")));
        }
        let first = quoted.split(' ').next().unwrap_or_default();
        let has_operand = quoted.split(' ').any(|word| {
            word.starts_with(|letter: char| letter.is_ascii_uppercase() || letter == '{')
        });
        if program.find_subcommand(first).is_some() && has_operand {
            objections.push(format!("{quoted}: lacks the program and the home"));
        }
    }
    // These continue a command that is built elsewhere.
    commands.retain(|command| !command.starts_with(['-', '{']));
    objections.extend(
        commands
            .iter()
            .filter_map(|command| objection(program, command)),
    );
    (objections, commands.len())
}

#[test]
fn every_suggested_command_can_be_pasted() {
    let program = program();
    let mut texts = Vec::from_iter(entries().map(|entry| entry.to_do.to_owned()));
    let api = Path::new(env!("CARGO_MANIFEST_DIR")).join("../daemon/src/api");
    for folder in ["checks", "dashboard"] {
        for file in std::fs::read_dir(api.join(folder)).unwrap() {
            let source = std::fs::read_to_string(file.unwrap().path()).unwrap();
            if folder == "dashboard" {
                // The page builds each command for its own node with this function.
                let calls = source
                    .split(" command(")
                    .skip(1)
                    .filter_map(|rest| rest.strip_prefix(['"', '`'])?.split(['"', '`']).next());
                texts.extend(calls.map(|arguments| format!("`{COMMAND} {arguments}`")));
            } else {
                let product = source.split("#[cfg(test)]").next().unwrap().lines();
                texts.push(
                    Vec::from_iter(product.filter(|line| !line.trim_start().starts_with("//")))
                        .join(" "),
                );
            }
        }
    }
    let (objections, counts): (Vec<_>, Vec<_>) =
        texts.iter().map(|text| objections(&program, text)).unzip();
    assert_eq!(objections.concat(), [""; 0]);
    assert!(counts.iter().sum::<usize>() > 200, "{counts:?}");
}

#[test]
fn a_command_that_cannot_be_pasted_is_found() {
    let program = program();
    for text in [
        "`{overlane} watch`",
        "`{overlane} outbox retry --to`",
        "`{overlane} member remove`",
        "then `queue retry ID`",
        "format!(\"{} watch\", overlane)",
    ] {
        assert_eq!(objections(&program, text).0.len(), 1, "{text}");
    }
}

/// The commands that read no home.
const WITHOUT_HOME: [&str; 7] = [
    "explain",
    "config explain",
    "api --openapi",
    "bench",
    "man ",
    "demo",
    "help",
];

/// After a command, these say that it is for another machine, whose home this one cannot know.
const ELSEWHERE: [&str; 12] = [
    " there",
    " on the other",
    " on every other",
    " on another",
    " on that node",
    " on their machines",
    " on the owner's node",
    " on the sender",
    " on the device",
    " on the machine with",
    " where the account key is",
    " in the home ",
];

/// Before a command, these say that it has run already.
const MENTIONS: [&str; 4] = ["output of ", "ticket from ", "written by ", "default of "];

/// The commands in a text that would act on the default home if they were pasted here.
fn commands_without_home(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (at, _) in text.match_indices("`overlane ") {
        let before = &text[..at];
        let Some((command, after)) = text[at + "`overlane ".len()..].split_once('`') else {
            continue;
        };
        let clause = after.split([';', ',', '`', '"']).next().unwrap_or_default();
        let is_safe = command.starts_with("--home ")
            || command.ends_with("--help")
            || WITHOUT_HOME.iter().any(|name| command.starts_with(name))
            || ELSEWHERE.iter().any(|place| clause.contains(place))
            || MENTIONS.iter().any(|mention| before.ends_with(mention));
        if !is_safe {
            found.push(command.to_owned());
        }
    }
    found
}

/// A file's product code in one line, without its comments and its log lines.
fn texts_in(source: &str) -> String {
    let product = source
        .split("#[cfg(test)]\nmod tests")
        .next()
        .unwrap()
        .lines();
    let code = product
        .map(str::trim)
        .filter(|line| !line.starts_with("//"));
    let joined = Vec::from_iter(code).join(" ").replace("\\ ", "");
    let mut parts = joined.split("tracing::");
    let mut texts = parts.next().unwrap().to_owned();
    texts.extend(parts.map(|part| part.split_once(");").map_or(part, |(_, rest)| rest)));
    texts
}

#[test]
fn no_suggested_command_lacks_its_home() {
    // Help and generated pages describe the program, and the catalogue is checked entry by entry.
    let skipped = [
        "args",
        "args.rs",
        "explain",
        "metrics",
        "metrics.rs",
        "codes.rs",
        "tests",
        "tests.rs",
    ];
    let mut texts =
        Vec::from_iter(entries().map(|entry| (entry.code.to_owned(), entry.to_do.to_owned())));
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folders = [
        "daemon/src",
        "delivery/src",
        "node/src/cli",
        "policy/src",
        "refs/src",
        "runtime/src",
    ];
    let mut paths = Vec::from(folders.map(|folder| crates.join(folder)));
    while let Some(path) = paths.pop() {
        if skipped.iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            paths.extend(
                std::fs::read_dir(path)
                    .unwrap()
                    .map(|file| file.unwrap().path()),
            );
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let source = std::fs::read_to_string(&path).unwrap();
            texts.push((path.display().to_string(), texts_in(&source)));
        }
    }
    let mut mistakes = Vec::new();
    for (origin, text) in &texts {
        let commands = commands_without_home(text);
        mistakes.extend(
            commands
                .iter()
                .map(|command| format!("{origin}: {command}")),
        );
    }
    assert!(
        mistakes.is_empty(),
        "write {COMMAND} for this node, or say after the command where it runs: {mistakes:#?}"
    );
    assert!(
        texts
            .iter()
            .any(|(origin, _)| origin.ends_with("overlay.rs"))
    );
}

#[test]
fn a_command_without_its_home_is_found() {
    let text = "`overlane member readmit DID` on the owner's node; or its operator runs `overlane stop`, \
                then `{overlane} start` and `overlane doctor` there";
    assert_eq!(commands_without_home(text), ["stop"]);
    let source =
        "// `overlane id`\ntracing::warn!(\"`overlane doctor`\");\n\"run `overlane \\\n  stop`\"";
    assert_eq!(commands_without_home(&texts_in(source)), ["stop"]);
}
