//! The rows of idempotency keys. A key is scoped to its destination and its application.
//!
//! A program repeats a whole import when a part of it has failed. So the key of a delivered message
//! is renewed while later messages to its destination are overdue, or are remembered as failed.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};

use super::conversation::{Conversation, Ended};
use super::expired::ExpiredPage;
use super::{Outbox, expired, shared};
use crate::id::ConversationId;
use crate::machine::Context;
use crate::privacy::hashed;
use crate::rows::{Stored, Table};
use crate::{DeliveryError, MessageId, REMEMBERED_MS, SendState, SendStatus, TTL_MAX_MS};

/// Separates a key from its application's name. It never occurs in UTF-8.
const APP_MARK: u8 = 0xff;

/// Renewals for the sake of other messages: enough for the longest time to live and its final state.
pub(super) const RENEWALS_MAX: u64 = TTL_MAX_MS.div_ceil(REMEMBERED_MS);

/// A backlog of this age may still fail.
const OVERDUE_MS: u64 = 3_600_000;

record! {
    #[derive(Clone, Copy)]
    struct Renewal else "Renewal" {
        /// A stamp. An earlier timer is that of a key that this one has replaced.
        until: u64,
        count: u64,
        /// The message's final state, which its conversation may forget first.
        state: Option<SendState>,
    }
}

/// What an idempotency key stands for. It is stored as `[id, hash]` or `[id, hash, renewal]`.
pub(super) struct Keyed {
    pub(super) id: MessageId,
    pub(super) hash: [u8; 32],
    renewal: Option<Renewal>,
}

impl Keyed {
    pub(super) fn new(id: MessageId, hash: [u8; 32]) -> Self {
        Self {
            id,
            hash,
            renewal: None,
        }
    }

    /// A key that takes the place of an earlier one, and lasts as long as a new one.
    pub(super) fn replacing(cx: &Context, id: MessageId, hash: [u8; 32]) -> Self {
        let until = cx.clock.after(REMEMBERED_MS);
        let renewal = Some(Renewal {
            until,
            count: 0,
            state: None,
        });
        Self { id, hash, renewal }
    }
}

impl Encode for Keyed {
    fn encode(&self, writer: &mut Writer) {
        self.id
            .encode(writer.array(2 + usize::from(self.renewal.is_some())));
        self.hash.encode(writer);
        if let Some(renewal) = &self.renewal {
            renewal.encode(writer);
        }
    }
}

impl<'a> Decode<'a> for Keyed {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        let id = reader.value()?;
        let hash = reader.value()?;
        let renewal = match fields {
            2 => None,
            3 => Some(reader.value()?),
            _ => return Err(Reader::invalid(at, "idempotency key")),
        };
        Ok(Self { id, hash, renewal })
    }
}

/// The rows of one table that were read, by conversation and last offset. Each has the lowest offset that leads to it.
type Listings = OrderedMap<(ConversationId, u64), (u64, Option<Ended>)>;

/// What the keys of one round have read. Hundreds of keys share a page, which is thus decoded only once for them.
#[derive(Default)]
pub(crate) struct PageCache {
    states: Listings,
    bodies: Listings,
}

impl PageCache {
    pub(super) fn clear(&mut self) {
        self.states.clear();
        self.bodies.clear();
    }

    fn final_state(&mut self, cx: &mut Context, id: MessageId) -> Stored<Option<SendState>> {
        look_up(&mut self.states, id, || {
            cx.rows.seek(Table::Ended, &id.conversation, id.offset)
        })
    }

    /// Whether a message's body [stays](ExpiredPage::stays).
    fn has_staying_body(&mut self, cx: &mut Context, id: MessageId) -> Stored<bool> {
        let state = look_up(&mut self.bodies, id, || {
            let row = (cx.rows).seek::<ExpiredPage>(Table::Expired, &id.conversation, id.offset)?;
            Ok(row.map(|(last, row)| {
                let records = if row.stays(cx) {
                    &row.page.records[..]
                } else {
                    &[]
                };
                let offsets = records.iter().map(|record| record.offset).collect();
                (
                    last,
                    Ended {
                        state: row.state,
                        offsets,
                    },
                )
            }))
        })?;
        Ok(state.is_some())
    }
}

/// The state under which a row lists a message. `seek` reads the first row that ends at or after its offset.
fn look_up(
    listings: &mut Listings,
    id: MessageId,
    seek: impl FnOnce() -> Stored<Option<(u64, Ended)>>,
) -> Stored<Option<SendState>> {
    let state_in = |row: Option<&Ended>| {
        let row = row.filter(|row| row.offsets.binary_search(&id.offset).is_ok());
        row.map(|row| row.state)
    };
    let later = (id.conversation, id.offset)..=(id.conversation, u64::MAX);
    if let Some((_, (from, row))) = listings.range(later).next()
        && *from <= id.offset
    {
        return Ok(state_in(row.as_ref()));
    }
    let (last, row) = seek()?.unzip();
    let first = row.as_ref().and_then(|row| row.offsets.first());
    let from = first.map_or(id.offset, |first| id.offset.min(*first));
    let state = state_in(row.as_ref());
    listings.insert((id.conversation, last.unwrap_or(u64::MAX)), (from, row));
    Ok(state)
}

impl Outbox {
    /// The message that a repeat of a key returns or replaces.
    pub(super) fn keyed_status(
        &mut self,
        cx: &mut Context,
        to: Did,
        keyed: &Keyed,
    ) -> Result<SendStatus, DeliveryError> {
        let id = expired::latest(cx, keyed.id)?;
        match self.repeated(cx, id) {
            Err(DeliveryError::Unknown(_)) => {
                let mut status = super::fanout::forgotten(to, id);
                match keyed
                    .renewal
                    .and_then(|renewal| renewal.state)
                    .filter(|_| id == keyed.id)
                {
                    Some(state) => (status.state, status.problem) = state.reported(),
                    None => return Err(DeliveryError::Unknown(id)),
                }
                Ok(status)
            }
            status => status,
        }
    }

    /// Whether later messages to a conversation's destination are overdue, or are remembered as failed.
    pub(super) fn has_unfinished_after(
        &self,
        cx: &Context,
        own: &Conversation,
        offset: u64,
    ) -> bool {
        let mut later = self.to(own.head.to).filter(|other| {
            other.head.generation >= own.head.generation || other.scope.app != own.scope.app
        });
        later.any(|other| {
            let progress = other.progress();
            let from = if other.id == own.id { offset } else { 0 };
            progress.ended_to > progress.known_from.max(from)
                || (progress.messages > 0 && cx.clock.since_ms(progress.since) > OVERDUE_MS)
        })
    }

    /// A key's timer has fired. Returns whether the key needs another.
    pub(super) fn expire_key(
        &mut self,
        cx: &mut Context,
        due: u64,
        row: &[u8],
        pages: &mut PageCache,
    ) -> Stored<bool> {
        let Some(keyed) = cx.rows.get::<Keyed>(row)? else {
            return Ok(false);
        };
        if keyed
            .renewal
            .is_some_and(|renewal| cx.clock.until_ms(renewal.until) > 0)
        {
            return Ok(false);
        }
        let id = expired::latest(cx, keyed.id)?;
        let earlier = keyed.renewal.filter(|_| id == keyed.id);
        let (count, mut state) =
            earlier.map_or((0, None), |renewal| (renewal.count, renewal.state));
        // The renewals that fell into a downtime are used up too.
        let count = count.saturating_add(cx.clock.since_ms(due) / REMEMBERED_MS);
        let needed = match self.conversations.get(&id.conversation) {
            Some(own) => {
                state = (pages.final_state(cx, id)?)
                    .or(own.implied_state(id.offset))
                    .filter(|state| state.is_final())
                    .or(state);
                own.progress().low <= id.offset
                    // A repeat that came in time may be waiting.
                    || self.verifications.contains_key(&own.id)
                    || pages.has_staying_body(cx, id)?
                    || (self.has_unfinished_after(cx, own, id.offset) && count < RENEWALS_MAX)
            }
            None => shared::find(cx, id.conversation)?.is_some(),
        };
        // A key that now stands for a retry is remembered as long as that.
        if !needed && id == keyed.id {
            cx.rows.delete(row.to_vec());
            return Ok(false);
        }
        let (until, count) = (cx.clock.after(REMEMBERED_MS), count.saturating_add(1));
        let renewal = Some(Renewal {
            until,
            count,
            state,
        });
        cx.rows.put(
            row.to_vec(),
            &Keyed {
                id,
                renewal,
                ..keyed
            },
        );
        Ok(true)
    }
}

fn row(salt: Option<&[u8; 32]>, to: Did, key: &str, app: Option<&[u8]>) -> Vec<u8> {
    let mut row = Table::Key.key(&[&to.0, key.as_bytes()].concat());
    if let Some(app) = app {
        row.push(APP_MARK);
        row.extend(app);
    }
    salt.map(|salt| hashed(salt, &row)).unwrap_or(row)
}

/// The row of a message's key, and what the key stands for.
///
/// The same message may have been sent before its application was added or removed. The other
/// scopes that it could have had are therefore searched for the same content.
pub(super) fn find(
    cx: &mut Context,
    (to, key): (Did, &str),
    namespace: &str,
    hash: [u8; 32],
) -> Stored<(Vec<u8>, Option<Keyed>)> {
    let salt = cx.rows.salt()?;
    let own = row(
        salt.as_ref(),
        to,
        key,
        cx.apps.owner(namespace.as_bytes()).map(|it| it.name()),
    );
    let stored = cx.rows.get::<Keyed>(&own)?;
    if !cx.apps.were_used() || stored.as_ref().is_some_and(|it| it.hash == hash) {
        return Ok((own, stored));
    }
    let ends = namespace.match_indices('.').map(|(index, _)| index);
    let names = ends
        .chain([namespace.len()])
        .map(|end| namespace.as_bytes().get(..end));
    for other in names
        .chain([None])
        .map(|app| row(salt.as_ref(), to, key, app))
    {
        if other != own
            && let Some(keyed) = cx.rows.get::<Keyed>(&other)?.filter(|it| it.hash == hash)
        {
            return Ok((own, Some(keyed)));
        }
    }
    Ok((own, stored))
}
