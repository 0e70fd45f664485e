//! Accepts messages into the outbox: validation, idempotency keys and the budget.

use std::collections::BTreeMap;

use overlane_core::Did;

use super::Outbox;
use crate::codec::record;
use crate::machine::Context;
use crate::rows::Table;
use crate::wire::{check_file_name, check_namespace, label, message_cost};
use crate::{
    BODY_MAX_BYTES, DeliveryError, KEY_MAX_BYTES, MessageId, NewMessage, REMEMBERED_MS, SendState,
    SendStatus, TTL_MAX_MS,
};

/// One destination leaves this fraction of the budget to the others.
const RESERVED_FRACTION: u64 = 16;

record! {
    /// What an idempotency key stands for.
    pub(super) struct Keyed {
        pub(super) id: MessageId,
        hash: [u8; 32],
    }
}

enum Plan {
    /// A new message, with the row and the hash of its key.
    New(Option<(Vec<u8>, [u8; 32])>),
    /// It repeats an earlier request.
    Repeat(Box<SendStatus>),
    /// It repeats the message at this index of the same request.
    Twin(usize),
}

fn validate(message: &NewMessage) -> Result<(), DeliveryError> {
    let bytes = message.body.len();
    if bytes > BODY_MAX_BYTES {
        return Err(DeliveryError::TooLarge { bytes });
    }
    if !(1..=TTL_MAX_MS).contains(&message.ttl_ms) {
        return Err(DeliveryError::BadTtl);
    }
    if message
        .key
        .as_ref()
        .is_some_and(|key| !(1..=KEY_MAX_BYTES).contains(&key.len()))
    {
        return Err(DeliveryError::BadKey);
    }
    if let Some(name) = &message.file_name {
        check_file_name(name.as_bytes())?;
    }
    check_namespace(message.namespace.as_bytes())
}

fn content_hash(message: &NewMessage) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    // Neither byte occurs in UTF-8, so they separate the fields.
    if let Some(name) = &message.file_name {
        hasher.update(name.as_bytes()).update(&[0xfe]);
    }
    hasher.update(message.namespace.as_bytes()).update(&[0xff]);
    hasher.update(&message.body).finalize().into()
}

impl Outbox {
    /// Accepts all messages or none. `capable` says that the destination is known to deduplicate.
    pub(crate) fn accept(
        &mut self,
        cx: &mut Context,
        to: Did,
        messages: Vec<NewMessage>,
        capable: bool,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        if to == cx.own {
            return Err(DeliveryError::ToItself);
        }
        let plans = self.plan(cx, to, &messages)?;
        let new = messages
            .iter()
            .zip(&plans)
            .filter(|(_, plan)| matches!(plan, Plan::New(_)));
        let needed_bytes: u64 = new
            .map(|(it, _)| message_cost(label(it).len(), it.body.len()))
            .sum();
        let own: u64 = self.to(to).map(|it| it.progress().bytes).sum();
        let (used_bytes, budget_bytes) = (cx.outbox_bytes, cx.limits.outbox_bytes);
        let over_share =
            own > 0 && own + needed_bytes > budget_bytes - budget_bytes / RESERVED_FRACTION;
        if needed_bytes > 0 && (over_share || used_bytes + needed_bytes > budget_bytes) {
            return Err(DeliveryError::OutboxFull {
                used_bytes,
                needed_bytes,
                budget_bytes,
            });
        }
        let room_bytes = cx.rows.room().saturating_sub(own / RESERVED_FRACTION);
        if needed_bytes > room_bytes {
            return Err(DeliveryError::DiskFull {
                room_bytes,
                needed_bytes,
            });
        }
        let conversation = self.current(cx, to, capable)?;
        let (mut statuses, mut keys) = (Vec::<SendStatus>::with_capacity(plans.len()), Vec::new());
        for (message, plan) in messages.into_iter().zip(plans) {
            let earlier = match plan {
                Plan::Repeat(status) => Some(*status),
                Plan::Twin(index) => statuses.get(index).cloned(),
                Plan::New(key) => {
                    let offset = conversation.append(cx, message);
                    let status = conversation.status(offset, SendState::Queued);
                    if let Some((row, hash)) = key {
                        keys.push(row.clone().into());
                        cx.rows.put(
                            row,
                            &Keyed {
                                id: status.id,
                                hash,
                            },
                        );
                    }
                    statuses.push(status);
                    None
                }
            };
            statuses.extend(earlier.map(|status| SendStatus {
                duplicate: true,
                ..status
            }));
        }
        cx.rows
            .expire_at(cx.now.wall_ms.saturating_add(REMEMBERED_MS), keys);
        conversation.tx.hurry();
        Ok(statuses)
    }

    fn plan(
        &mut self,
        cx: &mut Context,
        to: Did,
        messages: &[NewMessage],
    ) -> Result<Vec<Plan>, DeliveryError> {
        let mut seen = BTreeMap::new();
        let plan = |(index, message): (usize, &NewMessage)| {
            validate(message)?;
            let Some(key) = &message.key else {
                return Ok(Plan::New(None));
            };
            let (row, hash) = (
                Table::Key.key(&[&to.0, key.as_bytes()].concat()),
                content_hash(message),
            );
            let stored = cx.rows.get::<Keyed>(&row)?;
            let &mut (first, first_hash) = seen.entry(key.clone()).or_insert((index, hash));
            if first_hash != hash || stored.as_ref().is_some_and(|it| it.hash != hash) {
                return Err(DeliveryError::KeyReused { key: key.clone() });
            }
            Ok(match stored {
                Some(Keyed { id, .. }) => {
                    let (conversation, state) = self.find(cx, id)?;
                    Plan::Repeat(Box::new(conversation.with_carrier(cx, id.offset, state)?))
                }
                None if first < index => Plan::Twin(first),
                None => Plan::New(Some((row, hash))),
            })
        };
        messages.iter().enumerate().map(plan).collect()
    }
}
