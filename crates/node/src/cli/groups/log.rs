//! `group log`: prints a group's posts.

use std::time::Duration;

use overlane_core::Fault;
use overlane_daemon::api::{
    Client, Connection, FollowLine, GroupsReport, ListedGroupReport, PageReport, PostReport,
    ReadGroupRequest, UnsentPostsRequest, counted, instant, operations as op,
};
use overlane_node::groups::GroupCursor;
use overlane_node::home::Home;

use super::{cursor_file, find_listed};
use crate::cli::args::{GroupLog, LogStart};
use crate::cli::delivery::{interrupted, stopped, stopped_early};
use crate::cli::output::{Done, Failure, Handover, Output, names, notice};
use crate::cli::{ask, request, shell_word};

/// Shows the stored posts and, with `follow`, new ones as they arrive.
pub(super) fn log(home: &Home, args: GroupLog, output: &Output) -> Result<Done, Failure> {
    if args.unsent {
        return print_unsent(home, &args, output);
    }
    let known = look_up(home, &args.group);
    explain_empty_log(&args, known.as_ref());
    if args.follow {
        note_unsent(known, output);
        return print_log(home, &args, output);
    }
    let done = print_log(home, &args, output)?;
    // A post that was merely in flight has been confirmed by now.
    if known.is_some_and(|known| known.group.waiting > 0) {
        note_unsent(look_up(home, &args.group), output);
    }
    Ok(done)
}

fn print_log(home: &Home, args: &GroupLog, output: &Output) -> Result<Done, Failure> {
    let mut asked = ReadGroupRequest {
        group: args.group.clone(),
        from: 0,
        most: None,
    };
    match (args.from, &args.cursor_file) {
        (LogStart::Number(number), None) if args.last.is_none() => asked.from = number,
        _ => return print_after_cursor(home, asked, args, output),
    }
    match args.follow {
        true => ask(print_stream(Client::of(home), asked, args.count, output)),
        false => print_pages(home, asked, args.count, output),
    }
}

/// The read reports any failure.
fn look_up(home: &Home, group: &str) -> Option<ListedGroupReport> {
    find_listed(super::listed(home).ok()?, group)
}

/// Says on standard error that the log lacks this node's unsent posts. A node that numbers posts itself shows them.
fn note_unsent(known: Option<ListedGroupReport>, output: &Output) {
    let Some(ListedGroupReport { group, .. }) = known else {
        return;
    };
    if group.waiting > 0 && group.follows.is_some() {
        notice(format_args!(
            "note: this leaves out {} that no host has confirmed yet; see {} group log {} --unsent",
            counted(group.waiting, "unsent post"),
            output.overlane,
            shell_word(&group.name)
        ));
    }
}

/// Prints this node's posts that no host has confirmed.
fn print_unsent(home: &Home, args: &GroupLog, output: &Output) -> Result<Done, Failure> {
    let mut asked = UnsentPostsRequest::default();
    asked.group.clone_from(&args.group);
    let mut left = usize::try_from(args.count.unwrap_or(u64::MAX)).unwrap_or(usize::MAX);
    loop {
        let page = request::send(home, op::UNSENT_POSTS.with(&asked))?;
        if page.posts.is_empty() && asked.after.is_none() && output.is_terminal() {
            notice("no unsent posts");
        }
        for post in page.posts.iter().take(left) {
            output.answer(post, |post| {
                let body = body_text(post.text.as_deref(), post.body.as_deref(), false, None);
                format!("{}  {body}", instant(post.written_ms))
            })?;
        }
        left = left.saturating_sub(page.posts.len());
        asked.after = page.next;
        if asked.after.is_none() || left == 0 {
            return Ok(Done::Yes);
        }
    }
}

/// Says on standard error why no post will be printed, if that is known beforehand.
fn explain_empty_log(args: &GroupLog, known: Option<&ListedGroupReport>) {
    match args.from {
        LogStart::Since(since_ms) => super::warn_of_future(since_ms),
        LogStart::Now if !args.follow && args.cursor_file.is_none() => notice(
            "now and latest mean future posts: add --follow, or give --from last or --last NUMBER",
        ),
        _ => {}
    }
    if known
        .and_then(|full| full.fetch)
        .is_some_and(|fetch| fetch.publish_only)
    {
        notice(
            "this node joined with --publish-only, so it has no posts; to read, leave and join again",
        );
    }
}

/// Reads with a cursor. If there is a cursor file, it follows the posts that the output has taken.
fn print_after_cursor(
    home: &Home,
    mut asked: ReadGroupRequest,
    args: &GroupLog,
    output: &Output,
) -> Result<Done, Failure> {
    let path = args.cursor_file.as_deref();
    let save = |cursor: &str| path.map_or(Ok(()), |path| cursor_file::save(path, cursor));
    let saved = path.map(cursor_file::load).transpose()?.flatten();
    let mut has_position = saved.is_some();
    let mut cursor = match (saved, args.from) {
        (Some(saved), _) => saved,
        (None, _) if args.last.is_some() => {
            GroupCursor::newest(args.last.unwrap_or_default()).to_string()
        }
        (None, LogStart::Since(since_ms)) => GroupCursor::since(since_ms).to_string(),
        (None, LogStart::Number(number)) => GroupCursor::at(number).to_string(),
        (None, LogStart::Now) => "now".to_owned(),
        (None, LogStart::Last) => "last".to_owned(),
    };
    // Nothing is printed unless the position can be kept. An empty file has no position yet.
    let is_position = !matches!(cursor.as_str(), "now" | "last");
    save(if is_position { &cursor } else { "" })?;
    let (mut connection, mut left) = (
        Client::of(home).connection(),
        args.count.unwrap_or(u64::MAX),
    );
    let wait = args.follow.then_some(Duration::from_secs(1));
    let mut has_warned = false;
    let mut handover = path.map_or_else(Handover::unchecked, |_| Handover::checked());
    ask(async {
        while left > 0 {
            asked.most = usize::try_from(left).ok();
            let page = connection.read_posts_after(&asked, &cursor, wait).await;
            let page = page.map_err(|error| Failure::of_daemon(&error))?;
            if !page.current && !std::mem::replace(&mut has_warned, true) {
                let listed = connection.send(op::LIST_GROUPS.call()).await.ok();
                warn_of_stale_log(listed, &output.overlane, &asked.group);
            }
            let Some(after) = page.cursor else {
                let message = "the node's page of posts has no cursor";
                return Err(Failure::new("api/broken", Fault::Unreachable, message));
            };
            if let Some(missed @ 1..) = page.missed {
                notice(format_args!(
                    "warning: missed {} that retention evicted first; read more often, or see {} group retention {}",
                    counted(missed, "post"),
                    output.overlane,
                    shell_word(&asked.group)
                ));
            }
            let line = |post| output.named_line(post, PostReport::to_json, line_format(output));
            let lines = page
                .posts
                .iter()
                .map(|post| line(post).map(String::into_bytes));
            let lines = lines.collect::<Result<Vec<_>, _>>()?;
            let mut done = 0;
            while let Some(unread @ [_, ..]) = lines.get(done..) {
                let (taken, offered) = handover.offer(unread);
                let posts = page.posts.get(done..).unwrap_or_default();
                // A start such as "last" must become a position even if nothing is taken.
                if path.is_some() && taken < posts.len() && (taken > 0 || !has_position) {
                    cursor = cursor_within(&mut connection, &asked, &cursor, posts, taken).await;
                    save(&cursor)?;
                    has_position = true;
                }
                offered.map_err(|cause| Failure::of_output(&cause))?;
                done += taken;
            }
            has_position = true;
            if after != cursor {
                save(&after)?;
            }
            (cursor, left) = (after, left.saturating_sub(page.posts.len() as u64));
            if page.next.is_none() && !args.follow {
                break;
            }
        }
        Ok(Done::Yes)
    })
}

/// The cursor after the first `taken` of the posts that follow `cursor`.
async fn cursor_within(
    connection: &mut Connection,
    asked: &ReadGroupRequest,
    cursor: &str,
    posts: &[PostReport],
    taken: usize,
) -> String {
    let (read, unread) = posts.split_at(taken.min(posts.len()));
    // Only the node makes a cursor that outlasts a change of hosts, so it reads those posts again.
    let mut asked = asked.clone();
    asked.most = Some(taken);
    if taken > 0
        && let Ok(page) = connection.read_posts_after(&asked, cursor, None).await
        && page.posts == read
        && let Some(after) = page.cursor
    {
        return after;
    }
    // The log has changed meanwhile, or the node has stopped.
    let next = unread
        .first()
        .map(|post| GroupCursor::at(post.seq).to_string());
    next.unwrap_or_else(|| cursor.to_owned())
}

fn warn_of_stale_log(listed: Option<GroupsReport>, overlane: &str, group: &str) {
    if listed
        .and_then(|report| find_listed(report, group))
        .is_some_and(|known| known.removed)
    {
        return notice("warning: this node was removed, so it gets no newer posts of the group");
    }
    notice(format_args!(
        "warning: the sync with the group's host has not finished, so newer posts may be missing; to wait for it, run {overlane} group sync {}",
        shell_word(group)
    ));
}

async fn print_stream(
    client: Client,
    asked: ReadGroupRequest,
    count: Option<u64>,
    output: &Output,
) -> Result<Done, Failure> {
    let lines = client.lines(op::FOLLOW_GROUP.with(&asked)).await;
    let mut lines = lines.map_err(|error| Failure::of_daemon(&error))?;
    for _ in 0..count.unwrap_or(u64::MAX) {
        match lines.next().await.map_err(interrupted)? {
            Some(FollowLine::Post(post)) => {
                output.answer(&post, |post| followed_line(post, output))?
            }
            Some(FollowLine::Failed(refusal)) => return Err(Failure::of_refusal(&refusal)),
            None if count.is_some() => return Ok(stopped_early()),
            None => return Err(stopped()),
        }
    }
    Ok(Done::Yes)
}

/// Prints each page while another thread fetches the next.
fn print_pages(
    home: &Home,
    asked: ReadGroupRequest,
    count: Option<u64>,
    output: &Output,
) -> Result<Done, Failure> {
    let (sender, pages) = std::sync::mpsc::sync_channel::<Vec<PostReport>>(1);
    let group = asked.group.clone();
    let client = Client::of(home);
    let fetch = async move {
        let (mut connection, mut asked, mut left) =
            (client.connection(), asked, count.unwrap_or(u64::MAX));
        loop {
            asked.most = usize::try_from(left).ok();
            let page = connection.read_posts(&asked).await;
            let PageReport {
                mut posts,
                next,
                current,
                ..
            } = page.map_err(|error| Failure::of_daemon(&error))?;
            posts.truncate(asked.most.unwrap_or(usize::MAX));
            left -= posts.len() as u64;
            match (sender.send(posts), next) {
                (Ok(()), Some(next)) if left > 0 => asked.from = next,
                _ => return Ok(current),
            }
        }
    };
    let fetcher = std::thread::spawn(move || ask(fetch));
    pages.iter().try_for_each(|posts| {
        output.named_answers(&posts, PostReport::to_json, line_format(output))
    })?;
    let is_current = fetcher
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    if !is_current {
        warn_of_stale_log(super::listed(home).ok(), &output.overlane, &group);
    }
    Ok(Done::Yes)
}

fn line_format(output: &Output) -> fn(&PostReport) -> String {
    if !output.is_terminal() {
        return stored_line;
    }
    |post| {
        let body = body_text(
            post.text.as_deref(),
            post.body.as_deref(),
            post.hidden,
            None,
        );
        timed_line(post.seq, post.written_ms, &post.author, &body)
    }
}

fn timed_line(seq: u64, written_ms: u64, author: &str, body: &str) -> String {
    let mut time = instant(written_ms);
    // The weekday and the seconds would leave little room for the post.
    if let Some((_, date)) = time.split_once(", ")
        && let Some((minute, _)) = date.rsplit_once(':')
    {
        time = format!("{minute} GMT");
    }
    format!("{seq:>4}  {time}  {}  {body}", names::label(author))
}

fn followed_line(post: &PostReport, output: &Output) -> String {
    let hidden = post.body.is_none() && names::is_refused(&post.author);
    if output.is_terminal() {
        let body = body_text(post.text.as_deref(), post.body.as_deref(), hidden, None);
        return timed_line(post.seq, post.written_ms, &post.author, &body);
    }
    let body = body_text(
        post.text.as_deref(),
        post.body.as_deref(),
        hidden,
        Some(post.epoch),
    );
    format!("{:>6}  {}  {body}", post.seq, post.author)
}

fn stored_line(post: &PostReport) -> String {
    let body = body_text(
        post.text.as_deref(),
        post.body.as_deref(),
        post.hidden,
        Some(post.epoch),
    );
    format!(
        "{:>6}  {}  {body}",
        post.seq,
        post.author_name
            .as_ref()
            .or(post.author_published_name.as_ref())
            .unwrap_or(&post.author)
    )
}

/// A terminal gets no `epoch`, which tells a person nothing.
pub(super) fn body_text(
    text: Option<&str>,
    hex: Option<&str>,
    hidden: bool,
    epoch: Option<u64>,
) -> String {
    match (text, hex) {
        (Some(text), _) => text.to_owned(),
        (None, Some(hex)) => format!("0x{hex}"),
        (None, None) if hidden => {
            "(hidden; the author is blocked or not a contact, or this node is confined)".to_owned()
        }
        (None, None) => match epoch {
            Some(epoch) => format!("(encrypted; this node has no key for epoch {epoch})"),
            None => "(no key; ask for an invitation with --history)".to_owned(),
        },
    }
}
