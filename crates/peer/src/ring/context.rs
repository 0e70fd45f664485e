//! Everything that routing needs from the rest of the node.

use std::sync::Arc;

use overlane_core::identity::{Signer, Verified};
use overlane_core::replay::{ClockReading, Engine};
use overlane_core::ring::{RequestId, RingAnswer, RingError};
use overlane_core::transaction::{Data, Payload};
use overlane_core::{Did, NetworkId, StreamKey, TransactionDigest};

use super::{Requester, RingState};
use crate::inbound::reorder::InboundLane;
use crate::links::LinkTable;
use crate::outbound::{LaneEntry, LaneKey};
use crate::policy::PolicyRefusal;
use crate::services::SendResult;
use crate::trace::{Step, TraceKey};
use crate::{AskId, Counters, Effect, Event, LinkId, Now, Outgoing, Refusal, SendId};

/// The kind of connection slot that a link's streams are charged to.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SlotKind {
    Ring,
    Leaf,
}

/// The transport beneath a [`Router`](super::Router).
///
/// The routing state is reached through the context, not borrowed beside it, because calls re-enter
/// routing: a send asks for its next hop, and can fail at once.
pub(crate) trait Context: Protocols {
    // The node.

    /// The routing state, for reading.
    fn view(&self) -> &RingState;

    /// The routing state for writing, with the links that an update may consult.
    fn state_and_links(&mut self) -> (&mut RingState, &LinkTable);

    fn network(&self) -> NetworkId;

    fn signer(&self) -> &Arc<Signer>;

    fn engine(&self) -> &Engine<Verified<Payload>>;

    /// Gives the replay fence the answer of `origin` to a challenge.
    fn handle_clock_reading(&mut self, origin: Did, reading: ClockReading, now: Now);

    /// Whether the node accepts messages from `sender`.
    fn accepts(&self, sender: Did) -> Result<(), PolicyRefusal>;

    // Links.

    fn links(&self) -> &LinkTable;

    /// Asks the driver to close a link, which takes no more frames from now on.
    fn close_link(&mut self, link: LinkId);

    /// Moves a link to a connection slot of this kind, if one is free.
    fn change_slot(&mut self, link: LinkId, kind: SlotKind);

    // The send pipeline.

    /// Starts a send. Its result goes to [`RingState::send_done`], possibly during this call.
    fn begin_send(&mut self, id: SendId, outgoing: Outgoing, now: Now);

    /// Ends a send that was not started.
    fn sent(&mut self, id: SendId, result: SendResult);

    /// Sends a relay notice and discards the result.
    fn send_notice(&mut self, to: Did, data: Data, now: Now);

    /// Whether a stream other than control leads to `destination`.
    fn sends_to(&self, destination: Did) -> bool;

    /// The number of forwarded messages that wait for a lane.
    fn forwarded(&self, lane: LaneKey) -> usize;

    /// Appends a message to a lane's queue, and pumps the lane.
    fn queue(&mut self, lane: LaneKey, entry: LaneEntry, now: Now);

    /// Moves older messages into the lane that `stream` is about to take, and pumps the lane.
    fn migrate_older(&mut self, lane: LaneKey, neighbour: Did, stream: &StreamKey, now: Now);

    /// Lets the streams to `destination` sign again, after a pause has ended early.
    fn resume_streams(&mut self, destination: Did, now: Now);

    /// Reports that queued messages may have another next hop now.
    fn routes_changed(&mut self);

    // Outputs.

    /// Queues an effect for the driver alone.
    fn emit(&mut self, effect: Effect);

    /// Reports an event to the outbox and the driver.
    fn notify(&mut self, event: Event);

    /// Counts and reports a refused frame.
    fn refuse(&mut self, link: LinkId, lane: InboundLane, refusal: Refusal);

    fn counters(&mut self) -> &mut Counters;

    /// Adds a step to a transaction's trace, and starts the trace if necessary.
    fn note_step(&mut self, of: TraceKey, step: Step, now: Now);

    /// Adds a step to a transaction's trace, if it has one.
    fn note_later(&mut self, digest: TransactionDigest, step: Step, now: Now);
}

/// The protocols above routing, which it notifies: sealing, the outbox, references and mail.
pub(crate) trait Protocols {
    /// Answers a request for the key of `account`.
    fn answer_lookup(&mut self, requester: Requester, account: Did, now: Now);

    /// Answers an Offer if it opens a session for live messages or streams, and returns whether it did.
    fn answer_live_open(&mut self, requester: Requester, offer: &[u8], now: Now) -> bool;

    /// Takes a daily card that `from` sent unasked.
    fn take_daily_card(&mut self, from: Did, card: &[u8], now: Now);

    /// Takes the result of a request. Returns whether a key lookup made it.
    fn key_answered(
        &mut self,
        request: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool;

    /// Takes the result of a request. Returns whether a service made it.
    fn service_answered(
        &mut self,
        request: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool;

    /// Gives the result of an [`Ask`](super::Ask) to the outbox or the driver, whichever made it.
    fn report_answer(&mut self, id: AskId, result: Result<RingAnswer, RingError>);

    /// Lets the outbox check the route of `stream` with a ping. Returns whether it does.
    fn probe_destination(&mut self, stream: &StreamKey, now: Now) -> bool;

    /// Reports an undeliverable transaction. Returns whether it belonged to the mail protocol.
    fn mail_unreachable(&mut self, digest: &TransactionDigest, now: Now) -> bool;

    /// `node` has left the ring and has mail to hand off. Returns whether that was recorded.
    fn note_former_holder(&mut self, node: Did, now: Now) -> bool;

    /// Retries the hand-off of mail, which a new holder has agreed to take.
    fn hand_off_again(&mut self, now: Now);

    /// Abandons the mail fetches in progress, because this node is about to detach.
    fn abandon_fetches(&mut self, now: Now);
}
