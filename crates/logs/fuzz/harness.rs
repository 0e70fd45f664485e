//! Properties that must hold for any input. The fuzz targets and the test suite share these
//! functions.

use overlane_core::Did;
use overlane_core::wire::cbor::{Value, from_slice};
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{
    self as log, Access, Judged, LogId, LogStore, Logs, Peer, Refusal, Retention, Rules,
};

/// The input is either a stored envelope row that the image saves identically, or rejected.
fn log_row(bytes: &[u8]) {
    let (log, seq) = (LogId([0; 32]), 1_u64);
    let key = [&[1][..], &log.0, &seq.to_be_bytes()].concat();
    let mut image = log::LogImage::default();
    if image.restore(&key, bytes.to_vec()).is_ok()
        && let (Ok(Some(entry)), Ok(Some(envelope))) =
            (image.entry(&log, seq), image.envelope(&log, seq))
    {
        let mut again = log::LogImage::default();
        let Ok(()) = again.commit(vec![log::Change::Append {
            log,
            entry,
            envelope,
        }]);
        assert_eq!(again.take_unsaved(), [(key, Some(bytes.to_vec()))]);
    }
}

/// The input is either a canonical log frame, or rejected.
pub(crate) fn log_frame(bytes: &[u8]) {
    log_row(bytes);
    if let Ok(frame) = log::Frame::from_bytes(bytes) {
        assert_eq!(frame.to_bytes(), bytes);
        assert!(from_slice::<Value>(bytes).is_ok());
    }
}

/// Treats the input as frames from several peers. The logs must not panic, become inconsistent or
/// send an invalid frame. Each step is a sender byte, a length byte and a frame.
pub(crate) fn log_host(mut bytes: &[u8]) {
    let Ok(mut logs) = Logs::open(MemoryLogs::default(), AnyLog) else {
        return;
    };
    let mut now_ms = 0;
    while let Some(step) = take(&mut bytes, 1).first().copied() {
        let length = usize::from(take(&mut bytes, 1).first().copied().unwrap_or_default());
        let frame = take(&mut bytes, length);
        now_ms += 1_000;
        let account = Did([step & 0x0f; 20]);
        if step >= 0x80 {
            let log = LogId([7; 32]);
            let followed = logs.follow(log, Did([9; 20]));
            assert!(followed.is_ok() && logs.start_sync(log, Did([9; 20]), now_ms).is_ok());
        }
        // Ignore the error for a malformed frame. The store itself never fails here.
        let _ = logs.handle_frame(Peer { account, slot: 0 }, frame, now_ms);
        assert!(logs.flush(now_ms).is_ok());
        while let Ok(Some(transmit)) = logs.poll_transmit() {
            assert!(log::Frame::from_bytes(&transmit.frame).is_ok());
        }
    }
    for log in [LogId([7; 32]), LogId([0; 32])] {
        let kept = logs
            .store()
            .entries(&log, 0, usize::MAX)
            .unwrap_or_default();
        let size = logs.size(&log).ok();
        let held: u64 = kept.iter().map(|it| u64::from(it.bytes)).sum();
        assert_eq!(size, Some((kept.len() as u64, held)));
        for entry in kept {
            assert_eq!(logs.store().seq_of(&log, &entry.id), Ok(Some(entry.seq)));
        }
    }
}

/// Permissive rules: access depends on the peer's first byte, and an envelope starts with its
/// author's DID.
struct AnyLog;

impl Rules for AnyLog {
    fn access(&self, _: &LogId, peer: &Did) -> Access {
        match peer.0.first() {
            Some(0) => Access::None,
            Some(1..=7) => Access::Member,
            _ => Access::Holder,
        }
    }

    fn retention(&self, _: &LogId) -> Retention {
        Retention {
            entries: 8,
            ..Retention::GROUP
        }
    }

    fn judge(
        &mut self,
        log: &LogId,
        envelope: &[u8],
        from: &Did,
        _: u64,
    ) -> Result<Judged, Refusal> {
        let (log, peer) = (*log, *from);
        let author = envelope.first_chunk().copied().map(Did);
        Ok(Judged {
            id: log::address(envelope),
            author: author.ok_or(Refusal::NotHere { log, peer })?,
            expires_ms: u64::MAX,
        })
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(length.min(bytes.len()));
    *bytes = rest;
    taken
}
