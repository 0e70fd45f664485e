//! `group who`: prints who is here in a group.

use overlane_core::Fault;
use overlane_daemon::api::{Call, Client, PresenceLine, WhoReport};
use overlane_node::home::Home;

use crate::cli::ask;
use crate::cli::delivery::{interrupted, stream_ended};
use crate::cli::output::{Done, Failure, Output, Text, names, notice};

pub(super) fn who(home: &Home, group: &str, output: &Output) -> Result<Done, Failure> {
    let call = Call::get("/v1/groups/who").param("group", group);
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

pub(super) fn follow(home: &Home, group: &str, output: &Output) -> Result<Done, Failure> {
    let call = Call::get("/v1/groups/presence").param("group", group);
    ask(async {
        let lines = Client::of(home).lines(call.target()).await;
        let mut lines = lines.map_err(|error| Failure::of_daemon(&error))?;
        while let Some(line) = lines.next::<PresenceLine>().await.map_err(interrupted)? {
            output.answer(&line, |line| match &line.member {
                Some(member) => format!("{} {}", line.change, names::label(member)),
                None => line.change.clone(),
            })?;
        }
        Err(stream_ended(home, &call).await)
    })
}
