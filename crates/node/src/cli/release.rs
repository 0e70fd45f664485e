//! The release of the running daemon, which after an upgrade of the program may be an older one.

use std::time::Duration;

use overlane_node::api::{Client, ClientError, ModeReport};
use overlane_node::home::{Home, Leftovers};
use serde::Deserialize;
use tokio::time::timeout;

use super::args::{Command, Groups, Member, Outbox};
use super::ask_unwatched;
use super::output::{Done, Failure, Output, notice};

const OWN: &str = env!("CARGO_PKG_VERSION");

/// A daemon that is silent must not hold up a command that has finished.
const MODE_WITHIN: Duration = Duration::from_secs(1);

/// A daemon that has answered gets this long to build its OpenAPI document.
const DOCUMENT_WITHIN: Duration = Duration::from_secs(10);

type Number = [u64; 3];

/// The release of a daemon.
pub(super) struct Release {
    pub(super) name: String,
    pub(super) is_older: bool,
}

#[derive(Deserialize)]
struct Document {
    info: Info,
}

#[derive(Deserialize)]
struct Info {
    version: String,
}

impl Release {
    /// `None` if no daemon answers.
    pub(super) fn of_running(home: &Home) -> Option<Self> {
        let client = Client::of(home);
        let asked = async {
            let mode = timeout(MODE_WITHIN, client.get::<ModeReport>("/v1/mode"));
            match mode.await.ok()?.map(|report| report.version) {
                Ok(Some(name)) => {
                    let is_older = number(&name) < number(OWN);
                    return Some(Self { name, is_older });
                }
                Ok(None) | Err(ClientError::Refused(_)) => {}
                Err(_) => return None,
            }
            // Before 0.11.0, only this document names the release.
            let document = timeout(DOCUMENT_WITHIN, client.get::<Document>("/v1/openapi.json"));
            let name = match document.await {
                Ok(Ok(document)) => document.info.version,
                // A standby serves no document.
                _ => "0.10.0 or earlier".to_owned(),
            };
            Some(Self {
                name,
                is_older: true,
            })
        };
        ask_unwatched(async { Ok(asked.await) }).ok().flatten()
    }

    /// How it differs from this program's release, if it does.
    pub(super) fn difference(&self) -> Option<String> {
        let name = &self.name;
        let relation = if self.is_older { "older" } else { "newer" };
        (self.is_older || name != OWN)
            .then(|| format!("the daemon runs {name}, and is {relation} than this program ({OWN})"))
    }

    pub(super) fn remedy(&self, output: &Output) -> String {
        if !self.is_older {
            return format!("use the program of release {}", self.name);
        }
        let overlane = &output.overlane;
        format!("restart its service, or run `{overlane} stop` and `{overlane} start`")
    }

    fn is_before(&self, release: Number) -> bool {
        self.is_older && number(&self.name) < release
    }
}

fn number(release: &str) -> Number {
    let mut parts = release.split(['.', '-', ' ']);
    [(); 3].map(|()| parts.next().and_then(|part| part.parse().ok()).unwrap_or(0))
}

/// The parts of a command's work that a daemon does only from some release on, oldest first.
fn shortfalls(command: &Command) -> &'static [(Number, &'static str)] {
    const UNREAD_MAIL: &[(Number, &str)] = &[(
        [0, 11, 0],
        "so the time limit may have ended before it had read the mail at its servers",
    )];
    match command {
        Command::Send(_) | Command::Request(_) => &[(
            [0, 10, 0],
            "so it neither waits for the current names nor reports that this node was removed",
        )],
        Command::Member(Member::Remove { .. } | Member::Recover { .. }) => &[(
            [0, 10, 0],
            "so it reports neither the member's open tickets, which `member list` shows, nor its deleted mail",
        )],
        Command::Group(Groups::Log(_)) => &[(
            [0, 10, 0],
            "so it does not fetch new posts before the first read",
        )],
        Command::Stop { .. } => &[
            (
                [0, 10, 0],
                "so it does not report the messages, posts and removals that no other node has",
            ),
            (
                [0, 11, 0],
                "so it does not report every post and removal of a group that no other host has",
            ),
        ],
        Command::Recv(args) if args.timeout.is_some_and(|limit| !limit.is_zero()) => UNREAD_MAIL,
        Command::Outbox(Outbox::Cancel { .. }) => &[(
            [0, 11, 0],
            "so servers keep their copies of a cancelled message",
        )],
        Command::Start(_) => &[(
            [u64::MAX; 3],
            "and `start` leaves a running daemon as it is",
        )],
        _ => &[],
    }
}

/// Says after a command that its daemon was too old for all of its work.
pub(super) struct AgeCheck {
    shortfalls: &'static [(Number, &'static str)],
    /// The release of the daemon that the command ends.
    stopped: Option<Release>,
}

impl AgeCheck {
    pub(super) fn before(command: &Command, home: &Home) -> Self {
        let is_stop = matches!(command, Command::Stop { .. });
        let stopped = is_stop.then(|| Release::of_running(home)).flatten();
        // Such a daemon does not replace the report of a newer one that ran before it.
        if stopped
            .as_ref()
            .is_some_and(|release| release.is_before([0, 10, 0]))
        {
            let _ = Leftovers::discard(home);
        }
        Self {
            shortfalls: shortfalls(command),
            stopped,
        }
    }

    pub(super) fn after(self, ended: &Result<Done, Failure>, home: &Home, output: &Output) {
        let failure = ended.as_ref().err();
        let is_unknown = failure.is_some_and(is_unknown_request);
        let is_silent = failure.is_some_and(|failure| failure.code() == "api/broken");
        if is_silent || (self.shortfalls.is_empty() && !is_unknown) {
            return;
        }
        let was_stopped = self.stopped.is_some();
        let Some(release) = self.stopped.or_else(|| Release::of_running(home)) else {
            return;
        };
        let mut shortfalls = self.shortfalls.iter();
        let shortfall = if is_unknown && release.is_older {
            Some("so it does not know this request")
        } else {
            shortfalls.find_map(|(since, text)| release.is_before(*since).then_some(*text))
        };
        let Some((difference, shortfall)) = release.difference().zip(shortfall) else {
            return;
        };
        if was_stopped {
            notice(format_args!("note: {difference}, {shortfall}"));
        } else {
            let remedy = release.remedy(output);
            notice(format_args!("note: {difference}, {shortfall}; {remedy}"));
        }
    }
}

fn is_unknown_request(failure: &Failure) -> bool {
    failure.code() == "api/no_such_request"
        || (failure.code() == "api/bad_request" && failure.message().contains("unknown "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_ordered_by_number() {
        assert!(number("0.9.0") < number("0.10.0"));
        assert_eq!(number("0.10.0 or earlier"), [0, 10, 0]);
        assert_eq!(number("1.2.3-rc.1"), [1, 2, 3]);
    }
}
