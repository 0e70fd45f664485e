//! The stored state of a page's messages. Messages are leased and acknowledged in ranges, so equal
//! neighbours are stored once.

use overlane_core::wire::cbor::{CborError, Decode, Encode, Kind, Reader, Writer};

/// The state of one message: three flags, then 13 bits of attempts and 16 of failures.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Mark {
    pub(super) acked: bool,
    pub(super) parked: bool,
    /// An at-most-once reader has had it.
    pub(super) shown: bool,
    pub(super) attempts: u32,
    pub(super) failures: u32,
}

impl Mark {
    fn pack(&self) -> u32 {
        // The history of an acknowledged message would only split its range.
        if self.acked {
            return 1;
        }
        let flags = u32::from(self.parked) << 1 | u32::from(self.shown) << 2;
        flags | self.attempts.min(0x1fff) << 3 | self.failures.min(0xffff) << 16
    }

    fn unpack(bits: u32) -> Self {
        Self {
            acked: bits & 1 != 0,
            parked: bits & 2 != 0,
            shown: bits & 4 != 0,
            attempts: bits >> 3 & 0x1fff,
            failures: bits >> 16,
        }
    }
}

/// Equal marks in a row, encoded as `[count, mark]`. A run of one is the bare mark, which is the
/// only form in version 1 of the rows.
pub(super) struct Run {
    count: u32,
    bits: u32,
}

impl Encode for Run {
    fn encode(&self, writer: &mut Writer) {
        match self.count {
            1 => self.bits.encode(writer),
            count => (count, self.bits).encode(writer),
        }
    }
}

impl<'a> Decode<'a> for Run {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let (count, bits) = match reader.peek()? {
            Kind::Array => <(u32, u32)>::decode(reader)?,
            _ => (1, u32::decode(reader)?),
        };
        Ok(Self { count, bits })
    }
}

pub(super) fn to_runs<'m>(marks: impl Iterator<Item = &'m Mark>) -> Vec<Run> {
    let mut runs = Vec::<Run>::new();
    for bits in marks.map(Mark::pack) {
        match runs.last_mut() {
            Some(run) if run.bits == bits => run.count += 1,
            _ => runs.push(Run { count: 1, bits }),
        }
    }
    runs
}

/// The marks of these runs, then untouched ones without end.
pub(super) fn from_runs(runs: Vec<Run>) -> impl Iterator<Item = Mark> {
    runs.into_iter()
        .flat_map(|run| std::iter::repeat_n(run.bits, run.count as usize))
        .chain(std::iter::repeat(0))
        .map(Mark::unpack)
}

#[cfg(test)]
mod tests {
    use super::*;
    use overlane_core::wire::cbor::{from_shared, to_sized_vec};

    #[test]
    fn ranges_are_stored_once_and_single_marks_are_still_read() {
        let single: Vec<u32> = [[1; 1_000], [8; 1_000]].concat();
        let read = |bytes: Vec<u8>| {
            let runs = from_shared::<Vec<Run>>(&bytes.into()).unwrap();
            from_runs(runs).take(2_000).collect::<Vec<_>>()
        };
        let stored = to_sized_vec(&to_runs(read(to_sized_vec(&single)).iter()));
        assert_eq!(stored.len(), 11);
        assert!(read(stored).iter().map(Mark::pack).eq(single));
    }
}
