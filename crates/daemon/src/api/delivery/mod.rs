//! The routes of the outbox and the receive queue, and the types of their responses.
//!
//! Options are query parameters, so that the request body can be the message itself.

mod activity;
mod backlog;
mod batch;
mod consumers;
mod fanout;
mod headers;
mod input;
mod lines;
mod outbox;
mod queue;
mod requests;
mod settle;
mod types;
mod waiting;

use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Request};
use axum::handler::Handler;
use axum::http::Method;
use axum::response::Response;
use futures_util::future::BoxFuture;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::state::Daemon;
pub use activity::{ConsumerReport, ConsumersReport, JobReport};
pub use backlog::{BacklogEntry, BacklogPage};
pub use input::parse_duration;
pub use types::{
    BatchAccepted, ConsumerOpened, ExcerptReport, MessageList, MessageStatus, OutboxList,
    OutboxTally, PendingMessage, ReceivedMessage, RecipientStatus, ReplyMessage, Settled,
};

pub(super) fn routes() -> OpenApiRouter<Arc<Daemon>> {
    OpenApiRouter::new()
        .routes(routes!(outbox::send_message))
        .routes(routes!(batch::send_batch))
        .routes(routes!(fanout::send_many))
        .routes(routes!(outbox::list_outbox, outbox::cancel_all))
        .routes(routes!(outbox::retry_all))
        .routes(routes!(backlog::read_backlog))
        .routes(routes!(backlog::move_backlog))
        .routes(routes!(outbox::retry_message))
        .routes(routes!(outbox::discard_all))
        .routes(routes!(outbox::discard_message))
        .routes(routes!(outbox::show_message, outbox::cancel_message))
        .routes(routes!(consumers::open_consumer))
        .routes(routes!(consumers::stop_consumer))
        .routes(routes!(activity::list_consumers))
        .routes(routes!(queue::receive))
        .routes(routes!(requests::send_request))
        .routes(routes!(requests::send_reply))
        .routes(routes!(settle::ack))
        .routes(routes!(settle::nack))
        .routes(routes!(settle::extend_leases))
        .routes(routes!(queue::list_queue))
        .routes(routes!(super::ready::catch_up))
        .routes(routes!(settle::retry))
        .layer(DefaultBodyLimit::max(input::REQUEST_MAX_BYTES))
}

type Direct = fn(Request, Arc<Daemon>) -> BoxFuture<'static, Response>;

/// The handler that [`routes`] has for a send, a receive or an ack.
pub(super) fn direct(request: &Request) -> Option<Direct> {
    fn limited(mut request: Request) -> Request {
        DefaultBodyLimit::max(input::REQUEST_MAX_BYTES).apply(&mut request);
        request
    }
    match request.uri().path() {
        _ if request.method() != Method::POST => None,
        "/v1/messages" => {
            Some(|request, daemon| outbox::send_message.call(limited(request), daemon))
        }
        "/v1/messages/batch" => {
            Some(|request, daemon| batch::send_batch.call(limited(request), daemon))
        }
        "/v1/receive" => Some(|request, daemon| queue::receive.call(limited(request), daemon)),
        "/v1/ack" => Some(|request, daemon| settle::ack.call(limited(request), daemon)),
        _ => None,
    }
}
