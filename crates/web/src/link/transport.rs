//! The transport interface of a link: four ordered, reliable channels.

use std::task::{Context, Poll};

use js_sys::{ArrayBuffer, Uint8Array};
use overlane_core::Class;
use overlane_peer::driver::link::error::DownReason;
use overlane_peer::driver::link::transport::Ended;
use wasm_bindgen::JsCast;
use web_sys::{Event, MessageEvent};

/// The bytes that the browser may buffer for a channel before its lane waits.
pub(super) const SEND_BUFFER_MAX_BYTES: u32 = 256 * 1024;

/// An event on a transport.
pub(super) enum TransportEvent {
    /// The channel can send.
    Open(Class),
    Message(Class, Vec<u8>),
    Ended(Ended),
}

/// A connection whose descriptions have been exchanged. Dropping it closes it.
pub(super) trait Transport {
    /// The name shown in a link's status.
    fn name(&self) -> &'static str;

    /// The next event. The task is also woken when a full channel has room again.
    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<TransportEvent>;

    /// Hands a message to the browser. On a closed channel it is discarded, and an event follows.
    fn send(&mut self, class: Class, message: Vec<u8>) -> Result<(), DownReason>;

    /// Whether the channel buffers at most [`SEND_BUFFER_MAX_BYTES`].
    fn has_room(&self, class: Class) -> bool;

    /// Whether it has moved part of a backlog since the last call, in either direction.
    fn take_progress(&mut self) -> bool;
}

/// The bytes of a `message` event. Links carry no text.
pub(super) fn binary(event: &Event) -> Result<Vec<u8>, Ended> {
    let data = event.unchecked_ref::<MessageEvent>().data();
    let buffer = data.dyn_ref::<ArrayBuffer>().ok_or(Ended::ForeignChannel)?;
    Ok(Uint8Array::new(buffer).to_vec())
}
