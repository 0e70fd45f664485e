//! `group who`: prints who is here in a group.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use overlane_core::Fault;
use overlane_daemon::api::{Client, ClientError, PresenceLine, WhoReport, operations as op};
use overlane_node::home::Home;
use overlane_os::stdout_is_closed;
use tokio::time::sleep;

use crate::cli::ask;
use crate::cli::delivery::NODE_AWAY;
use crate::cli::output::{Done, Failure, Output, Text, names, notice};

/// The pause before a node that has stopped is tried again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);

pub(super) fn who(home: &Home, group: &str, output: &Output) -> Result<Done, Failure> {
    let call = op::WHO.call().param("group", group);
    let report: WhoReport = ask(async {
        let report = Client::of(home).connection().send(call).await;
        report.map_err(|error| Failure::of_daemon(&error))
    })?;
    let Some(here) = &report.here else {
        let message = format!("no host of the group {group} answers, so it is unknown who is here");
        return Err(Failure::new("live/no_host", Fault::Unreachable, message));
    };
    if here.is_empty() && !output.json {
        notice("nobody is here");
        return Ok(Done::Yes);
    }
    output.answer(&report, |_| {
        let mut text = Text::default();
        for present in here {
            text.line(names::label(&present.member));
        }
        text
    })?;
    Ok(Done::Yes)
}

/// Follows the presence until the node refuses. While the node is away, the presence is unknown.
pub(super) fn follow(home: &Home, group: &str, output: &Output) -> Result<Done, Failure> {
    let call = op::PRESENCE.call().param("group", group);
    let client = Client::of(home);
    let mut board = Board::default();
    ask(async {
        let lines = client.lines(call.clone()).await;
        let mut lines = lines.map_err(|error| Failure::of_daemon(&error))?;
        loop {
            loop {
                match lines.next::<PresenceLine>().await {
                    Ok(Some(line)) => print(board.update(line), output)?,
                    Err(error) if !is_away(&error) => return Err(Failure::of_daemon(&error)),
                    Ok(None) | Err(_) => break,
                }
            }
            board.begin_list();
            // The node also ends the stream after a removal, which its refusal of the next one names.
            lines = loop {
                match client.lines(call.clone()).await {
                    Ok(lines) => break lines,
                    Err(error) if !is_away(&error) => return Err(Failure::of_daemon(&error)),
                    Err(_) => print(board.update(PresenceLine::unknown()), output)?,
                }
                if stdout_is_closed() {
                    return Err(Failure::of_output(&ErrorKind::BrokenPipe.into()));
                }
                sleep(RECONNECT_PAUSE).await;
            };
        }
    })
}

fn is_away(error: &ClientError) -> bool {
    NODE_AWAY.contains(&error.code())
}

fn print(lines: Vec<PresenceLine>, output: &Output) -> Result<(), Failure> {
    for line in lines {
        output.answer(&line, |line| match &line.member {
            Some(member) => format!("{} {}", line.change, names::label(member)),
            None => line.change.clone(),
        })?;
    }
    Ok(())
}

/// Joins the streams of several runs of the node into one.
#[derive(Default)]
struct Board {
    /// The line that has announced each member that is shown as here.
    shown: BTreeMap<String, PresenceLine>,
    has_listed: bool,
    is_unknown: bool,
    /// The first list of a later stream, while it arrives.
    list: Option<BTreeMap<String, PresenceLine>>,
}

impl Board {
    fn begin_list(&mut self) {
        if self.has_listed {
            self.list = Some(BTreeMap::new());
        }
    }

    /// Takes a line of the node, and returns those to print.
    fn update(&mut self, line: PresenceLine) -> Vec<PresenceLine> {
        let mut lines = Vec::new();
        if let Some(member) = line.member.clone() {
            if let Some(list) = &mut self.list {
                list.insert(member, line);
                return lines;
            }
            self.has_listed = true;
            if line.change == "left" {
                self.shown.remove(&member);
            } else {
                self.shown.insert(member, line.clone());
            }
        } else if line.change == "current" {
            self.has_listed = true;
            self.is_unknown = false;
            if let Some(list) = self.list.take() {
                lines.extend(missing_from(&list, &self.shown, "left"));
                lines.extend(missing_from(&self.shown, &list, "joined"));
                self.shown = list;
            }
        } else if std::mem::replace(&mut self.is_unknown, true) {
            return lines;
        }
        lines.push(line);
        lines
    }
}

/// A line with this change for each of `members` that `list` lacks.
fn missing_from(
    list: &BTreeMap<String, PresenceLine>,
    members: &BTreeMap<String, PresenceLine>,
    change: &str,
) -> Vec<PresenceLine> {
    let missing = members
        .iter()
        .filter(|(member, _)| !list.contains_key(*member));
    let mut lines = Vec::from_iter(missing.map(|(_, line)| line.clone()));
    for line in &mut lines {
        change.clone_into(&mut line.change);
    }
    lines
}
