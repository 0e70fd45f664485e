//! Sends a message's datagrams in one system call (UDP segmentation offload).
//!
//! The WebRTC crate does this only for runs of 16 or more equal-sized datagrams. A batch or chunk
//! of up to 16 KiB has at most 15, so each crossed the kernel separately at both ends, which was 40
//! % of a busy link's cost.
//!
//! Invariant (the same datagrams): exactly the given datagrams are sent, in order.
//!
//! Invariant (nothing lingers): a datagram is held back only while the library's driver is running
//! or the socket is full.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use webrtc::runtime::{AsyncUdpSocket, Transmit};

use super::driver::lock;

/// A shorter datagram starts no run. It ends a message or is an acknowledgement, whose trains loss recovery thins out.
const SEGMENT_MIN_BYTES: usize = 1_000;

/// The most bytes that are collected for one call.
const RUN_MAX_BYTES: usize = 20 * 1024;

/// The most that one UDP call takes. The library's batches can be 28 bytes larger.
const CALL_MAX_BYTES: usize = 65_507;

/// The sending half of a socket.
#[derive(Debug)]
pub(super) struct Segments {
    socket: Arc<dyn AsyncUdpSocket>,
    run: Mutex<Option<Run>>,
}

/// Datagrams to one address, all of one size but the last.
#[derive(Debug)]
struct Run {
    destination: SocketAddr,
    segment_bytes: usize,
    contents: Vec<u8>,
}

impl Segments {
    pub(super) fn new(socket: Arc<dyn AsyncUdpSocket>) -> Self {
        let run = Mutex::new(None);
        Self { socket, run }
    }

    /// Sends a datagram, or keeps it until its run ends or [`poll_flush`](Self::poll_flush) is called.
    pub(super) fn poll_send(
        &self,
        cx: &mut Context<'_>,
        transmit: &Transmit<'_>,
    ) -> Poll<io::Result<usize>> {
        let bytes = transmit.contents.len();
        let most = self.socket.max_gso_segments();
        let plain = transmit.segment_size.is_none() && transmit.ecn.is_none();
        let mut waiting = lock(&self.run);
        if let Some(run) = waiting.as_mut()
            && plain
            && run.takes(transmit, most)
        {
            run.contents.extend_from_slice(transmit.contents);
            if bytes < run.segment_bytes {
                // If the socket is full, the run is kept, including this datagram.
                let _ = self.send_run(cx, &mut waiting);
            }
            return Poll::Ready(Ok(bytes));
        }
        ready!(self.send_run(cx, &mut waiting));
        if let Some(segment_bytes) = transmit.segment_size {
            let unsent = self.send_batch(cx, transmit);
            *waiting = (!unsent.is_empty()).then(|| Run {
                destination: transmit.destination,
                segment_bytes,
                contents: unsent.to_vec(),
            });
            return Poll::Ready(Ok(bytes));
        }
        if !plain || most < 2 || !(SEGMENT_MIN_BYTES..RUN_MAX_BYTES).contains(&bytes) {
            return self.socket.poll_send(cx, transmit);
        }
        let mut contents = Vec::with_capacity(RUN_MAX_BYTES);
        contents.extend_from_slice(transmit.contents);
        *waiting = Some(Run {
            destination: transmit.destination,
            segment_bytes: bytes,
            contents,
        });
        Poll::Ready(Ok(bytes))
    }

    /// Sends the pending run.
    pub(super) fn poll_flush(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.send_run(cx, &mut lock(&self.run))
    }

    fn send_run(&self, cx: &mut Context<'_>, waiting: &mut Option<Run>) -> Poll<()> {
        let Some(run) = waiting else {
            return Poll::Ready(());
        };
        let unsent = self.send_batch(cx, &run.transmit()).len();
        if unsent > 0 {
            run.contents.drain(..run.contents.len() - unsent);
            return Poll::Pending;
        }
        *waiting = None;
        Poll::Ready(())
    }

    /// Sends datagrams in as few calls as the system takes; not every device cuts segments.
    /// Returns those that must wait, because the socket is full or the task must yield. Dropping
    /// them would stall the link for a retransmission timeout.
    fn send_batch<'a>(&self, cx: &mut Context<'_>, batch: &Transmit<'a>) -> &'a [u8] {
        let segment_bytes = batch.segment_size.unwrap_or(batch.contents.len()).max(1);
        let mut call_bytes = batch.contents.len();
        if call_bytes > CALL_MAX_BYTES {
            call_bytes = (CALL_MAX_BYTES / segment_bytes).max(1) * segment_bytes;
        }
        let mut unsent = batch.contents;
        while !unsent.is_empty() {
            let (contents, later) = unsent.split_at(call_bytes.min(unsent.len()));
            let call = Transmit {
                contents,
                segment_size: (segment_bytes < contents.len()).then_some(segment_bytes),
                ..*batch
            };
            match self.socket.poll_send(cx, &call) {
                Poll::Pending => break,
                Poll::Ready(Ok(_)) => unsent = later,
                Poll::Ready(Err(_)) if call.segment_size.is_some() => call_bytes = segment_bytes,
                Poll::Ready(Err(cause)) => {
                    // The rest counts as lost on the path.
                    tracing::debug!(%cause, "datagrams did not leave");
                    return &[];
                }
            }
        }
        unsent
    }
}

impl Drop for Segments {
    fn drop(&mut self) {
        // Do not wait if the socket is full.
        let _ = self.poll_flush(&mut Context::from_waker(Waker::noop()));
    }
}

impl Run {
    /// Whether `next` can join this run, which may have `most` datagrams.
    fn takes(&self, next: &Transmit<'_>, most: usize) -> bool {
        let (held, more) = (self.contents.len(), next.contents.len());
        next.destination == self.destination
            && held.is_multiple_of(self.segment_bytes)
            && (1..=self.segment_bytes).contains(&more)
            && held + more <= RUN_MAX_BYTES.min(most.saturating_mul(self.segment_bytes))
    }

    fn transmit(&self) -> Transmit<'_> {
        let contents = self.contents.as_slice();
        Transmit {
            destination: self.destination,
            ecn: None,
            contents,
            segment_size: Some(self.segment_bytes).filter(|it| *it < contents.len()),
            src_ip: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;
    use webrtc::runtime::RecvMeta;

    use super::*;

    type Datagram = (SocketAddr, Vec<u8>);

    /// A mock socket that can be made full, and records the datagrams of each call.
    #[derive(Debug, Default)]
    struct RecordingSocket {
        segments_max: usize,
        fails_to_cut: bool,
        full: Mutex<VecDeque<bool>>,
        calls: Mutex<Vec<Vec<Datagram>>>,
    }

    impl AsyncUdpSocket for RecordingSocket {
        fn local_addr(&self) -> io::Result<SocketAddr> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn poll_send(&self, _: &mut Context<'_>, it: &Transmit<'_>) -> Poll<io::Result<usize>> {
            if lock(&self.full).pop_front() == Some(true) {
                return Poll::Pending;
            }
            if (self.fails_to_cut && it.segment_size.is_some()) || it.contents.len() > 65_507 {
                return Poll::Ready(Err(io::ErrorKind::InvalidInput.into()));
            }
            let cut = it.contents.chunks(it.segment_size.unwrap_or(usize::MAX));
            assert!(cut.len() <= self.segments_max);
            lock(&self.calls).push(cut.map(|cut| (it.destination, cut.to_vec())).collect());
            Poll::Ready(Ok(it.contents.len()))
        }

        fn poll_recv(
            &self,
            _: &mut Context<'_>,
            _: &mut [io::IoSliceMut<'_>],
            _: &mut [RecvMeta],
        ) -> Poll<io::Result<usize>> {
            Poll::Pending
        }

        fn max_gso_segments(&self) -> usize {
            self.segments_max
        }
    }

    /// Sends datagrams of these sizes to these ports, checks that exactly those were sent, and
    /// returns the number in each call. A size above 1,500 stands for a batch of the library.
    fn calls(socket: RecordingSocket, datagrams: &[(u16, usize)]) -> Vec<usize> {
        let socket = Arc::new(socket);
        let segments = Segments::new(socket.clone());
        let cx = &mut Context::from_waker(Waker::noop());
        let mut given = Vec::new();
        for (number, &(port, bytes)) in datagrams.iter().enumerate() {
            let segment_bytes = if bytes > 1_500 { 1_225 } else { bytes };
            let one = Run {
                destination: ([127, 0, 0, 1], port).into(),
                segment_bytes,
                contents: (number..number + bytes).map(|byte| byte as u8).collect(),
            };
            let transmit = one.transmit();
            while segments.poll_send(cx, &transmit).is_pending() {}
            let cut = one.contents.chunks(segment_bytes);
            given.extend(cut.map(|datagram| (one.destination, datagram.to_vec())));
        }
        while segments.poll_flush(cx).is_pending() {}
        let calls = lock(&socket.calls);
        assert!(calls.concat() == given, "other datagrams left");
        let most_bytes = datagrams
            .iter()
            .map(|&(_, bytes)| bytes)
            .fold(RUN_MAX_BYTES, usize::max);
        for call in calls.iter() {
            assert!(
                call.iter()
                    .map(|(_, datagram)| datagram.len())
                    .sum::<usize>()
                    <= most_bytes
            );
        }
        calls.iter().map(Vec::len).collect()
    }

    #[test]
    fn law_segmentation_offload_sends_in_one_call() {
        let socket = |segments_max, fails_to_cut| RecordingSocket {
            segments_max,
            fails_to_cut,
            ..RecordingSocket::default()
        };
        let chunk = [&[(1, 1_225); 14][..], &[(1, 209), (1, 65)]].concat();
        assert_eq!(calls(socket(64, false), &chunk), [15, 1]);
        assert_eq!(calls(socket(1, false), &chunk), [1; 16]);
        assert_eq!(calls(socket(64, true), &chunk), [1; 16]);
        assert_eq!(calls(socket(64, false), &[(1, 1_225); 20]), [16, 4]);
        assert_eq!(calls(socket(64, false), &[(1, 65_507)]), [54]);
        assert_eq!(calls(socket(64, false), &[(1, 65_508)]), [53, 1]);
    }

    #[test]
    fn law_a_refused_batch_falls_back_to_datagrams() {
        let socket = Arc::new(RecordingSocket {
            segments_max: 64,
            fails_to_cut: true,
            ..RecordingSocket::default()
        });
        let batch = Run {
            destination: ([127, 0, 0, 1], 1).into(),
            segment_bytes: 1_225,
            contents: vec![7; 65_520],
        };
        let cx = &mut Context::from_waker(Waker::noop());
        let sent = Segments::new(socket.clone()).poll_send(cx, &batch.transmit());
        assert!(matches!(sent, Poll::Ready(Ok(65_520))));
        assert_eq!(lock(&socket.calls).len(), 54);
    }

    proptest! {
        #[test]
        fn prop_datagram_order_survives_a_full_socket(
            datagrams in prop::collection::vec(
                (
                    prop_oneof![9 => Just(1), 1 => Just(2)],
                    prop_oneof![4 => Just(1_225), 1 => 1..1_500_usize],
                ),
                0..80,
            ),
            full in prop::collection::vec_deque(any::<bool>(), 0..40),
            segments_max in 1..20_usize,
        ) {
            let full = Mutex::new(full);
            calls(RecordingSocket { segments_max, full, ..RecordingSocket::default() }, &datagrams);
        }

        #[test]
        fn prop_a_batch_survives_a_socket_that_fills_in_its_middle(
            datagrams in prop::collection::vec(
                (Just(1), prop_oneof![Just(1_225), 1..20_000_usize, 65_490..=65_535_usize]),
                1..6,
            ),
            full in prop::collection::vec_deque(any::<bool>(), 0..40),
            fails_to_cut in any::<bool>(),
        ) {
            let (full, segments_max) = (Mutex::new(full), 64);
            let socket = RecordingSocket { segments_max, fails_to_cut, full, ..RecordingSocket::default() };
            calls(socket, &datagrams);
        }
    }
}
