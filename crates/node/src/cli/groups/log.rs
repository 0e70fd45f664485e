//! `group log`: prints a group's posts.

use std::path::Path;
use std::time::Duration;

use overlane_core::Fault;
use overlane_node::api::{Client, FollowLine, NamedPage, NamedPost, PostReport, ReadGroupRequest};
use overlane_node::groups::GroupCursor;
use overlane_node::home::Home;

use super::cursor_file;
use crate::cli::ask;
use crate::cli::delivery::{interrupted, stopped, stopped_early};
use crate::cli::output::{Done, Failure, Output, names};

/// Shows the stored posts and, with `follow`, new ones as they arrive.
pub(super) fn log(
    home: &Home,
    asked: ReadGroupRequest,
    count: Option<u64>,
    follow: bool,
    output: &Output,
) -> Result<Done, Failure> {
    let client = Client::of(home);
    match follow {
        true => ask(print_stream(client, asked, count, output)),
        false => print_pages(client, asked, count, output),
    }
}

/// Like [`log`], from the position in a file, which it updates after each printed page.
pub(super) fn resume(
    home: &Home,
    mut asked: ReadGroupRequest,
    path: &Path,
    count: Option<u64>,
    follow: bool,
    output: &Output,
) -> Result<Done, Failure> {
    let mut cursor = cursor_file::load(path)?
        .unwrap_or_else(|| GroupCursor::at(asked.from))
        .to_string();
    // Nothing is printed unless the position can be kept.
    cursor_file::save(path, &cursor)?;
    let (mut connection, mut left) = (Client::of(home).connection(), count.unwrap_or(u64::MAX));
    let wait = follow.then_some(Duration::from_secs(1));
    ask(async {
        while left > 0 {
            asked.most = usize::try_from(left).ok();
            let page = connection.read_posts_after(&asked, &cursor, wait).await;
            let page = page.map_err(|error| Failure::of_daemon(&error))?;
            let Some(after) = page.cursor else {
                let message =
                    "the running node is older than this program, and has no cursors: restart it";
                return Err(Failure::new("api/bad_request", Fault::Usage, message));
            };
            output.named_answers(&page.posts, NamedPost::to_json, stored_line)?;
            if after != cursor {
                cursor_file::save(path, &after)?;
            }
            (cursor, left) = (after, left.saturating_sub(page.posts.len() as u64));
            if page.next.is_none() && !follow {
                break;
            }
        }
        Ok(Done::Yes)
    })
}

async fn print_stream(
    client: Client,
    asked: ReadGroupRequest,
    count: Option<u64>,
    output: &Output,
) -> Result<Done, Failure> {
    let lines = client.call_lines("/v1/groups/follow", &asked).await;
    let mut lines = lines.map_err(|error| Failure::of_daemon(&error))?;
    for _ in 0..count.unwrap_or(u64::MAX) {
        match lines.next().await.map_err(interrupted)? {
            Some(FollowLine::Post(post)) => output.answer(&post, followed_line)?,
            Some(FollowLine::Failed(refusal)) => return Err(Failure::of_refusal(&refusal)),
            None if count.is_some() => return Ok(stopped_early()),
            None => return Err(stopped()),
        }
    }
    Ok(Done::Yes)
}

/// Prints each page while another thread fetches the next.
fn print_pages(
    client: Client,
    asked: ReadGroupRequest,
    count: Option<u64>,
    output: &Output,
) -> Result<Done, Failure> {
    let (sender, pages) = std::sync::mpsc::sync_channel::<Vec<NamedPost>>(1);
    let fetch = async move {
        let (mut connection, mut asked, mut left) =
            (client.connection(), asked, count.unwrap_or(u64::MAX));
        loop {
            asked.most = usize::try_from(left).ok();
            let page = connection.read_posts(&asked).await;
            let NamedPage {
                mut posts, next, ..
            } = page.map_err(|error| Failure::of_daemon(&error))?;
            posts.truncate(asked.most.unwrap_or(usize::MAX));
            left -= posts.len() as u64;
            match (sender.send(posts), next) {
                (Ok(()), Some(next)) if left > 0 => asked.from = next,
                _ => return Ok(Done::Yes),
            }
        }
    };
    let fetcher = std::thread::spawn(move || ask(fetch));
    pages
        .iter()
        .try_for_each(|posts| output.named_answers(&posts, NamedPost::to_json, stored_line))?;
    fetcher
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn followed_line(post: &PostReport) -> String {
    let hidden = post.body.is_none() && names::is_refused(&post.author);
    let body = body_text(
        post.text.as_deref(),
        post.body.as_deref(),
        hidden,
        post.epoch,
    );
    format!("{:>6}  {}  {body}", post.seq, post.author)
}

fn stored_line(post: &NamedPost) -> String {
    let body = body_text(
        post.text.as_deref(),
        post.body.as_deref(),
        post.hidden,
        post.epoch,
    );
    format!(
        "{:>6}  {}  {body}",
        post.seq,
        post.author_name.as_ref().unwrap_or(&post.author)
    )
}

fn body_text(text: Option<&str>, hex: Option<&str>, hidden: bool, epoch: u64) -> String {
    match (text, hex) {
        (Some(text), _) => text.to_owned(),
        (None, Some(hex)) => format!("0x{hex}"),
        (None, None) if hidden => {
            "(hidden; the author is blocked or not a contact, or this node is confined)".to_owned()
        }
        (None, None) => format!("(encrypted; this node has no key for epoch {epoch})"),
    }
}
