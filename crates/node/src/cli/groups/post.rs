//! `group post`: one post, or one for each line of the input.

use std::io::{BufRead, IsTerminal, Read};
use std::path::Path;
use std::time::Duration;

use axum::body::Bytes;
use overlane_core::Fault;
use overlane_daemon::api::{
    Call, Client, ClientError, Connection, PostsAccepted, counted, operations as op,
};
use overlane_node::groups::{POST_BODY_MAX_BYTES, POSTS_PER_ASK};
use overlane_node::home::Home;
use serde::Serialize;

use crate::cli::args::Post;
use crate::cli::delivery::{Destination, Import, InputLines};
use crate::cli::output::{Done, Failure, Output};
use crate::cli::{ask, files};

/// How long the lines wait by default for a host that takes no post. It covers a switch to another host.
const LINES_WAIT: Duration = Duration::from_secs(60);

/// How long the node waits for room for one batch, before a smaller one is tried.
const BATCH_WAIT: Duration = Duration::from_millis(500);

/// The longest post and one more byte, so that the node refuses a longer one.
const READ_MAX_BYTES: usize = POST_BODY_MAX_BYTES + 1;

#[derive(Debug, Default, Serialize)]
struct Totals {
    posts: usize,
    /// The posts that have a number. The others wait for the host to assign one.
    numbered: usize,
    /// The lines that an earlier command with the same `--id` has posted.
    duplicates: u64,
    last_id: Option<String>,
    last_seq: Option<u64>,
}

struct Poster<'a> {
    args: &'a Post,
    connection: Connection,
    totals: Totals,
}

pub(super) fn post(home: &Home, args: &Post, output: &Output) -> Result<Done, Failure> {
    let mut poster = Poster {
        args,
        connection: Client::of(home).connection(),
        totals: Totals::default(),
    };
    let path = args.file.as_deref().unwrap_or(files::STANDARD.as_ref());
    if args.lines {
        let is_typed = args.file.is_none() && std::io::stdin().is_terminal();
        let mut import = Import::new(
            args.wait.unwrap_or(LINES_WAIT),
            args.reconnect,
            is_typed,
            output,
        );
        ask(poster.post_lines(&mut import, path)).map_err(|failure| import.with_count(failure))?;
    } else {
        let body = match args.text.as_ref().filter(|text| *text != files::STANDARD) {
            Some(text) => text.clone().into_bytes(),
            None => read_body(path)?,
        };
        let call = op::POST_TO_GROUP.call().duration("wait", args.wait);
        ask(async { poster.post(call, &[&body]).await.map_err(Poster::failure) })?;
    }
    crate::cli::send::warn_of_exclusion(home);
    output.answer(&poster.totals, |totals| {
        let posts = match totals.duplicates {
            0 => counted(totals.posts, "message"),
            before => format!(
                "{} ({before} posted before)",
                counted(totals.posts, "message")
            ),
        };
        match (totals.posts, totals.last_seq) {
            (0, _) => "nothing posted".to_owned(),
            (1, Some(seq)) if totals.duplicates == 0 => format!("posted as number {seq}"),
            (_, Some(seq)) => format!("posted {posts}, up to number {seq}"),
            (_, None) if output.is_terminal() => match super::hosts::awaited(home, &args.group) {
                Some(hosts) => {
                    format!("saved {posts}, still unsent; the node keeps trying to reach {hosts}")
                }
                None => format!("posted {posts}"),
            },
            (_, None) => format!("posted {posts}; saved locally until a host confirms"),
        }
    })?;
    Ok(Done::Yes)
}

fn read_body(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut body = Vec::new();
    let read = files::open(path)?
        .take(READ_MAX_BYTES as u64)
        .read_to_end(&mut body);
    read.map_err(|cause| {
        Failure::new(
            "cli/read",
            Fault::Usage,
            format!("cannot read the post: {cause}"),
        )
    })?;
    Ok(body)
}

impl Poster<'_> {
    async fn post_lines(&mut self, import: &mut Import, path: &Path) -> Result<(), Failure> {
        let input = files::open(path)?;
        // An empty batch checks the node and the group before any input is consumed.
        self.submit(Bytes::new(), 1).await.map_err(Self::failure)?;
        import
            .run(
                self,
                InputLines::of(input).cutting_at(POST_BODY_MAX_BYTES + "\r".len()),
            )
            .await
    }

    async fn post(
        &mut self,
        call: Call<PostsAccepted>,
        bodies: &[&[u8]],
    ) -> Result<(), ClientError> {
        let call = call
            .key(self.args.id.as_deref())
            .posts(&self.args.group, bodies);
        let mut accepted = self.connection.send(call).await?;
        self.totals.posts += accepted.posts.len();
        self.totals.numbered += accepted
            .posts
            .iter()
            .filter(|post| post.seq.is_some())
            .count();
        self.totals.duplicates += accepted.duplicates.unwrap_or_default();
        if let Some(last) = accepted.posts.pop() {
            (self.totals.last_id, self.totals.last_seq) = (Some(last.id), last.seq);
        }
        Ok(())
    }
}

impl Destination for Poster<'_> {
    const BATCH_LINES: usize = POSTS_PER_ASK;
    /// In hexadecimal, this still fits the API's limit.
    const BATCH_BYTES: usize = 120 << 10;
    const LINE_BYTES: usize = POST_BODY_MAX_BYTES;
    const FULL: &'static str = "group/posts_waiting";
    const FULL_NOTICE: &'static str =
        "too many posts wait for the host; waiting for it to take some";

    /// The number of unsent posts.
    type Backlog = Option<usize>;

    async fn submit(&mut self, lines: Bytes, first: u64) -> Result<(), ClientError> {
        let wait = self.args.wait.unwrap_or(LINES_WAIT).min(BATCH_WAIT);
        let call = op::POST_TO_GROUP
            .call()
            .param("first", first)
            .duration("wait", wait);
        let (mut rest, mut bodies) = (&lines[..], Vec::new());
        while let (start, Ok(length @ 1..)) = (rest, rest.skip_until(b'\n')) {
            let line = start.get(..length).unwrap_or_default();
            let ended = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n"));
            let body = ended.unwrap_or(line);
            bodies.push(body.get(..READ_MAX_BYTES).unwrap_or(body));
        }
        self.post(call, &bodies).await
    }

    async fn backlog(&mut self) -> Result<Self::Backlog, ClientError> {
        let report = self.connection.send(op::LIST_GROUPS.call()).await?;
        Ok(super::find(report, &self.args.group).map(|group| group.waiting))
    }

    fn can_repeat(&self) -> bool {
        self.args.id.is_some()
    }

    fn failure(error: ClientError) -> Failure {
        Failure::of_daemon(&error)
    }

    /// The log takes a batch post by post.
    fn is_uncertain(code: &str) -> bool {
        ["api/broken", "group/store_failed", "group/closed"].contains(&code)
            || code.starts_with("log/")
    }
}
