//! The host's outputs, sorted by who carries them out.

use overlane_core::overlay::{Charter, SignedNames, SignedRoster};
use overlane_core::ring::{RingAnswer, RingError};
use overlane_core::{Class, Did};
use overlane_peer::{
    Admission, AskId, BlockEvent, Delivery, Effect, Event, LinkId, OfferId, PlaceId, Receipt,
    ReceivedReceipt, SendError, SendId, inbox, refs,
};
use zeroize::Zeroizing;

use crate::{Host, Job, StoreInput};

/// A task for the driver.
#[derive(Debug)]
#[non_exhaustive]
pub enum Output {
    /// For the transport.
    Link(LinkCommand),
    /// Answer with [`Host::handle_job`].
    Job(Job),
    /// Answer with [`Host::handle_report`].
    Store(StoreInput),
    /// Secrets that replace the saved daily keys, if the driver has a store for them. Answer with
    /// `handle_daily_keys_saved`.
    DailyKeys(Zeroizing<Vec<u8>>),
    /// For the application.
    Notice(Notice),
    /// A neighbour's unverified page of published names.
    Names(Box<SignedNames>),
}

/// A task for the transport.
#[derive(Debug)]
pub enum LinkCommand {
    /// Queue a frame on a lane, and answer with `handle_lane`.
    Send(LinkId, Class, Vec<u8>),
    /// Return the credit of one received frame.
    Credit(LinkId, Class),
    /// Answer with `handle_lane_room` once the transport has accepted the frames that are in the lane now.
    AwaitDrain(LinkId, Class),
    /// Close a link gracefully.
    Close(LinkId),
    /// Close every link gracefully and accept no more, then call [`Host::links_closed`].
    CloseAll {
        /// The links that are still open after this long are cut.
        within_ms: u64,
    },
    /// Abort a link after the protocol violation with this code.
    Cut(LinkId, &'static str),
    /// Dial a node through the ring. Report a failure with `handle_connect_failed`.
    Connect(Did),
    /// Answer an offer with `handle_offer_answered`.
    Answer {
        /// The offer's id.
        offer: OfferId,
        /// The node that must have signed it.
        from: Did,
        /// The linked node that forwarded it.
        by: Did,
        /// The unverified offer.
        bytes: Vec<u8>,
    },
}

/// A message, result or event for the application.
#[derive(Debug)]
pub enum Notice {
    /// A message that bypasses the receive queue. Free its slot with `handle_dispatch_taken`.
    Message(PlaceId, Class, Box<Delivery>),
    /// The result of a request through the ring.
    Answer(AskId, Result<RingAnswer, RingError>),
    /// The result of a send.
    Sent(SendId, Result<Receipt, SendError>),
    /// A requested admission receipt.
    Receipt(Admission, ReceivedReceipt),
    /// A call, result or state change of a reference.
    References(refs::Effect),
    /// The result of sending or taking mail.
    Mail(inbox::Effect),
    /// A block of a shared file was sent or received.
    Block(BlockEvent),
    /// A neighbour's unverified charter.
    Charter(Did, Box<Charter>),
    /// A neighbour's unverified roster.
    Roster(Did, Box<SignedRoster>),
    /// Live traffic has arrived from this account, which is therefore online.
    Seen(Did),
    /// An event that needs no action.
    Event(Event),
}

impl Host {
    /// The next task for the driver.
    pub fn poll_output(&mut self) -> Option<Output> {
        let peer = &mut self.peer;
        let mut effects = std::iter::from_fn(|| peer.poll_effect());
        if let Some(effect) = effects.find(|effect| !self.lifecycle.pings.take_answer(effect)) {
            if let Effect::Verify { ticket, .. } = &effect {
                self.verifying += ticket.frames();
            }
            Some(route(effect))
        } else if let Some(keys) = peer.poll_daily_keys() {
            Some(Output::DailyKeys(keys))
        } else if let Some(event) = peer.poll_block() {
            Some(Output::Notice(Notice::Block(event)))
        } else if let Some((from, charter)) = peer.poll_charter() {
            Some(Output::Notice(Notice::Charter(from, Box::new(charter))))
        } else if let Some((from, roster)) = peer.poll_roster() {
            Some(Output::Notice(Notice::Roster(from, Box::new(roster))))
        } else if let Some(account) = peer.poll_seen() {
            Some(Output::Notice(Notice::Seen(account)))
        } else if let Some(page) = peer.poll_names() {
            Some(Output::Names(Box::new(page)))
        } else {
            let input = peer
                .poll_queue_input()
                .or_else(|| self.lifecycle.poll_queue_input());
            // A step of the stop follows all that was due before it.
            input
                .map(|input| Output::Store(StoreInput::Queues(input)))
                .or_else(|| self.lifecycle.stop.outputs.pop_front())
        }
    }
}

fn route(effect: Effect) -> Output {
    let (to_link, to_store, to_app) = (Output::Link, Output::Store, Output::Notice);
    match effect {
        Effect::Send { link, class, frame } => to_link(LinkCommand::Send(link, class, frame)),
        Effect::Taken { link, class } => to_link(LinkCommand::Credit(link, class)),
        Effect::AwaitDrain { link, class } => to_link(LinkCommand::AwaitDrain(link, class)),
        Effect::Close { link } => to_link(LinkCommand::Close(link)),
        Effect::Cut { link, code } => to_link(LinkCommand::Cut(link, code)),
        Effect::Connect { peer } => to_link(LinkCommand::Connect(peer)),
        Effect::Offered {
            offer,
            from,
            by,
            bytes,
        } => to_link(LinkCommand::Answer {
            offer,
            from,
            by,
            bytes,
        }),
        Effect::Verify { ticket, job } => Output::Job(Job::Verify(ticket, job)),
        Effect::Seal { ticket, job } => Output::Job(Job::Seal(ticket, job)),
        Effect::Write(batch) => to_store(StoreInput::Replay(batch)),
        Effect::Commit(commit) => to_store(StoreInput::References(commit)),
        Effect::Keep(work) => to_store(StoreInput::Mail(work)),
        Effect::Groups(input) => to_store(StoreInput::Groups(input)),
        Effect::Dispatch {
            place,
            class,
            delivery,
        } => to_app(Notice::Message(place, class, delivery)),
        Effect::Asked { id, result } => to_app(Notice::Answer(id, result)),
        Effect::Sent { id, result } => to_app(Notice::Sent(id, result)),
        Effect::Receipt { of, receipt } => to_app(Notice::Receipt(of, receipt)),
        Effect::References(effect) => to_app(Notice::References(effect)),
        Effect::Mail(effect) => to_app(Notice::Mail(effect)),
        Effect::Event(event) => to_app(Notice::Event(event)),
    }
}
