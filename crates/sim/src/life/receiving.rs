//! The steps of consumers, their refusals, and requests.

use std::time::Duration;

use overlane_delivery::{
    App, AppRequest, ConsumerId, Disposition, Filter, Nack, NewMessage, PART_BYTES, QueueLimits,
    QueuedMessage, Request, Response, SendState,
};
use overlane_host::lifecycle::InboxWait;

use super::coverage::{BACK_IN_TIME, CURRENT, HANDED_OVER, NO_MAIL, STORED, UNDESTROYED};
use super::history;
use super::letters::{BILLING, Letter};
use super::run::{CALL_MS, Run};
use super::steps::Who;

const CONSUMER: ConsumerId = ConsumerId(0);

/// The most messages of one call.
const BATCH: usize = 4_096;

/// How many messages a consumer reads and gives back.
const GLANCED: usize = 3;

const REQUEST_TIMEOUT_MS: u64 = 20_000;

impl Run<'_, '_> {
    /// Leases the next messages, and waits up to `wait_ms` for one.
    fn lease(&mut self, who: Who, limit: usize, wait_ms: u64) -> Option<Vec<QueuedMessage>> {
        self.lease_from(who, None, limit, wait_ms)
    }

    /// Leases only the messages of one account, if `from` names one.
    fn lease_from(
        &mut self,
        who: Who,
        from: Option<overlane_core::Did>,
        limit: usize,
        wait_ms: u64,
    ) -> Option<Vec<QueuedMessage>> {
        let mut filter = Filter::default().with_apps();
        filter.from = from;
        let until_ms = self.world.now_ms + wait_ms;
        loop {
            let receive = Request::Receive {
                consumer: CONSUMER,
                filter: filter.clone(),
                limit,
                lease_ms: None,
                wait: false,
            };
            let Response::Messages(messages) = self.call(who, receive)?.ok()? else {
                return None;
            };
            if !messages.is_empty() || self.world.now_ms >= until_ms {
                return Some(messages);
            }
            self.pass(until_ms.saturating_sub(self.world.now_ms).min(250));
        }
    }

    /// Records leased messages, and returns those that are no requests. Their senders have given up, so it declines those.
    fn sort_out(
        &mut self,
        who: Who,
        mut messages: Vec<QueuedMessage>,
    ) -> Option<Vec<QueuedMessage>> {
        for request in Vec::from_iter(messages.extract_if(.., |message| message.is_request())) {
            // It fails if the request has expired meanwhile.
            let _ = self.call(who, Request::Decline(request.id))?;
        }
        let is_note = |message: &mut QueuedMessage| message.namespace() == history::NAMESPACE;
        for note in Vec::from_iter(messages.extract_if(.., is_note)) {
            self.check(BACK_IN_TIME, self.letters.lost.contains(&note.id), |_| {
                let text = String::from_utf8_lossy(&note.body);
                format!("{who} gets {text:?} once more, as {}", note.id)
            });
            self.call(who, Request::Settle(vec![note.id], Disposition::Ack, None))?
                .ok()?;
        }
        messages
            .iter()
            .try_for_each(|message| self.note_lease(who, message))?;
        Some(messages)
    }

    /// Reads and acknowledges until nothing has come for `idle_ms`. Returns how many messages it has read.
    pub(super) fn read_all(&mut self, who: Who, idle_ms: u64) -> Option<usize> {
        let is_due = |letter: &Letter| {
            letter.to == who && letter.state == SendState::Delivered && !letter.is_seen()
        };
        let delivered = self.letters.indices(is_due);
        let mut count = 0;
        loop {
            let messages = self.lease(who, BATCH, idle_ms)?;
            if messages.is_empty() {
                break;
            }
            count += messages.len();
            let messages = self.sort_out(who, messages)?;
            let ids = Vec::from_iter(messages.iter().map(|message| message.id));
            for &id in &ids {
                self.letters.unacknowledged.remove(&(who, id));
            }
            self.call(who, Request::Settle(ids, Disposition::Ack, None))?
                .ok()?;
        }
        for index in delivered {
            let letter = self.letter(index)?;
            self.check(STORED, letter.is_seen(), |_| {
                format!("the receive queue lacks {letter:?}")
            });
        }
        let lost = self
            .letters
            .unacknowledged
            .keys()
            .find(|(to, _)| *to == who);
        if let Some(&(_, id)) = lost {
            self.check(UNDESTROYED, false, |_| {
                format!("{who} has read {id}, and it does not come again")
            });
        }
        Some(count)
    }

    /// Receives as `recv --timeout` does.
    pub(super) fn receive(&mut self, who: Who, idle_ms: u64) -> Option<()> {
        let waiting = self
            .letters
            .all
            .iter()
            .filter(|letter| letter.to == who && !letter.is_collected);
        let fetch_ms = self.transfer_ms(who, waiting.map(Letter::stored_bytes).sum());
        // A limit of zero never waits, and no wait outlasts that for readiness.
        let is_promised = idle_ms > 0
            && !self.is_on(who)
            && self.is_answered(who)
            && self.is_calm()
            && !self.has_late_mail(who);
        let leeway = self.leeway(self.spare_ms(who).saturating_sub(fetch_ms));
        let server = self.server_of(who);
        let owed = self
            .owed(who, &[server])
            .first()
            .copied()
            .filter(|_| is_promised);
        self.as_program(who, |run| {
            if idle_ms > 0 && !run.is_hasty() {
                run.await_news(who, |run| run.await_host(who, InboxWait))?;
            }
            let owed = owed.filter(|_| run.is_within(leeway));
            let count = run.read_all(who, idle_ms)?;
            if let Some(index) = owed {
                run.check(NO_MAIL, count > 0, |run| {
                    format!(
                        "{who} receives nothing, although {server} holds {:?}",
                        run.letter(index).as_slice()
                    )
                });
            }
            Some(())
        })
    }

    /// Leases messages, and ends the leases in one of the ways that are no acknowledgement.
    pub(super) fn glance(&mut self, who: Who) -> Option<()> {
        let messages = self.lease(who, GLANCED, self.link_ms(who) + 2_000)?;
        let messages = self.sort_out(who, messages)?;
        // Repeated failures would delay a message, and hold later ones.
        let is_fresh = messages.iter().all(|message| message.attempt == 1);
        let request = match self.world.rng.below(3) {
            0 if is_fresh => Request::Close(CONSUMER),
            1 if is_fresh => {
                let mut nack = Nack::because("a simulated failure");
                nack.delay_ms = Some(0);
                Request::Nack(messages.iter().map(|message| message.lease).collect(), nack)
            }
            _ => Request::Release(CONSUMER),
        };
        self.call(who, request)?.ok().map(drop)
    }

    /// Declares the application that owns the invoices. One that refuses them allows only an account that never sends.
    pub(super) fn declare_billing(&mut self, who: Who, refuses: bool) -> Option<()> {
        let mut app = App::new(BILLING);
        if refuses {
            app = app.sender(overlane_core::Did([1; 20]));
        }
        let declare = AppRequest::Reset(app, [1; 32], overlane_delivery::AppReset::ALL);
        self.call(who, Request::App(declare))?.ok()?;
        self.machine_mut(who).refuses_invoices = refuses;
        self.machine_mut(who).has_application = true;
        self.note_refusals();
        Some(())
    }

    pub(super) fn block(&mut self, who: Who, sender: Who, is_blocked: bool) -> Option<()> {
        self.world
            .set_blocked(who.node(), sender.node(), is_blocked)?;
        if is_blocked {
            self.letters.blocks.insert((who, sender));
            self.note_refusals();
        } else {
            self.letters.blocks.remove(&(who, sender));
        }
        Some(())
    }

    /// Makes a request. A handler that was off starts first, and stops as soon as it has replied. It declines a request
    /// for no bytes.
    pub(super) fn ask(&mut self, who: Who, handler: Who, bytes: u64) -> Option<()> {
        self.await_restart(handler)?;
        let handler_was_on = self.is_on(handler);
        self.start(handler)?;
        self.pass(self.link_ms(handler) + 2_000);
        self.read_all(handler, 0)?;
        self.as_program(who, |run| {
            let spare_ms = run.request_spare_ms(who, handler, bytes)?;
            let leeway = run.leeway(spare_ms);
            run.draft(who, handler, 0)?;
            *run.letters.stray_mails.entry(handler).or_default() += 1;
            *run.letters.stray_mails.entry(who).or_default() += 2 + bytes / PART_BYTES as u64;
            let request = NewMessage::new("a request").ttl(Duration::from_millis(REQUEST_TIMEOUT_MS));
            let call = run.begin_call(who, Request::Call(run.world.account_of(handler.node())?, request))?;
            let has_replied = run.reply(handler, who, bytes)?;
            if run.is_within(leeway) {
                run.check(CURRENT, has_replied, |_| format!("the request of {who} does not reach {handler}"));
            }
            if !handler_was_on {
                run.stop(handler)?;
            }
            let answer = run.await_response(call, CALL_MS)?;
            if run.is_within(leeway) && has_replied && bytes > 0 {
                let is_right = matches!(&answer, Ok(Response::Reply(reply)) if reply.body.len() as u64 == bytes);
                run.check(HANDED_OVER, is_right, |_| format!("{handler} has replied, but {who} gets {:?}", answer.err()));
            }
            Some(())
        })
    }

    /// The time that a request and its reply have to spare. Zero if either may be refused, or wait behind other messages.
    fn request_spare_ms(&mut self, who: Who, handler: Who, bytes: u64) -> Option<u64> {
        self.refresh(who)?;
        self.refresh(handler)?;
        let spare_ms = |from: Who, to: Who| {
            let is_free = self.limits(from) == QueueLimits::default()
                && self.letters.pending(from).all(|letter| letter.to != to)
                && !self.is_blocked(from, to)
                && !self.letters.unaware.contains(&(from, to));
            if is_free {
                self.drain_spare_ms(from, bytes)
            } else {
                0
            }
        };
        Some(spare_ms(who, handler).min(spare_ms(handler, who)))
    }

    /// Returns whether a request of `caller` has come.
    fn reply(&mut self, handler: Who, caller: Who, bytes: u64) -> Option<bool> {
        // Another sender's message may arrive before the request.
        let from = self.world.account_of(caller.node())?;
        let mut messages = self.lease_from(handler, Some(from), 1, REQUEST_TIMEOUT_MS / 2)?;
        let Some(request) = messages.pop_if(|message| message.is_request()) else {
            self.sort_out(handler, messages)?;
            self.call(handler, Request::Release(CONSUMER))?.ok()?;
            return Some(false);
        };
        let answer = match bytes {
            0 => Request::Decline(request.id),
            _ => Request::Reply(request.id, NewMessage::new(vec![0; bytes as usize])),
        };
        // It fails if the outbox is full.
        if self.call(handler, answer)?.is_err() {
            self.call(handler, Request::Release(CONSUMER))?.ok()?;
        }
        Some(true)
    }
}
