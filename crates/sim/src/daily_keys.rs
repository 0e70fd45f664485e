//! Each node's file of daily keys, like `runtime::daily_keys`.
//!
//! Invariant **a sealed message opens**: no node erases a key that an honest sender may still have
//! used. A key is lost only with its disk, because backups omit the daily keys. The node must
//! then report each mail that it cannot open, and its holders must not take that mail for received.

use std::collections::BTreeMap;

use overlane_core::TransactionDigest;
use overlane_core::identity::Verified;
use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::seal::{SealContext, SealingKey, SealingSecret, open};
use overlane_core::transaction::{Data, Message, Payload, Transaction};
use overlane_peer::{DAILY_KEY_KEPT_MS, DailyKeys, Now};
use zeroize::Zeroizing;

use crate::world::{Event, Incarnation, World};
use crate::{BrokenDelivery, Fault, Phase};

const OPENS: &str = "a sealed message opens";

/// The head of the delivery frame that carries a daily card.
const CARD_FRAME: [u8; 4] = [0x83, 1, 0x18, 50];

pub(super) type SavedKeys = Zeroizing<Vec<u8>>;

type Secrets = BTreeMap<SealingKey, SealingSecret>;

#[derive(Debug, Default)]
pub(super) struct KeyFile {
    pub(super) saved: Option<SavedKeys>,
    /// Every key that the node has made.
    made: Secrets,
    /// The keys that it has lost with a disk.
    lost: Secrets,
    /// The mail that was deposited for it.
    mails: BTreeMap<TransactionDigest, Transaction>,
}

impl KeyFile {
    pub(super) fn has_lost_keys(&self) -> bool {
        !self.lost.is_empty()
    }
}

fn secrets_in(saved: Option<&SavedKeys>, now: Now) -> Secrets {
    let decoded = saved.and_then(|saved| DailyKeys::decode(saved, now).ok());
    let secrets = decoded.map(|(keys, _)| keys.secrets()).unwrap_or_default();
    secrets
        .iter()
        .map(|secret| (secret.key(), secret.clone()))
        .collect()
}

fn open_with<'s>(
    mail: &Transaction,
    mut secrets: impl Iterator<Item = &'s SealingSecret>,
) -> Option<Data> {
    let (stream, _) = mail.claims().ok()?;
    let context = SealContext {
        network: stream.network,
        origin: stream.origin,
        destination: stream.destination,
    };
    secrets.find_map(|secret| open(secret, &context, mail.data().message().body()).ok())
}

fn is_card(data: &Data) -> bool {
    matches!(data.message(), Message::Application { namespace, body }
        if namespace.as_str() == DELIVERY_NAMESPACE && body.starts_with(&CARD_FRAME))
}

impl World<'_> {
    /// Begins to replace the file. A save that is interrupted or fails leaves either version.
    pub(super) fn save_daily_keys(&mut self, node: usize, keys: SavedKeys) {
        let (incarnation, now, lands_early) = (
            self.incarnation(node),
            self.now_at(node),
            self.permille(500),
        );
        if let Some(state) = self.nodes.get_mut(node) {
            state.key_file.made.extend(secrets_in(Some(&keys), now));
            if lands_early {
                state.key_file.saved = Some(keys.clone());
            }
        }
        let wait_ms = self.idle_ms(node) + self.rng.below(20);
        self.maybe_cut_power(incarnation, wait_ms);
        self.after(wait_ms, Event::DailyKeysSaved(incarnation, keys));
    }

    pub(super) fn daily_keys_saved(
        &mut self,
        incarnation: Incarnation,
        keys: SavedKeys,
    ) -> Option<()> {
        let may_fail = self.phase == Phase::Faults && self.config.faults.has(Fault::Disk);
        let (fails, now) = (may_fail && self.permille(50), self.now_at(incarnation.node));
        let result = if fails {
            Err("the disk is full".to_owned())
        } else {
            Ok(())
        };
        self.process_of(incarnation)?
            .host
            .peer_mut()
            .handle_daily_keys_saved(result, now);
        if !fails {
            self.nodes.get_mut(incarnation.node)?.key_file.saved = Some(keys);
        }
        self.dirty_nodes.insert(incarnation.node);
        Some(())
    }

    /// Gives a stopped node an older file, or none.
    pub(super) fn replace_key_file(&mut self, node: usize, saved: Option<SavedKeys>) -> Option<()> {
        let now = self.now_at(node);
        let file = &mut self.nodes.get_mut(node)?.key_file;
        let (mut lost, kept) = (
            secrets_in(file.saved.as_ref(), now),
            secrets_in(saved.as_ref(), now),
        );
        lost.retain(|key, _| !kept.contains_key(key));
        file.lost.extend(lost);
        file.saved = saved;
        Some(())
    }

    /// Remembers a mail, and tells the mail checker if it is a card, which ends at its recipient's peer.
    pub(super) fn note_deposit(&mut self, payload: &[u8]) -> Option<()> {
        let payload = Payload::from_frame(payload).or_else(|_| Payload::from_whole(payload));
        let mail = payload.ok()?.into_transaction();
        let (stream, digest) = mail.claims().ok()?;
        let sender = self.nodes.get(*self.by_did.get(&stream.origin)?)?;
        let may_be_card = sender.key_file.has_lost_keys();
        let recipient = self.nodes.get_mut(*self.by_did.get(&stream.destination)?)?;
        if recipient.key_file.mails.contains_key(&digest) {
            return None;
        }
        let (long_term, file) = (recipient.sealing(), &mut recipient.key_file);
        let secrets = file.made.values().chain(&long_term);
        if may_be_card && open_with(&mail, secrets).as_ref().is_some_and(is_card) {
            self.checks.mail.as_mut()?.asked(digest);
        }
        file.mails.insert(digest, mail);
        Some(())
    }

    /// Notes whether a live message that a node has verified is sealed to a key that it has lost.
    pub(super) fn note_verified(&mut self, node: usize, payload: &Verified<Payload>) -> Option<()> {
        let state = self.nodes.get_mut(node)?;
        if state.key_file.has_lost_keys()
            && payload.is_sealed()
            && payload.stream().destination == state.did
        {
            open_with(payload.transaction(), state.key_file.lost.values())?;
            state.running.as_mut()?.unopened += 1;
            self.checks.mail.as_mut()?.interrupted(payload.digest());
        }
        Some(())
    }

    /// Checks a node's report that this mail, or else a live message, does not open.
    pub(super) fn check_unopened(
        &mut self,
        node: usize,
        mail: Option<TransactionDigest>,
    ) -> Option<()> {
        let state = self.nodes.get_mut(node)?;
        let (file, unopened) = (&state.key_file, &mut state.running.as_mut()?.unopened);
        let is_key_lost = match mail {
            Some(digest) => (file.mails.get(&digest))
                .is_some_and(|mail| open_with(mail, file.lost.values()).is_some()),
            None => std::mem::replace(unopened, unopened.saturating_sub(1)) > 0,
        };
        if !is_key_lost {
            self.record_violation(
                OPENS,
                format!("node {node} has erased the key of a message"),
            );
        }
        Some(())
    }

    pub(super) fn maybe_erase_keys_early(&mut self, node: usize) {
        if self.delivery.config.broken == Some(BrokenDelivery::EarlyErasure)
            && let Some(running) = self.running(node)
        {
            running.host.peer_mut().count_suspend(DAILY_KEY_KEPT_MS / 2);
        }
    }
}
