//! Keeps tickets and credentials out of the process list, where every user of the machine can read them.
//!
//! A process that finds one among its arguments replaces itself with one that has it in its environment, which only the
//! same user can read. The Python and Node.js clients pass their settings in that form from the start. Windows shows a
//! command line only to its user and to administrators.

use std::ffi::OsString;

/// Stands for an argument that is in the environment.
const PLACEHOLDER: &str = "(hidden)";

/// The variable of a placeholder, counting from zero. Other arguments do not count, because a wrapper script may add some.
fn variable(number: usize) -> String {
    format!("_OVERLANE_ARGUMENT_{number}")
}

/// The arguments as they were typed.
pub(super) fn typed() -> Vec<OsString> {
    let mut variables = (0..).map(variable);
    let restore = |word: OsString| {
        if word != PLACEHOLDER {
            return word;
        }
        variables.next().and_then(std::env::var_os).unwrap_or(word)
    };
    std::env::args_os().map(restore).collect()
}

/// Returns only if no argument is a secret, or if the program cannot be executed again.
#[cfg(unix)]
pub(super) fn hide() {
    use std::os::unix::process::CommandExt;

    let words: Vec<OsString> = std::env::args_os().collect();
    let is_ticket = |word: &OsString| super::tickets::looks_like_one(&word.to_string_lossy());
    let is_secret = |word: &OsString| is_ticket(word) || sets_credential(&word.to_string_lossy());
    if !words.iter().skip(1).any(is_secret) {
        return;
    }
    let Ok(program) = std::env::current_exe() else {
        return;
    };
    let mut command = std::process::Command::new(program);
    if let Some((name, for_loader)) = invocation(&words).split_first() {
        command.arg0(name).args(for_loader);
    }
    let mut hidden = 0;
    let mut is_in_ticket = false;
    for (word, meant) in words.iter().zip(typed()).skip(1) {
        // A ticket that was wrapped over several lines continues up to the next option.
        is_in_ticket =
            is_ticket(word) || (is_in_ticket && !word.as_encoded_bytes().starts_with(b"-"));
        if is_in_ticket || is_secret(word) || word == PLACEHOLDER {
            command.env(variable(hidden), meant).arg(PLACEHOLDER);
            hidden += 1;
        } else {
            command.arg(word);
        }
    }
    // This returns only on failure. The command then still works, as it would with any other secret argument.
    let _ = command.exec();
}

/// Whether a word is the value of `--set` for a key that may hold a password.
#[cfg(unix)]
fn sets_credential(word: &str) -> bool {
    let setting = word.strip_prefix("--set=").unwrap_or(word);
    let key = setting.split_once('=').map(|(key, _)| key.trim());
    matches!(key, Some("postgres.url" | "ice.servers"))
}

/// The words of the command line before the program's arguments. After `ld.so PROGRAM`, the executable is the dynamic
/// loader, and only the kernel still has the words that tell it what to load.
#[cfg(unix)]
fn invocation(words: &[OsString]) -> Vec<OsString> {
    use std::os::unix::ffi::OsStringExt;

    let line = std::fs::read("/proc/self/cmdline").unwrap_or_default();
    let line = line.strip_suffix(b"\0").unwrap_or_default();
    let mut all: Vec<OsString> = (line.split(|byte| *byte == 0))
        .map(|word| OsString::from_vec(word.to_vec()))
        .collect();
    if all.len() < words.len() {
        all = words.to_vec();
    }
    all.truncate(all.len() + 1 - words.len());
    all
}
