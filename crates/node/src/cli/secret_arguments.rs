//! Keeps tickets out of the process list, where every user of the machine can read them.
//!
//! A process that finds one among its arguments replaces itself with one that has it in its environment, which only the
//! same user can read. Windows shows a command line only to its user and to administrators.

use std::ffi::OsString;

const PLACEHOLDER: &str = "(hidden)";

fn variable(position: usize) -> String {
    format!("_OVERLANE_ARGUMENT_{position}")
}

/// The arguments as they were typed.
pub(super) fn typed() -> Vec<OsString> {
    let restore = |(position, word): (usize, OsString)| {
        if word != PLACEHOLDER {
            return word;
        }
        std::env::var_os(variable(position)).unwrap_or(word)
    };
    std::env::args_os().enumerate().map(restore).collect()
}

/// Returns only if no argument is a ticket, or if the program cannot be executed again.
#[cfg(unix)]
pub(super) fn hide() {
    use std::os::unix::process::CommandExt;

    let words: Vec<OsString> = std::env::args_os().collect();
    let is_ticket = |word: &OsString| super::tickets::looks_like_one(&word.to_string_lossy());
    let Some((name, arguments)) = words.split_first() else {
        return;
    };
    if !arguments.iter().any(is_ticket) {
        return;
    }
    let Ok(program) = std::env::current_exe() else {
        return;
    };
    let mut command = std::process::Command::new(program);
    command.arg0(name);
    let mut is_secret = false;
    for (position, word) in (1..).zip(arguments) {
        // A ticket that was wrapped over several lines continues up to the next option.
        is_secret = is_ticket(word) || (is_secret && !word.as_encoded_bytes().starts_with(b"-"));
        if is_secret {
            command.env(variable(position), word).arg(PLACEHOLDER);
        } else {
            command.arg(word);
        }
    }
    // This returns only on failure. The command then still works, as it would with any other secret argument.
    let _ = command.exec();
}
