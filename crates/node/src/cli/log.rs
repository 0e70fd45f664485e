//! `log`: shows or changes the running node's log filter.

use overlane_daemon::api::{Client, LogReport, LogRequest, operations as op};
use overlane_node::home::Home;

use super::ask;
use super::output::{Done, Failure, Output, Text};

/// Shows the filter, after changing it if one is given.
pub(super) fn log(
    home: &Home,
    filter: Option<String>,
    lines: bool,
    output: &Output,
) -> Result<Done, Failure> {
    let client = Client::of(home);
    let answer: Result<LogReport, _> = ask(async {
        Ok(match filter {
            None => client.send(op::LOG).await,
            Some(filter) => client.send(op::SET_LOG.with(&LogRequest { filter })).await,
        })
    })?;
    let mut report = answer.map_err(|error| Failure::of_daemon(&error))?;
    if !lines {
        report.lines.clear();
    }
    output.answer(&report, |report| {
        let mut text = Text::new(format_args!("log filter: {}", report.filter));
        text.append(
            report
                .lines
                .iter()
                .map(|line| without_colours(line))
                .collect(),
        );
        text
    })?;
    Ok(Done::Yes)
}

/// A daemon that runs on a terminal keeps its lines with their colour codes.
fn without_colours(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let first = parts.next();
    let rest = parts.map(|part| part.split_once('m').map_or(part, |(_, text)| text));
    first.into_iter().chain(rest).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn colour_codes_are_removed_from_kept_lines() {
        let line = "\x1b[2m12:00\x1b[0m \x1b[33m WARN\x1b[0m message";
        assert_eq!(super::without_colours(line), "12:00  WARN message");
    }
}
