//! The wire format of presence.

use overlane_core::Did;
use overlane_core::group::{GROUP_MEMBERS_MAX, GroupId};
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, numbered, record};

/// The most namespaces of one group in which a node listens, and the most in which it sends. A send counts for 2
/// minutes. A further namespace fails with `live/too_many_namespaces`.
pub const ROOM_NAMESPACES_MAX: usize = 32;

/// A row has 26 bytes beside its topics, and a topic has 5.
const TABLE_MAX_BYTES: usize = GROUP_MEMBERS_MAX * (26 + 5 * ROOM_NAMESPACES_MAX);

const _: () = assert!(TABLE_MAX_BYTES + 1_024 < DATA_MAX_BYTES);

/// The hash of a namespace. If two collide, a member gets messages for which it has no listener.
pub(super) type Topic = u32;

record! {
    /// A member that is here.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct Seat {
        /// Whether it is metered or relayed, and may therefore be silent for longer.
        pub(super) is_slow: bool,
        /// The namespaces in which it listens.
        pub(super) topics: Vec<Topic> [max ROOM_NAMESPACES_MAX],
    }
}

numbered! {
    /// The members that a subscriber wants to know of.
    pub(super) enum Scope: u8 else "choice in a presence note" {
        /// Only those that listen in its topics.
        Listeners = 0,
        /// Also the overlay's owner and administrators.
        Governors = 1,
        Everyone = 2,
        /// The subscriber is another host. It gets the members that use this host, with all their topics.
        Mirror = 3,
    }
}

record! {
    /// What a subscriber is and wants.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct Request: flat {
        /// `None` if it is not here.
        pub(super) seat: Option<Seat>,
        pub(super) scope: Scope,
        /// The namespaces in which it sends.
        pub(super) topics: Vec<Topic> [max ROOM_NAMESPACES_MAX],
    }
}

numbered! {
    /// Why a host sends an update.
    #[derive(PartialOrd, Ord)]
    pub(super) enum Reason: u8 else "choice in a presence note" {
        Change = 0,
        /// It answers a request that it already had.
        Renewal = 1,
        /// It answers a request with the whole table.
        Table = 2,
    }
}

/// A member, and its seat unless it has left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row(pub(super) Did, pub(super) Option<Seat>);

record! {
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct Update: flat {
        /// That of the request that it serves.
        pub(super) version: u64,
        /// The count of earlier updates since the host took this subscriber.
        pub(super) number: u64,
        pub(super) reason: Reason,
        /// The revision of the host's roster.
        pub(super) revision: u64,
        /// For how long members have been able to return to this host.
        pub(super) age_ms: u64,
        pub(super) rows: Vec<Row> [max GROUP_MEMBERS_MAX],
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Body {
    Subscribe {
        version: u64,
        wants_table: bool,
        request: Request,
    },
    Update(Update),
    Unsubscribe,
    /// The subscriber is not on the host's roster.
    Refusal,
    /// The host has restarted. The member answers with `Subscribe` or `Unsubscribe`.
    Recall,
    /// The namespaces in which a member listens. It precedes that member's live messages.
    Listening(Vec<Topic>),
}

/// A message between a host of a group and a subscriber, or between two members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Note {
    pub(super) group: GroupId,
    pub(super) body: Body,
}

impl Encode for Row {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).value(&self.0).value(&self.1);
    }
}

impl<'a> Decode<'a> for Row {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        Ok(Self(reader.value()?, reader.value()?))
    }
}

impl Encode for Note {
    fn encode(&self, writer: &mut Writer) {
        match &self.body {
            Body::Subscribe {
                version,
                wants_table,
                request,
            } => {
                writer.array(7).uint(0).value(&self.group);
                writer.uint(*version).boolean(*wants_table);
                request.encode_fields(writer)
            }
            Body::Update(update) => {
                writer.array(8).uint(1).value(&self.group);
                update.encode_fields(writer)
            }
            Body::Unsubscribe => writer.array(2).uint(2).value(&self.group),
            Body::Refusal => writer.array(2).uint(3).value(&self.group),
            Body::Recall => writer.array(2).uint(4).value(&self.group),
            Body::Listening(topics) => writer.array(3).uint(5).value(&self.group).list(topics),
        };
    }
}

impl<'a> Decode<'a> for Note {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let head = (reader.array()?, reader.u8()?);
        let group = reader.value()?;
        let body = match head {
            (7, 0) => Body::Subscribe {
                version: reader.uint()?,
                wants_table: reader.boolean()?,
                request: Request::decode_fields(reader)?,
            },
            (8, 1) => Body::Update(Update::decode_fields(reader)?),
            (2, 2) => Body::Unsubscribe,
            (2, 3) => Body::Refusal,
            (2, 4) => Body::Recall,
            (3, 5) => Body::Listening(reader.list(ROOM_NAMESPACES_MAX)?),
            _ => return Err(Reader::invalid(at, "kind of presence note")),
        };
        Ok(Self { group, body })
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::wire::cbor::{from_slice, to_vec};

    use super::*;

    #[test]
    fn golden_presence_notes() {
        let seat = Seat {
            is_slow: true,
            topics: vec![5],
        };
        let subscribe = Body::Subscribe {
            version: 9,
            wants_table: false,
            request: Request {
                seat: Some(seat),
                scope: Scope::Everyone,
                topics: vec![6],
            },
        };
        let update = Body::Update(Update {
            version: 9,
            number: 8,
            reason: Reason::Renewal,
            revision: 7,
            age_ms: 6,
            rows: vec![Row(Did([b'd'; 20]), None)],
        });
        let cases: [(Body, &[u8], &[u8]); 6] = [
            (
                subscribe,
                b"\x87\x00",
                b"\x09\xf4\x82\xf5\x81\x05\x02\x81\x06",
            ),
            (
                update,
                b"\x88\x01",
                b"\x09\x08\x01\x07\x06\x81\x82\x54dddddddddddddddddddd\xf6",
            ),
            (Body::Unsubscribe, b"\x82\x02", b""),
            (Body::Refusal, b"\x82\x03", b""),
            (Body::Recall, b"\x82\x04", b""),
            (Body::Listening(vec![5]), b"\x83\x05", b"\x81\x05"),
        ];
        for (body, head, tail) in cases {
            let group = GroupId([1; 32]);
            let note = Note { group, body };
            let bytes = [head, b"\x58\x20", &group.0, tail].concat();
            assert_eq!(to_vec(&note), bytes);
            assert_eq!(from_slice(&bytes), Ok(note));
        }
    }

    #[test]
    fn the_largest_table_fits_its_bound_and_a_larger_one_is_malformed() {
        let note = |members, topics| {
            let seat = Seat {
                is_slow: true,
                topics: vec![Topic::MAX; topics],
            };
            to_vec(&Note {
                group: GroupId([1; 32]),
                body: Body::Update(Update {
                    version: u64::MAX,
                    number: u64::MAX,
                    reason: Reason::Table,
                    revision: u64::MAX,
                    age_ms: u64::MAX,
                    rows: vec![Row(Did([2; 20]), Some(seat)); members],
                }),
            })
        };
        let largest = note(GROUP_MEMBERS_MAX, ROOM_NAMESPACES_MAX);
        assert!(largest.len() <= TABLE_MAX_BYTES + 128);
        assert!(from_slice::<Note>(&largest).is_ok());
        assert!(from_slice::<Note>(&note(GROUP_MEMBERS_MAX + 1, 0)).is_err());
        assert!(from_slice::<Note>(&note(1, ROOM_NAMESPACES_MAX + 1)).is_err());
    }
}
