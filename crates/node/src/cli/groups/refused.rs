//! `group refused`, `group retry` and `group discard`.

use overlane_daemon::api::{
    RefusedPostsReport, RefusedPostsRequest, SettlePostsRequest, counted, instant, operations as op,
};
use overlane_node::home::Home;

use super::log::body_text;
use crate::cli::args::GroupRefusals;
use crate::cli::output::{Done, Failure, Output, Text};
use crate::cli::{request, shell_word};

/// All pages of a group's refused posts.
pub(super) fn fetch(home: &Home, group: &str) -> Result<RefusedPostsReport, Failure> {
    let mut asked = RefusedPostsRequest::default();
    group.clone_into(&mut asked.group);
    let mut all = request::send(home, op::REFUSED_POSTS.with(&asked))?;
    while let Some(next) = all.next.take() {
        asked.after = Some(next);
        let page = request::send(home, op::REFUSED_POSTS.with(&asked))?;
        all.posts.extend(page.posts);
        all.next = page.next;
    }
    Ok(all)
}

pub(super) fn list(home: &Home, group: &str, output: &Output) -> Result<Done, Failure> {
    let report = fetch(home, group)?;
    if report.posts.is_empty() {
        output.answer(&report, |_| "no refused posts".to_owned())?;
        return Ok(Done::Yes);
    }
    output.answer(&report, |report| {
        let mut text = Text::default();
        for post in &report.posts {
            let when = instant(post.refused_ms);
            let body = match post.body.as_deref() {
                Some(hex) => body_text(post.text.as_deref(), Some(hex), false, None),
                None => "(this node no longer has it)".to_owned(),
            };
            text.line(format_args!("{when}  {}  {}  {body}", post.id, post.code));
        }
        let (overlane, group) = (&output.overlane, shell_word(group));
        text.line(format_args!(
            "for a reason and a remedy: {overlane} explain CODE"
        ))
        .line(format_args!(
            "to post them again: {overlane} group retry {group} --all"
        ))
        .line(format_args!(
            "to delete them: {overlane} group discard {group} --all"
        ));
        text
    })?;
    Ok(Done::No)
}

pub(super) fn retry(home: &Home, args: GroupRefusals, output: &Output) -> Result<Done, Failure> {
    let asked = selection(home, args, true)?;
    let report = request::send(home, op::RETRY_POSTS.with(&asked))?;
    output.answer(&report, |report| {
        format!("posted {} again", counted(report.posts.len(), "post"))
    })?;
    Ok(Done::Yes)
}

pub(super) fn discard(home: &Home, args: GroupRefusals, output: &Output) -> Result<Done, Failure> {
    let asked = selection(home, args, false)?;
    let report = request::send(home, op::DISCARD_POSTS.with(&asked))?;
    output.answer(&report, |report| {
        format!("discarded {}", counted(report.posts.len(), "post"))
    })?;
    Ok(Done::Yes)
}

fn selection(
    home: &Home,
    args: GroupRefusals,
    needs_body: bool,
) -> Result<SettlePostsRequest, Failure> {
    let mut asked = SettlePostsRequest::default();
    asked.posts = args.posts;
    if args.all {
        let posts = fetch(home, &args.group)?.posts.into_iter();
        let posts = posts.filter(|post| post.body.is_some() || !needs_body);
        asked.posts = posts.map(|post| post.id).collect();
    }
    asked.group = args.group;
    Ok(asked)
}
