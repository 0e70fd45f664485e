//! The output boundary: results, errors and notices, as text or JSON.
//!
//! Everything written here is escaped, so commands pass text from peers as it is. The only other
//! writer of such text is `recv`, whose output into a pipe is the message itself.

mod handover;
pub(super) mod names;
#[cfg(test)]
mod password_spellings;
mod passwords;
pub(super) mod streams;
mod text;
mod wrap;

use std::fmt::Display;
use std::io::{self, ErrorKind, IsTerminal};
use std::process::ExitCode;

use console::Term;
use overlane_core::{Coded, Fault};
use overlane_daemon::api::{ClientError, FaultName, Refusal, to_json};
use overlane_node::home::Home;
use overlane_node::logs::{escape_json, escape_line};
use serde::Serialize;
use serde_json::{Value, json};

use super::explain::CliCode;
use super::explain::to_do;
pub(super) use handover::Handover;
pub(super) use overlane_daemon::api::checks::words::{size, span};
pub(super) use passwords::hide_passwords;
use streams::{to_stderr, to_stdout};
use text::Render;
pub(super) use text::{Text, escape_around};
pub(super) use wrap::wrap;

/// How results are printed.
#[derive(Debug, Clone)]
pub(super) struct Output {
    /// JSON instead of text.
    pub(super) json: bool,
    /// Also print protocol details.
    pub(super) verbose: bool,
    /// Standard output carries a file, so results go to standard error.
    pub(super) to_stderr: bool,
    /// Results are sentences, which a terminal gets wrapped.
    pub(super) is_prose: bool,
    /// The command that selects this home: `overlane`, or `overlane --home DIR`.
    pub(super) overlane: String,
}

/// Prints one escaped line on standard error, if that is open.
pub(super) fn notice(text: impl Display) {
    let text = wrap::fit(&escape_line(&text.to_string()), &Term::stderr());
    drop(to_stderr(&text));
}

/// The result of a command that completed.
pub(super) enum Done {
    /// It did what was asked.
    Yes,
    /// Its answer is negative, so the exit code is 1.
    No,
}

/// A result with its type erased, so that the code that prints results is compiled once.
pub(super) trait Report {
    fn to_value(&self) -> serde_json::Result<Value>;
    fn to_json(&self) -> serde_json::Result<Vec<u8>>;
}

impl<T: Serialize> Report for T {
    fn to_value(&self) -> serde_json::Result<Value> {
        serde_json::to_value(self)
    }

    fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        to_json(self)
    }
}

impl Output {
    /// Whether a person reads the results. Otherwise their layout is stable, for scripts.
    pub(super) fn is_terminal(&self) -> bool {
        !self.json && io::stdout().is_terminal()
    }

    fn write_line(&self, text: &str) -> Result<(), Failure> {
        let is_wrapped = self.is_prose && !self.json && !self.to_stderr;
        let wrapped = is_wrapped.then(|| wrap::fit(text, &Term::stdout()));
        let text = wrapped.as_deref().unwrap_or(text);
        let written = if self.to_stderr {
            to_stderr(text)
        } else {
            to_stdout(text)
        };
        written.map_err(|cause| Failure::of_output(&cause))
    }

    /// Prints one result: `value` as JSON, or the [`Text`] or `String` that `words` makes of it.
    pub(super) fn answer<T: Serialize, W: Render>(
        &self,
        value: &T,
        words: impl FnOnce(&T) -> W,
    ) -> Result<(), Failure> {
        if self.json {
            return self.write_json(value);
        }
        let text = words(value).render(value, self.verbose);
        self.write_line(&names::in_text(value, text))
    }

    fn write_json(&self, value: &dyn Report) -> Result<(), Failure> {
        let json = names::in_json(value).map_or_else(|| value.to_json(), |named| to_json(&named));
        let json = json.map_err(|cause| Failure::of_output(&cause.into()))?;
        self.write_line(&escape_json(&String::from_utf8_lossy(&json)))
    }

    /// Like [`answer`](Self::answer) for many results that have their contact names already, in one write.
    pub(super) fn named_answers<T: Serialize>(
        &self,
        values: &[T],
        json: fn(&T) -> serde_json::Result<Vec<u8>>,
        words: fn(&T) -> String,
    ) -> Result<(), Failure> {
        let mut lines = String::new();
        for value in values {
            lines += &self.named_line(value, json, words)?;
        }
        lines
            .strip_suffix('\n')
            .map_or(Ok(()), |lines| self.write_line(lines))
    }

    /// One line of [`named_answers`](Self::named_answers), with its line feed.
    pub(super) fn named_line<T: Serialize>(
        &self,
        value: &T,
        json: fn(&T) -> serde_json::Result<Vec<u8>>,
        words: fn(&T) -> String,
    ) -> Result<String, Failure> {
        let line = if self.json {
            let json = json(value).map_err(|cause| Failure::of_output(&cause.into()))?;
            escape_json(&String::from_utf8_lossy(&json)).into_owned()
        } else {
            words(value).render(value, self.verbose)
        };
        Ok(line + "\n")
    }

    /// Prints exactly one line; a line break in `text` is escaped.
    pub(super) fn line(&self, text: &str) -> Result<(), Failure> {
        self.write_line(&escape_line(text))
    }

    /// Prints several lines.
    pub(super) fn text(&self, text: Text) -> Result<(), Failure> {
        self.write_line(&text.render(&(), self.verbose))
    }

    /// Prints multi-line text that contains nothing from a peer, such as a reference page.
    pub(super) fn page(&self, page: &str) -> Result<(), Failure> {
        self.text(Text::page(page))
    }

    /// Shows how the command ended, and gives its exit code.
    pub(super) fn end(&self, ended: Result<Done, Failure>) -> ExitCode {
        match ended {
            Ok(Done::Yes) => ExitCode::SUCCESS,
            Ok(Done::No) => ExitCode::from(1),
            Err(failure) => self.failure(&failure),
        }
    }

    fn failure(&self, failure: &Failure) -> ExitCode {
        if failure.code == READER_GONE {
            return ExitCode::SUCCESS;
        }
        let next = failure.remedy.clone();
        let mut next = next.or_else(|| to_do(&failure.code, &self.overlane));
        // The daemon's error has the name only in its message, in quotes.
        if failure.code == "contact/name_moved"
            && let Some(name) = failure.message.split('"').nth(1)
        {
            next = next.map(|next| next.replace("accept NAME", &format!("accept {name}")));
        }
        if self.json {
            // There is nowhere to report a failure to print an error.
            let _ = self.failure_as_json(failure, next.as_deref());
        } else {
            let message = hide_passwords(&names::in_message(&failure.message));
            notice(format_args!("error: {message}"));
            notice(format_args!("code:  {}", failure.code));
            if let Some(next) = next {
                notice(format_args!("to do: {next}"));
            }
        }
        ExitCode::from(failure.exit)
    }

    fn failure_as_json(&self, failure: &Failure, next: Option<&str>) -> io::Result<()> {
        let Failure {
            code,
            message,
            fault,
            exit,
            fields,
            ..
        } = failure;
        let message = hide_passwords(message);
        let fault = FaultName::from(*fault);
        let mut object =
            json!({"error": code, "fault": fault, "message": message, "next": next, "exit": exit});
        if let Value::Object(object) = &mut object {
            object.extend(fields.iter().cloned());
        }
        to_stdout(&escape_json(&object.to_string()))
    }
}

/// Standard output was closed by its reader, as in `overlane events | head -1`.
pub(super) const READER_GONE: &str = "cli/reader_gone";

/// The error of a command that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Failure {
    code: String,
    message: String,
    fault: Fault,
    exit: u8,
    /// Replaces the remedy in the catalogue.
    remedy: Option<String>,
    /// Further fields of the JSON form.
    fields: Vec<(String, Value)>,
}

impl Failure {
    pub(super) fn new(code: &str, fault: Fault, message: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            message: message.into(),
            fault,
            exit: exit_code(code, fault),
            remedy: None,
            fields: Vec::new(),
        }
    }

    /// An error of the command line itself.
    pub(super) fn of(code: CliCode, message: impl Into<String>) -> Self {
        Self::new(code.code(), code.fault(), message)
    }

    /// Appends a clause to the message.
    pub(super) fn and(mut self, clause: impl Display) -> Self {
        self.message = format!("{}; {clause}", self.message);
        self
    }

    pub(super) fn with_remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = Some(remedy.into());
        self
    }

    /// Exits with 1, like any other message that is rejected.
    pub(super) fn into_rejection(mut self) -> Self {
        self.exit = 1;
        self
    }

    /// Adds a field to the JSON form.
    pub(super) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.push((name.to_owned(), value.into()));
        self
    }

    /// Its code.
    pub(super) fn code(&self) -> &str {
        &self.code
    }

    /// What happened.
    pub(super) fn message(&self) -> &str {
        &self.message
    }

    /// No answer from the daemon, or its refusal.
    pub(super) fn of_daemon(error: &ClientError) -> Self {
        // Without an account there is no node to start. Usually the folder was mistyped.
        if let ClientError::NotRunning { home } = error
            && let Err(none) = Home::at(home).require_account()
        {
            return none.into();
        }
        Self::new(error.code(), error.fault(), error.to_string())
    }

    /// An error that arrived in the middle of a streaming response.
    pub(super) fn of_refusal(refusal: &Refusal) -> Self {
        Self::new(&refusal.error, refusal.fault.into(), &refusal.message)
    }

    pub(super) fn of_output(cause: &io::Error) -> Self {
        if cause.kind() == ErrorKind::BrokenPipe {
            return Failure::new(READER_GONE, Fault::Usage, "");
        }
        let message = format!("write to standard output: {cause}");
        Failure::of(CliCode::Output, message)
    }
}

impl<E: Coded + std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        let mut message = error.to_string();
        let mut cause = error.source();
        while let Some(inner) = cause {
            // Do not repeat a cause that the message already contains.
            let words = inner.to_string();
            if !message.contains(&words) {
                message = format!("{message}: {words}");
            }
            cause = inner.source();
        }
        Self::new(error.code(), error.fault(), message)
    }
}

/// Maps an error's category to its exit code.
fn exit_code(code: &str, fault: Fault) -> u8 {
    match fault {
        // A final refusal is a negative answer, a lack of access to a peer, or a limit.
        Fault::Rejected => match code {
            "refs/refused"
            | "refs/revoked"
            | "refs/service_ended"
            | "refs/unknown_ticket"
            | "group/not_a_member"
            | "share/not_a_file" => 1,
            "link/refused_by_peer" | "refs/disconnected" => 5,
            _ => 3,
        },
        Fault::PeerMisbehaved => 1,
        Fault::Usage => 2,
        Fault::RefusedByBound => 3,
        Fault::StoreFailedClosed => 4,
        Fault::Unreachable => 5,
    }
}
