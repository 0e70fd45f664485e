//! The rows that a node keeps beside the reference tables, in the same store and the same commits.

use overlane_core::Did;
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};
use overlane_relay::refs::table::{Change, LinkId, Local, LocalObject, LocalPromise, Source};
use overlane_relay::refs::wire::{Body, Epoch, Reason, Seq};

use super::NOTE_MAX_BYTES;

/// The key prefix of these rows: the CBOR head of a pair, then `"node"`. The tables' keys have a
/// number there.
const PREFIX: [u8; 6] = *b"\x82\x64node";

const REMOTE_VERSION: u8 = 2;

record! {
    /// Identifies a stored reference across restarts. Tokens are never reused.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct Token(pub u64);
}

record! {
    /// Identifies an open call by the frame that carried it and its index there.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct CallId: flat {
        pub(super) link: LinkId,
        pub(super) epoch: Epoch,
        pub(super) seq: Seq,
        pub(super) index: u32,
    }
}

impl CallId {
    /// The index of a call that waited for a promise. Its `seq` is the id of its result, which a restart keeps.
    pub(super) const PIPELINED: u32 = u32::MAX;

    pub(super) fn is_pipelined(self) -> bool {
        self.index == Self::PIPELINED
    }
}

record! {
    /// The key of a row.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) enum Key else "key of a peer row" {
        /// `[0]`: the node's counters.
        Numbers = 0,
        /// `[1, token]`: a kept reference, with its note, its revocation and its tickets' digests.
        Kept(Token) = 1,
        /// `[2, link]`: a peer, as `[2, account, epoch, its bootstrap object or null, whether it has redeemed a ticket]`.
        Remote(LinkId) = 2,
        /// `[3, link, epoch, frame, n]`: an unanswered call.
        Call(CallId [flat]) = 3,
        /// `[4, account]`: its revocations, as `[1, [tag, …]]`.
        Revocations(Did) = 4,
        /// `[5, link, epoch, frame, n]`: a call's repeats, as `[1, crashes, strikes, start position or null]`.
        Repeat(CallId [flat]) = 5,
        /// `[6]`: the calls that were failed after crashes, as `[1, [[object, method, caller, time], …]]`.
        FatalCalls = 6,
        /// `[7, link]`: an owner's address, as `[1, URL]`.
        Address(LinkId) = 7,
        /// `[8]`: the last known revert and the node's marks, as `[1, reverted_ms, [at_ms, …]]`.
        History = 8,
        /// `[9, account]`: its latest mark, as `[1, at_ms, tag, sealed]`.
        Mark(Did) = 9,
        /// `[10]`: the node's unspent invitations, as `[1, [tag, …]]`.
        InvitationGrants = 10,
        /// `[11]`: its applications' tokens, as `[1, [tag, …]]`.
        TokenGrants = 11,
        /// `[12]`: what returned marks have restricted, as
        /// `[1, at_ms, [blocked, …], [added, …], [[unblocked, at_ms], …], unsaved restrictions or null]`.
        Returned = 12,
    }
}

record! {
    /// The node's counters and its bootstrap object.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub(super) struct Numbers {
        pub(super) next_kept: u64,
        pub(super) next_own_call: u64,
        pub(super) bootstrap: Option<LocalObject>,
    }
}

record! {
    /// A reference that outlives the process.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct KeptRow {
        pub(super) local: Local,
        /// The application's note for recognising it.
        pub(super) note: Vec<u8> [read read_note],
        /// The reason and explanation, if it was revoked.
        pub(super) revoked: Option<(Reason, Vec<u8>)>,
        /// The digests of its tickets' secrets.
        pub(super) tickets: Vec<[u8; 32]> [max super::TICKETS_MAX],
    }
}

fn read_note(reader: &mut Reader<'_>) -> Result<Vec<u8>, CborError> {
    let note = reader.bytes()?;
    if note.len() > NOTE_MAX_BYTES {
        return Err(Reader::invalid(reader.at(), "note of a stored reference"));
    }
    Ok(note.to_vec())
}

/// A node that references are shared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RemoteRow {
    pub(super) did: Did,
    pub(super) floor: Epoch,
    pub(super) bootstrap: Option<LocalObject>,
    pub(super) has_redeemed: bool,
}

record! {
    /// A call that was not answered yet.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct CallRow {
        pub(super) from: Source,
        pub(super) target: LocalObject,
        pub(super) body: Body<Local> [read Body::decode_stored],
        pub(super) result: Option<LocalPromise>,
    }
}

impl Key {
    /// Decodes a key. Returns `None` for a row of the tables.
    pub(super) fn read(key: &[u8]) -> Option<Result<Self, CborError>> {
        key.strip_prefix(&PREFIX).map(from_slice)
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut key = PREFIX.to_vec();
        key.extend(to_vec(&self));
        key
    }

    /// The change that sets this row to `value`.
    pub(super) fn holds(self, value: &impl Encode) -> Change {
        Change {
            key: self.to_bytes(),
            value: Some(to_vec(value)),
        }
    }

    /// The change that deletes this row.
    pub(super) fn is_gone(self) -> Change {
        Change {
            key: self.to_bytes(),
            value: None,
        }
    }
}

impl Encode for RemoteRow {
    fn encode(&self, writer: &mut Writer) {
        let writer = writer.array(5).value(&REMOTE_VERSION).value(&self.did);
        writer.value(&self.floor).value(&self.bootstrap);
        writer.value(&self.has_redeemed);
    }
}

impl<'a> Decode<'a> for RemoteRow {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        // Releases before 0.13.0 stored `[account, epoch, bootstrap]`. Any peer with an epoch may then have redeemed.
        let is_unversioned = fields == 3;
        if !is_unversioned && (fields != 5 || reader.u8()? != REMOTE_VERSION) {
            return Err(Reader::invalid(at, "peer: version"));
        }
        let did = reader.value()?;
        let floor = reader.value()?;
        let bootstrap: Option<LocalObject> = reader.value()?;
        let has_redeemed = if is_unversioned {
            bootstrap.is_some()
        } else {
            reader.value()?
        };
        Ok(Self {
            did,
            floor,
            bootstrap,
            has_redeemed,
        })
    }
}

impl std::fmt::Display for CallId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            link,
            epoch,
            seq,
            index,
        } = self;
        write!(f, "{link}.{epoch}.{seq}.{index}")
    }
}

impl std::str::FromStr for Token {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

overlane_core::serde_as_text!(Token);

impl std::fmt::Display for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn again<T: Encode + for<'a> Decode<'a> + PartialEq + std::fmt::Debug>(row: &T) {
        assert_eq!(&from_slice::<T>(&to_vec(row)).unwrap(), row);
    }

    #[test]
    fn a_peer_in_an_unversioned_row_counts_as_having_redeemed_a_ticket() {
        let mut writer = Writer::new();
        writer.array(3).value(&Did([1; 20])).value(&Epoch(2));
        writer.value(&Some(LocalObject(3)));
        let row: RemoteRow = from_slice(writer.as_bytes()).unwrap();
        assert_eq!(row.floor, Epoch(2));
        assert!(row.has_redeemed);
    }

    #[test]
    fn law_node_rows_round_trip() {
        let call = CallId {
            link: LinkId(1),
            epoch: Epoch(2),
            seq: Seq(3),
            index: 4,
        };
        let keys = [
            Key::Numbers,
            Key::Kept(Token(7)),
            Key::Remote(LinkId(9)),
            Key::Call(call),
            Key::Repeat(call),
            Key::FatalCalls,
            Key::Address(LinkId(9)),
            Key::Returned,
        ];
        for key in keys {
            assert_eq!(Key::read(&key.is_gone().key).unwrap().unwrap(), key);
        }
        assert!(Key::read(&[0x82, 1, 2]).is_none());
        let local = Local::Object(LocalObject(5));
        again(&Numbers {
            next_kept: 1,
            next_own_call: 2,
            bootstrap: Some(LocalObject(3)),
        });
        for revoked in [None, Some((Reason(300), b"why".to_vec()))] {
            again(&KeptRow {
                local,
                note: b"note".to_vec(),
                revoked,
                tickets: vec![[1; 32], [2; 32]],
            });
        }
        again(&RemoteRow {
            did: Did([1; 20]),
            floor: Epoch(2),
            bootstrap: None,
            has_redeemed: true,
        });
        again(&CallRow {
            from: Source::Link(LinkId(3)),
            target: LocalObject(1),
            body: Body::of([local, Local::Promise(LocalPromise(2))]),
            result: Some(LocalPromise(2)),
        });
    }
}
