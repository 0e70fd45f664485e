//! The state machines that block on their stores, run over images in memory.
//!
//! IndexedDB cannot block. So the outbox, the receive queue, mail and groups read from memory, and their commits are
//! only recorded. A round gives them their inputs, and returns all recorded changes as one transaction.
//!
//! Invariant: no output of a round is released before its transaction is complete, and no round starts before that.
//! To the rest of the node, the stores therefore behave like blocking ones on a thread of their own.

mod calls;
mod image;
mod quota;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::identity::{AccountKey, Signer};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Did, Entropy, Fault};
use overlane_delivery::{
    self as delivery, Changes, DeliveryError, MessageId, Request, RequestId, Response,
};
use overlane_host::parts::StoredQueues;
use overlane_host::rounds::{
    Failure, GroupInput, GroupMachine, Machine, MailMachine, QueueInput, QueueMachine, QueueOutput,
    run_round,
};
use overlane_host::setup::{GroupParts, QueueParts, Setup};
use overlane_host::{Report, StoreInput};
use overlane_logs::{AnyLogs, LogImage};
use overlane_peer::groups::{self, Groups, Own, WireMessage};
use overlane_peer::policy::Policies;
use overlane_peer::refs::Commit;
use overlane_peer::{Heard, Now};

use crate::error::{Error, Result};
use calls::Calls;
pub(crate) use calls::{CallId, Carrier};
pub(crate) use image::{Image, setting_key};
use image::{Journal, QueueImage, Table};
use quota::SharedQuota;

/// The default budget of the outbox, and of the receive queue. One sender may fill half of the queue, which is room for
/// the largest message.
pub(crate) const QUEUE_DEFAULT_BYTES: u64 = 128 << 20;

const _: () = assert!(QUEUE_DEFAULT_BYTES / 2 > delivery::BODY_MAX_BYTES as u64);

/// The most groups of a tab, which holds their posts in memory.
pub(crate) const GROUPS_MAX: usize = 32;

/// Posts that are stored or read in one step. Each costs a signature check.
pub(crate) const POSTS_PER_STEP: usize = 16;

/// Makes a request of the groups, which answer it with an effect.
type GroupCommand = Box<dyn FnOnce(&mut Groups, Now)>;

/// Reads the groups, and returns the step that hands over the result.
pub(crate) type GroupQuery = Box<dyn FnOnce(&mut Groups, Now) -> Handover>;

/// Gives a result to its caller.
pub(crate) struct Handover(pub(crate) Box<dyn FnOnce()>);

impl std::fmt::Debug for Handover {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Handover")
    }
}

/// An input of the next round.
pub(crate) enum Input {
    Host(StoreInput),
    Request(RequestId, Request),
    /// Some of the frames of a groups message from this node. The last ones come with its key.
    Frames(Did, Vec<u8>, Option<Box<AccountKey>>),
    Groups(GroupCommand),
    Join {
        id: groups::AskId,
        ticket: groups::GroupTicket,
        name: Option<String>,
        from: groups::FetchFrom,
    },
    Query(GroupQuery),
    /// A send, reply or post that a sharing tab may repeat.
    Once(CallId, Carrier, Box<Input>),
    /// A tab has the results of its calls before this one.
    ForgetCalls(CallId),
    /// Saves or deletes a setting, and is answered with [`Output::Saved`] and this number.
    Setting(u64, String, Option<Vec<u8>>),
    /// From now on the queues defer no commit.
    Close,
}

impl Input {
    /// With `call`, the input has its effect only once.
    pub(crate) fn once(self, call: Option<CallId>, carrier: Carrier) -> Self {
        match call {
            Some(call) => Self::Once(call, carrier, Box::new(self)),
            None => self,
        }
    }
}

/// An output whose changes are durable.
#[derive(Debug)]
pub(crate) enum Output {
    Report(Report),
    Response(RequestId, Result<Response, DeliveryError>),
    Groups(groups::Effect),
    Saved(u64),
    Handover(Handover),
}

/// What the machines are opened from, besides their image.
pub(crate) struct StoreParts {
    pub(crate) own: Own,
    pub(crate) policies: Policies,
    pub(crate) entropy: Option<Entropy>,
    /// Random and secret.
    pub(crate) queue_seed: [u8; 32],
}

pub(crate) struct Stores {
    queues: QueueMachine,
    mail: MailMachine,
    groups: GroupMachine,
    journal: Journal,
    calls: Calls,
    pub(crate) quota: SharedQuota,
    /// The peer bounds its inputs by dispatch slots, and the application's are its pending promises.
    inputs: VecDeque<Input>,
    /// The outputs of the latest round.
    outputs: VecDeque<Output>,
    /// Pieces of groups messages that were handled and free no dispatch slot, because more follow.
    unfinished: usize,
    is_writing: bool,
    /// The first round saves and reports the changes made while opening.
    has_run: bool,
    is_closing: bool,
}

impl Stores {
    /// Also returns the queues' part of the peer.
    pub(crate) fn open(
        image: Image,
        setup: &Setup,
        parts: StoreParts,
        now: Now,
    ) -> Result<(Self, StoredQueues)> {
        let (did, network) = (parts.own.signer.did(), parts.own.signer.network());
        let (journal, quota) = (Journal::default(), SharedQuota::default());
        let calls = Calls::open(&image.settings, journal.clone(), now.wall_ms)?;
        quota.lock().held_bytes = image.queues.values().map(|row| row.len() as u64).sum();
        let store = Box::new(QueueImage {
            rows: image.queues,
            journal: journal.clone(),
            quota: quota.clone(),
        });
        let gate = parts.policies.gate().clone();
        let queue_parts = QueueParts {
            store,
            own: did,
            seed: parts.queue_seed,
            gate: gate.clone(),
            refusals: None,
            is_reopened: false,
            carryover: None,
        };
        let (queues, stored) = setup.open_queues(queue_parts, now)?;
        let mail = setup
            .open_mail(
                AnyLogs::new(image.mail),
                network,
                did,
                parts.policies,
                now.wall_ms,
            )
            .map_err(|error| Error::new("store/damaged", Fault::StoreFailedClosed, error))?;
        let group_parts = GroupParts {
            store: AnyLogs::new(image.groups),
            own: parts.own,
            gate,
            entropy: parts.entropy,
            workers: None,
            store_copy: None,
            restored_ms: None,
        };
        let groups = setup.open_groups(group_parts, now)?;
        let stores = Self {
            queues,
            mail,
            groups,
            journal,
            calls,
            quota,
            inputs: VecDeque::new(),
            outputs: VecDeque::new(),
            unfinished: 0,
            is_writing: false,
            has_run: false,
            is_closing: false,
        };
        Ok((stores, stored))
    }

    pub(crate) fn push(&mut self, input: Input) {
        self.inputs.push_back(input);
    }

    pub(crate) fn push_front(&mut self, input: Input) {
        self.inputs.push_front(input);
    }

    pub(crate) fn sign_with(&mut self, signer: Arc<Signer>) {
        self.groups.groups.sign_with(signer);
    }

    /// Runs a round if one is due. It takes at least one input, and more while `has_time` allows. Write the changes
    /// that it returns, then call [`handle_written`](Self::handle_written).
    pub(crate) fn round(&mut self, now: Now, has_time: impl Fn() -> bool) -> Option<Changes> {
        self.poll_timeout().filter(|due| *due <= now.steady_ms)?;
        self.has_run = true;
        let feed = |stores: &mut Self, now| {
            let is_repeat = matches!(stores.inputs.front(), Some(Input::Once(call, ..)) if stores.calls.is_running(call));
            if !is_repeat && let Some(input) = stores.inputs.pop_front() {
                stores.handle(input, now);
                return has_time();
            }
            false
        };
        // No output may precede the transaction, so a bundle is signed only after it.
        run_round(self, || now, feed, &mut drop);
        let changes = self.journal.take();
        self.is_writing = !changes.is_empty();
        self.is_writing.then_some(changes)
    }

    fn handle_host(&mut self, input: StoreInput, now: Now) {
        match input {
            StoreInput::Queues(input) => self.queues.handle(QueueInput::Peer(input), now),
            StoreInput::StopQueues(request) => self.queues.handle(QueueInput::Stop(request), now),
            StoreInput::StopGroups(request) => self.groups.handle(GroupInput::Stop(request), now),
            StoreInput::Mail(work) => self.mail.handle(work, now),
            StoreInput::Groups(heard) => {
                if let Heard::Message { delivery, .. } = &heard
                    && let payload = delivery.item()
                    && self.split(
                        payload.origin(),
                        payload.message().body(),
                        payload.origin_delegation().account(),
                    )
                {
                    return;
                }
                self.groups.handle(GroupInput::Peer(heard), now);
            }
            StoreInput::References(Commit { id, changes }) => {
                let rows = changes.into_iter().map(|it| (it.key, it.value));
                self.journal.record(Table::References, rows);
                self.report(Report::References(id, Ok(())));
            }
            // The driver writes replay records to a database of their own.
            StoreInput::Replay(_) => {}
        }
    }

    fn report(&mut self, report: Report) {
        self.outputs.push_back(Output::Report(report));
    }

    /// One message can carry hundreds of posts. Returns whether it had to be split into inputs that fit a round.
    fn split(&mut self, from: Did, body: &[u8], account: &AccountKey) -> bool {
        let frames = match from_slice(body) {
            Ok(WireMessage::Frames(frames)) if frames.len() > POSTS_PER_STEP => frames,
            _ => return false,
        };
        let mut account = Some(Box::new(account.clone()));
        for piece in frames.chunks(POSTS_PER_STEP).rev() {
            let body = to_vec(&WireMessage::Frames(piece.to_vec()));
            self.inputs
                .push_front(Input::Frames(from, body, account.take()));
        }
        true
    }

    /// The changes of the latest round are durable. After a failed write, drop the stores instead.
    pub(crate) fn handle_written(&mut self) {
        self.is_writing = false;
    }

    /// Whether every input so far is durable and answered.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_writing && self.inputs.is_empty() && self.outputs.is_empty()
    }

    /// A part of a leased message; `None` if it was acknowledged.
    pub(crate) fn read_part(&mut self, id: MessageId, index: u64) -> Result<Option<Bytes>> {
        Ok(self.queues.queues.read_part(id, index)?)
    }

    /// The number of unacknowledged messages.
    pub(crate) fn unread(&self) -> u64 {
        self.queues.queues.unread().0
    }
}

/// The three machines share each round, because their changes share a transaction.
/// The image that the tab gave to its mail or its groups.
#[expect(
    clippy::expect_used,
    reason = "going on would release outputs whose rows are never saved"
)]
fn image_in(store: &mut AnyLogs) -> &mut LogImage {
    store.downcast_mut().expect("a tab's log stores are images")
}

impl Machine for Stores {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, input: Input, now: Now) {
        match input {
            Input::Host(input) => self.handle_host(input, now),
            Input::Request(id, request) => {
                self.queues.handle(QueueInput::Request(id, request), now)
            }
            Input::Frames(from, body, account) => {
                self.unfinished += usize::from(account.is_none());
                self.groups
                    .handle(GroupInput::Message(from, body, account), now);
            }
            Input::Join { id, ticket, .. }
                if self.groups.groups.numbers().groups >= GROUPS_MAX
                    && self.groups.groups.check_standing(ticket.group).is_ok() =>
            {
                let full = groups::Effect::Answer(id, Err(groups::GroupsError::Full));
                self.outputs.push_back(Output::Groups(full));
            }
            Input::Join {
                id,
                ticket,
                name,
                from,
            } => self
                .groups
                .current(now)
                .join_from(id, ticket, name, from, now),
            Input::Groups(command) => command(self.groups.current(now), now),
            Input::Query(query) => {
                let handover = query(self.groups.current(now), now);
                self.outputs.push_back(Output::Handover(handover));
            }
            Input::Once(call, carrier, input) => match self.calls.begin(call, carrier) {
                Some(answer) => self.outputs.push_back(answer),
                None => self.handle(*input, now),
            },
            Input::ForgetCalls(call) => self.calls.forget_before(&call),
            Input::Close => self.is_closing = true,
            Input::Setting(id, name, value) => {
                self.journal.record(Table::Settings, [(name, value)]);
                self.outputs.push_back(Output::Saved(id));
            }
        }
    }

    fn is_full(&self) -> bool {
        self.queues.is_full() || self.mail.is_full() || self.groups.is_full()
    }

    fn flush(&mut self, now: Now, announce: &mut dyn FnMut(Report)) {
        self.mail.flush(now, announce);
        self.outputs.extend(
            self.mail
                .poll_output()
                .map(Report::Mail)
                .map(Output::Report),
        );
        let rows = image_in(self.mail.keeper.inboxes().logs().store()).take_unsaved();
        self.journal.record(Table::Mail, rows);

        self.queues.flush(now, announce);
        if self.is_closing {
            self.queues.close();
        }
        while let Some(output) = self.queues.poll_output() {
            match output {
                // Each action is a step of its own, so that a turn can end between two.
                QueueOutput::Report(Report::QueueRound(mut round)) => {
                    let actions = std::mem::take(&mut round.actions);
                    self.report(Report::QueueRound(round));
                    self.outputs
                        .extend(actions.into_iter().map(Report::Queues).map(Output::Report));
                }
                QueueOutput::Report(report) => self.report(report),
                QueueOutput::Response(id, response) => {
                    self.outputs.push_back(Output::Response(id, response))
                }
                // A tab's setup lets no ack wait.
                QueueOutput::Aside(_) => {}
            }
        }

        self.groups.flush(now, announce);
        while let Some(report) = self.groups.poll_output() {
            match report {
                Report::Groups(groups::Effect::Taken) if self.unfinished > 0 => {
                    self.unfinished -= 1
                }
                Report::Groups(effect) => self.outputs.push_back(Output::Groups(effect)),
                report => self.report(report),
            }
        }
        let rows = image_in(self.groups.groups.logs().store()).take_unsaved();
        for (_, value) in &rows {
            let bytes = value.as_ref().map_or(0, Vec::len);
            self.quota.lock().count_write(bytes as u64);
        }
        self.journal.record(Table::Groups, rows);
        self.calls
            .end_round(self.outputs.make_contiguous(), now.wall_ms);
    }

    fn poll_output(&mut self) -> Option<Output> {
        if self.is_writing {
            None
        } else {
            self.outputs.pop_front()
        }
    }

    /// When the next round is due, on the monotonic clock. `None` also while the last one is unfinished.
    fn poll_timeout(&self) -> Option<u64> {
        if self.is_writing || !self.outputs.is_empty() {
            return None;
        }
        let at_once = (!self.inputs.is_empty() || !self.has_run).then_some(0);
        let due = [
            at_once,
            self.queues.poll_timeout(),
            self.groups.poll_timeout(),
        ];
        due.into_iter().flatten().min()
    }

    fn handle_timeout(&mut self, now: Now) {
        let room = self.quota.lock().room_for_posts();
        image_in(self.groups.groups.logs().store()).set_room(room);
        self.groups.handle_timeout(now);
    }

    /// In memory, only a corrupt row makes the queues fail.
    fn failure(&self) -> Option<Failure> {
        self.queues.failure()
    }
}
