//! The frames that a client sends: a length, and `[kind, id, target, body, slots, nested]` in canonical CBOR.
//!
//! The shape is fixed and a body stays opaque, so the parser never recurses.

use overlane_core::wire::cbor::{CborError, Decode, Reader};

/// The size limit of a frame, without its length.
pub(super) const FRAME_MAX_BYTES: usize = 64 * 1024;

/// The most objects that a frame mentions.
pub(super) const SLOTS_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Call,
    Answer,
    Release,
    Notify,
    TryNotify,
    Refuse,
    Cancel,
    Lost,
    Redeem,
    Publish,
    Unpublish,
    Revoke,
    Close,
}

pub(super) const KINDS: [(&str, Kind); 13] = [
    ("call", Kind::Call),
    ("answer", Kind::Answer),
    ("release", Kind::Release),
    ("notify", Kind::Notify),
    ("try_notify", Kind::TryNotify),
    ("refuse", Kind::Refuse),
    ("cancel", Kind::Cancel),
    ("lost", Kind::Lost),
    ("redeem", Kind::Redeem),
    ("publish", Kind::Publish),
    ("unpublish", Kind::Unpublish),
    ("revoke", Kind::Revoke),
    ("close", Kind::Close),
];

#[derive(Debug)]
pub(super) struct Frame<'a> {
    pub(super) kind: Kind,
    /// The client's number of a request, or the daemon's number of the call that is answered.
    pub(super) id: u64,
    pub(super) target: u64,
    pub(super) body: &'a [u8],
    pub(super) slots: Vec<u64>,
    /// Whether a running method makes this call.
    pub(super) is_nested: bool,
}

/// The client gives its objects odd numbers, and the daemon gives handles even ones.
pub(super) fn is_export(number: u64) -> bool {
    number % 2 == 1
}

impl<'a> Decode<'a> for Frame<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(6)?;
        let (at, name) = (reader.at(), reader.text()?);
        let known = KINDS.iter().find(|(known, _)| *known == name);
        let &(_, kind) = known.ok_or_else(|| Reader::invalid(at, "kind of frame"))?;
        let (id, at, target) = (reader.uint()?, reader.at(), reader.uint()?);
        if matches!(kind, Kind::Publish | Kind::Revoke) && !is_export(target) {
            return Err(Reader::invalid(at, "number of the client's own object"));
        }
        let has_slots = matches!(
            kind,
            Kind::Call | Kind::Notify | Kind::TryNotify | Kind::Answer
        );
        Ok(Self {
            kind,
            id,
            target,
            body: reader.bytes()?,
            slots: reader.list(if has_slots { SLOTS_MAX } else { 0 })?,
            is_nested: reader.boolean()?,
        })
    }
}
