//! Thins out SCTP's acknowledgements (SACKs).
//!
//! SCTP sends one for every second packet (RFC 9260, section 6.2), which fills a narrow uplink. A SACK is cumulative,
//! so the newest supersedes those before it.
//!
//! Records are encrypted, so a SACK is recognised by its length: it has a chunk of 16 bytes if it reports no gap and no
//! duplicate. These are the other chunks of that size:
//!
//! | Chunk | Why it does no harm |
//! |---|---|
//! | RE-CONFIG with a response | It answers the closing of a channel, which ends the link in any case |
//! | FORWARD-TSN for two streams | Reliable channels abandon no message, so none is sent |
//! | HEARTBEAT or its answer, with 8 bytes | The library sends no heartbeat |
//! | ABORT or ERROR, with 8 bytes of detail | The library sends no detail |
//!
//! A DATA chunk has at least 20 bytes. ChaCha20-Poly1305 and AES-CCM-8 add 8 bytes less than AES-GCM, however, so 5 to
//! 8 bytes of data would look like a SACK under them. Under AES-CBC no record has this length. Connections therefore
//! accept only AES-GCM, and `law_only_a_sack_has_the_length_of_one` checks the lengths on a real one.

use std::time::{Duration, Instant};

/// DTLS's header, AES-GCM's nonce and tag, SCTP's header, and the chunk.
pub(crate) const SACK_RECORD_BYTES: usize = 13 + (8 + 16) + 12 + 16;

/// The shortest time between two SACKs, unless another record lies between them.
pub(super) const SACK_INTERVAL: Duration = Duration::from_millis(5);

type Sack = [u8; SACK_RECORD_BYTES];

#[derive(Debug)]
pub(super) struct Sacks {
    newest: Option<Sack>,
    due: Instant,
}

impl Sacks {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            newest: None,
            due: now,
        }
    }

    pub(super) fn hold(&mut self, sack: Sack) {
        self.newest = Some(sack);
    }

    /// Releases the SACK early.
    pub(super) fn take(&mut self) -> Option<Sack> {
        self.newest.take()
    }

    /// Releases the SACK if it is due. The first one after a pause is due at once.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Sack> {
        if now < self.due {
            return None;
        }
        let sack = self.newest.take()?;
        self.due = now + SACK_INTERVAL;
        Some(sack)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.newest.is_some().then_some(self.due)
    }
}
