//! Byte streams: one machine uploads to another, over whatever their lines and the other steps do to the route.

use std::task::{Context, Poll, Waker};

use overlane_peer::streams::{Callers, LOST_MS, Stream, StreamError, StreamPort};

use super::coverage::WHOLE;
use super::run::Run;
use super::steps::Who;

const PORT: u16 = 22;

/// How often the two programs look at their streams.
const TURN_MS: u64 = 20;

/// A stream that has not moved for this long must have failed.
const STALL_MS: u64 = 2 * LOST_MS;

const IDLE: Context<'static> = Context::from_waker(Waker::noop());

fn byte_at(offset: u64) -> u8 {
    ((offset % 65_521).pow(2) / 7) as u8
}

/// What the two programs have seen.
#[derive(Debug, Default)]
struct Upload {
    total: u64,
    written: u64,
    read: u64,
    is_damaged: bool,
    /// The result of the writer's shutdown, and the end of the reader's reading.
    sent: Option<Result<(), StreamError>>,
    received: Option<Result<(), StreamError>>,
}

impl Upload {
    fn write(&mut self, stream: &Stream) -> Poll<Result<(), StreamError>> {
        std::task::ready!(stream.poll_opened(&IDLE))?;
        while self.written < self.total {
            let bytes = Vec::from_iter((self.written..self.total).take(8_192).map(byte_at));
            self.written += std::task::ready!(stream.poll_write(&IDLE, &bytes))? as u64;
        }
        stream.poll_shutdown(&IDLE)
    }

    fn read(&mut self, stream: &Stream) -> Poll<Result<(), StreamError>> {
        let mut buffer = [0; 8_192];
        loop {
            let count = std::task::ready!(stream.poll_read(&IDLE, &mut buffer))?;
            if count == 0 {
                return Poll::Ready(Ok(()));
            }
            let mut bytes = buffer.iter().take(count).zip(self.read..);
            self.is_damaged |= bytes.any(|(byte, offset)| *byte != byte_at(offset));
            self.read += count as u64;
        }
    }
}

impl Run<'_, '_> {
    pub(super) fn upload(&mut self, from: Who, to: Who, bytes: u64) -> Option<()> {
        // A tab has no streams.
        if self.is_tab(from) || self.is_tab(to) {
            return Some(());
        }
        self.as_program(to, |run| {
            run.pass(run.link_ms(to) + 2_000);
            run.as_program(from, |run| run.send_upload(from, to, bytes))
        })
    }

    /// Gives a running node the turn that its port asks for.
    fn turn_streams(&mut self, who: Who) -> Option<StreamPort> {
        let now = self.world.now_at(who.node());
        let peer = self.world.running(who.node())?.host.peer_mut();
        let port = peer.streams().clone();
        peer.handle_streams(now);
        self.world.dirty_nodes.insert(who.node());
        self.world.settle();
        Some(port)
    }

    fn send_upload(&mut self, from: Who, to: Who, total: u64) -> Option<()> {
        let callers = Callers {
            accounts: [self.world.account_of(from.node())?].into(),
            ..Callers::default()
        };
        let account = self.world.account_of(to.node())?;
        let now = self.world.now_at(from.node());
        let listener = self
            .turn_streams(to)
            .and_then(|port| port.listen(PORT, callers).ok());
        let near = self
            .turn_streams(from)
            .and_then(|port| port.open(account, PORT, now).ok());
        // An interruption may have stopped either machine already.
        let Some((listener, near)) = listener.zip(near) else {
            return Some(());
        };
        let is_blocked = self.letters.blocks.contains(&(to, from));
        let may_complete = |run: &Self| {
            let is_up = |who| run.is_on(who) && run.has_quick_line(who);
            !is_blocked && !run.letters.blocks.contains(&(from, to)) && is_up(from) && is_up(to)
        };
        let runs = |run: &Self| [from, to].map(|who| run.machine(who).started_ms);
        let first_runs = runs(self);
        let mut is_promised = may_complete(self);

        let mut upload = Upload {
            total,
            ..Upload::default()
        };
        let mut far = None;
        let mut moved_ms = self.world.now_ms;
        while (upload.sent.is_none() || (far.is_some() && upload.received.is_none()))
            && self.world.now_ms < moved_ms + STALL_MS
        {
            if let Poll::Ready(Ok(incoming)) = listener.poll_incoming(&IDLE) {
                far = Some(incoming.accept());
            }
            let read = upload.read;
            if let Poll::Ready(sent) = upload.write(&near) {
                upload.sent = Some(sent);
            }
            if let Some(Poll::Ready(received)) = far.as_ref().map(|far| upload.read(far)) {
                upload.received = Some(received);
            }
            if upload.read > read {
                moved_ms = self.world.now_ms;
            }
            self.turn_streams(from);
            self.turn_streams(to);
            self.pass(TURN_MS);
            is_promised &= may_complete(self) && runs(self) == first_runs;
        }
        let is_whole = upload.read == total && upload.received == Some(Ok(()));
        let has_ended = upload.sent.is_some() && far.is_some() == upload.received.is_some();
        let looks_whole = [&upload.sent, &upload.received].contains(&&Some(Ok(())));
        let holds = has_ended
            && !upload.is_damaged
            && looks_whole == is_whole
            && !(is_blocked && far.is_some())
            && (!is_promised || upload.sent == Some(Ok(())));
        self.check(WHOLE, holds, |_| {
            format!("the upload of {from} to {to} ends as {upload:?}")
        });
        drop((near, far, listener));
        self.turn_streams(from);
        self.turn_streams(to);
        Some(())
    }
}
