//! The commands of the outbox and the receive queue.

pub(super) mod activity;
mod command;
mod consumer;
mod exec;
mod fanout;
mod import;
mod lines;
mod live;
mod outbox;
mod prefetch;
mod queue;
mod reading;
mod recv;
mod request;
mod save;
mod send;
mod stdin;
mod stop;

use overlane_daemon::api::{Call, ClientError};

use super::args::Selection;
pub(super) use super::output::notice;
use super::output::{Done, Failure};
use consumer::Consumer;
pub(super) use consumer::{interrupted, stopped};
pub(super) use fanout::send_many;
pub(super) use import::{Destination, Import, NODE_AWAY};
pub(super) use lines::send_lines;
pub(super) use live::{recv_live, send_live};
pub(super) use outbox::outbox;
pub(super) use queue::{ack, nack, queue};
pub(super) use recv::recv;
pub(super) use request::request;
use save::SaveDir;
pub(super) use save::{create_durably, spellings, sync_parent};
pub(super) use send::send_durably;
pub(super) use stdin::InputLines;

fn failed(error: ClientError) -> Failure {
    Failure::of_daemon(&error)
}

/// The node stopped before `--count` was reached, which is a negative answer.
pub(super) fn stopped_early() -> Done {
    notice(stopped().message());
    Done::No
}

impl Selection {
    fn apply<Reply>(&self, call: Call<Reply>) -> Call<Reply> {
        call.optional("from", self.from.as_ref())
            .optional("namespace", self.namespace.as_ref())
    }
}
