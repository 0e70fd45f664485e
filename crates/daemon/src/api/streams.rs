//! Streams events and other lines while the client stays connected.

use std::future::ready;
use std::ops::RangeInclusive;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::response::sse::{Event as SseEvent, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::{Stream, StreamExt, once, unfold};
use overlane_runtime::Event;
use serde::Serialize;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};

use super::error::ApiError;
use super::extract::{Period, bad_request};
use super::json::to_json;
use super::report;
use super::state::{Daemon, Shared, stopped};
use super::types::EventLine;

/// Tells nginx to pass each line on at once. It would otherwise wait for a full buffer.
const UNBUFFERED: (&str, &str) = ("x-accel-buffering", "no");

const HEARTBEAT: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3_600);

pub(super) async fn events(daemon: Shared, headers: HeaderMap) -> Result<Response, ApiError> {
    if !accepts_events(&headers) {
        return Ok(events_of(&daemon));
    }
    let next = |mut watcher: Watcher| async move {
        let event = watcher.next().await?;
        let name = event.name();
        Some((SseEvent::default().event(name).json_data(&event), watcher))
    };
    let stream = unfold(Watcher::of(&daemon), next);
    Ok((
        [UNBUFFERED],
        Sse::new(stream).keep_alive(KeepAlive::default()),
    )
        .into_response())
}

pub(super) fn accepts_events(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|types| types.contains("text/event-stream"))
}

/// Streams each value as an unnamed event, and each `None` as a comment.
pub(super) fn server_sent(
    values: impl Stream<Item = Option<impl Serialize>> + Send + 'static,
) -> Response {
    let events = values.map(|value| match value {
        Some(value) => SseEvent::default().json_data(&value),
        None => Ok(SseEvent::default().comment("")),
    });
    let events = Sse::new(events).keep_alive(KeepAlive::default());
    ([UNBUFFERED], events).into_response()
}

/// Checks a stream's `heartbeat` parameter.
pub(super) fn heartbeat_interval(period: Option<Period>) -> Result<Option<Duration>, ApiError> {
    let interval = period.map(|period| period.0);
    if interval.is_some_and(|interval| !HEARTBEAT.contains(&interval)) {
        return Err(bad_request("`heartbeat` must be from 1s to 1h"));
    }
    Ok(interval)
}

fn events_of(daemon: &Daemon) -> Response {
    let watcher = Watcher::of(daemon);
    let next = |mut watcher: Watcher| async move {
        let event = watcher.next().await?;
        Some((line(&event), watcher))
    };
    lines(unfold(watcher, next))
}

struct Watcher {
    begin: Option<EventLine>,
    events: broadcast::Receiver<Event>,
    stopping: watch::Receiver<bool>,
}

impl Watcher {
    fn of(daemon: &Daemon) -> Self {
        Self {
            begin: Some(EventLine::Watching),
            events: daemon.node.events(),
            stopping: daemon.stopping.clone(),
        }
    }

    async fn next(&mut self) -> Option<EventLine> {
        if let Some(begin) = self.begin.take() {
            return Some(begin);
        }
        let event = tokio::select! {
            // Send pending events before ending the stream.
            biased;
            event = self.events.recv() => event,
            _ = self.stopping.wait_for(|stopping| *stopping) => return None,
        };
        match event {
            Ok(event) => Some(report::event(&event)),
            Err(RecvError::Lagged(count)) => Some(EventLine::Missed { count }),
            Err(RecvError::Closed) => None,
        }
    }
}

pub(super) type Line = Result<Bytes, serde_json::Error>;

pub(super) fn line(value: &impl Serialize) -> Line {
    let mut line = to_json(value)?;
    line.push(b'\n');
    Ok(line.into())
}

pub(super) fn lines(lines: impl Stream<Item = Line> + Send + 'static) -> Response {
    let kind = [(CONTENT_TYPE, "application/x-ndjson")];
    (kind, [UNBUFFERED], Body::from_stream(lines)).into_response()
}

/// A stream of one line. It owns `held` until its client hangs up or the node stops.
pub(super) fn held_open(daemon: &Daemon, first: Line, held: impl Send + 'static) -> Response {
    let stopping = daemon.stopping.clone();
    let end = async move {
        stopped(stopping).await;
        drop(held);
        None
    };
    lines(once(ready(first)).chain(once(end).filter_map(ready)))
}

/// Like [`held_open`], but repeats the line, so that proxies and clients do not close a silent connection.
pub(super) fn repeated(
    daemon: &Daemon,
    value: impl Serialize + Send + 'static,
    interval: Duration,
    held: impl Send + 'static,
) -> Response {
    let first = line(&value);
    let beats = unfold((value, held), move |(value, held)| async move {
        tokio::time::sleep(interval).await;
        Some((line(&value), (value, held)))
    });
    lines(once(ready(first)).chain(beats.take_until(stopped(daemon.stopping.clone()))))
}
