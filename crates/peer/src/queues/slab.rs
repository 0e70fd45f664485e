//! Copies small values into shared buffers.
//!
//! The queues' thread frees what the peer allocates for an arrival. Each such free takes the allocator's lock from the
//! peer's thread, so arrivals that come in bursts share their allocations.

use bytes::{Bytes, BytesMut};

/// The size of a buffer. It stays allocated while any of its values is held.
const BUFFER_BYTES: usize = 16 << 10;

/// A larger value gets its own allocation, so that at most this much of a buffer stays unused.
const VALUE_MAX_BYTES: usize = BUFFER_BYTES / 8;

/// The unused rest of the current buffer.
#[derive(Default)]
pub(super) struct Slab(BytesMut);

impl Slab {
    pub(super) fn copy(&mut self, value: &[u8]) -> Bytes {
        if value.is_empty() || value.len() > VALUE_MAX_BYTES {
            return Bytes::copy_from_slice(value);
        }
        if self.0.capacity() < value.len() {
            self.0 = BytesMut::with_capacity(BUFFER_BYTES);
        }
        self.0.extend_from_slice(value);
        self.0.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_values_share_buffers_and_keep_their_contents() {
        let mut slab = Slab::default();
        let values: Vec<_> = (0..=u8::MAX).map(|byte| vec![byte; 1_000]).collect();
        let copies: Vec<_> = values.iter().map(|value| slab.copy(value)).collect();
        assert_eq!(copies, values);
        let is_apart = |pair: &&[Bytes]| pair[0].as_ptr_range().end != pair[1].as_ptr();
        let buffers = 1 + copies.windows(2).filter(is_apart).count();
        assert_eq!(buffers, values.len() / (BUFFER_BYTES / 1_000));
    }

    #[test]
    fn a_large_value_holds_no_buffer() {
        let mut slab = Slab::default();
        assert!(slab.copy(&[1; VALUE_MAX_BYTES + 1]).is_unique());
        assert_eq!(slab.0.capacity(), 0);
    }
}
