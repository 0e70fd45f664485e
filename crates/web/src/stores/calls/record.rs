//! The stored results of one tab's calls in one round.

use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

const VERSION: u8 = 1;

/// `[1, written_ms, [[number, [id, …]], …]]`.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) written_ms: u64,
    pub(crate) results: Vec<CallResult>,
}

#[derive(Debug)]
pub(crate) struct CallResult {
    pub(crate) number: u64,
    /// The text of each message's id, or the bytes of each post's id.
    pub(crate) ids: Vec<Vec<u8>>,
}

impl Encode for Record {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(3)
            .value(&VERSION)
            .uint(self.written_ms)
            .array(self.results.len());
        for CallResult { number, ids } in &self.results {
            writer.array(2).uint(*number).array(ids.len());
            for id in ids {
                writer.bytes(id);
            }
        }
    }
}

impl<'a> Decode<'a> for Record {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(3)?;
        if reader.u8()? != VERSION {
            return Err(Reader::invalid(at, "call record version"));
        }
        let (written_ms, mut results) = (reader.uint()?, Vec::new());
        for _ in 0..reader.array()? {
            reader.expect_array(2)?;
            let (number, mut ids) = (reader.uint()?, Vec::new());
            for _ in 0..reader.array()? {
                ids.push(reader.bytes()?.to_vec());
            }
            results.push(CallResult { number, ids });
        }
        Ok(Self {
            written_ms,
            results,
        })
    }
}
