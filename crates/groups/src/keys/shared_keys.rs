//! Gives the keys of past epochs to the members that were invited with the group's earlier posts.
//!
//! The owner encrypts those keys under a fresh secret, seals the secret to each such member, and
//! signs the result. Hosts store the latest of these bundles and forward it, so the owner may be
//! offline when a member joins. A bundle that exceeds one message has several parts, each with its own signature.
//!
//! Invariant: a bundle opens only for accounts that the owner invited with the earlier posts, and
//! that have been members ever since. A host learns no key from it.

use overlane_core::Did;
use overlane_core::group::{
    GROUP_MEMBERS_MAX, GroupError, GroupId, GroupKey, HistorySubject, Membership,
    ROSTER_TTL_MAX_MS, SignedHistory, WRAPPED_KEY_MAX_BYTES,
};
use overlane_core::identity::{Life, Verified, VerifyContext};
use overlane_core::ordered::OrderedSet;
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};
use overlane_logs::LogId;
use zeroize::Zeroizing;

use crate::Now;
use crate::rows::{SHARED_KEY_ROWS, key};
use crate::wire::WireMessage;
use crate::{Effect, GroupEvent, Groups, GroupsError, KEYS_MAX};

/// The most keys in one part of a bundle.
pub const SHARED_KEYS_MAX: usize = 700;

const _: () = assert!(
    SHARED_KEYS_MAX * 44 + GROUP_MEMBERS_MAX * (24 + WRAPPED_KEY_MAX_BYTES) + 1_024
        < DATA_MAX_BYTES,
    "a part fits one message"
);
const _: () = assert!(
    2 * KEYS_MAX / (SHARED_KEYS_MAX - 1) < u8::MAX as usize,
    "a bundle has parts for both keys of every epoch"
);

/// Distinguishes a bundle from a membership history, which is signed in the same envelope.
const LABEL: &str = "keys";

const VERSION: u64 = 1;

/// The version of every part but the first.
const LATER_PART_VERSION: u64 = 2;

/// A bundle's secret is wrapped like the key of this epoch, which no roster has.
pub(super) const SECRET_EPOCH: u64 = 0;

/// A part of a bundle of past keys. Its signed body is `["keys", 1, revision, keys, readers]`. Version 2 appends `part`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub struct KeyBundle {
    /// The revision of the roster that it was signed with. A higher one replaces it.
    revision: u64,
    keys: Vec<MaskedKey>,
    /// The members that can open it, each with the secret.
    readers: Vec<Membership>,
    /// Counts from 0, which has the newest keys.
    part: u8,
}

record! {
    /// `[epoch, key]`, encrypted under the bundle's secret. An epoch's second key directly follows its first.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct MaskedKey {
        epoch: u64,
        key: [u8; 32],
    }
}

/// A part with the owner's signature. Its row is the signed statement.
#[derive(Debug)]
pub(super) struct SharedKeys {
    signed: Vec<u8>,
    bundle: KeyBundle,
}

impl SharedKeys {
    /// Decodes a statement without checking its signature.
    pub(crate) fn read(bytes: &[u8]) -> Result<(SignedHistory, Self), CborError> {
        let statement: SignedHistory = from_slice(bytes)?;
        let bundle = from_slice(statement.subject().body())?;
        let signed = bytes.to_vec();
        Ok((statement, Self { signed, bundle }))
    }

    pub(super) fn part(&self) -> u8 {
        self.bundle.part
    }

    pub(super) fn signed(&self) -> &[u8] {
        &self.signed
    }

    pub(super) fn readers(&self) -> impl Iterator<Item = Did> {
        self.bundle.readers.iter().map(|reader| reader.member)
    }

    fn opens_for(&self, account: Did) -> bool {
        self.readers().any(|reader| reader == account)
    }
}

/// Encrypts or decrypts the key of an epoch or post, which `name` identifies. One secret must never
/// encrypt two keys of the same name. A signature, or the post itself, protects the result from changes.
pub(super) fn mask(secret: &[u8; 32], name: &[u8], key: &[u8; 32]) -> Zeroizing<[u8; 32]> {
    let pad = blake3::keyed_hash(secret, name);
    let mut masked = Zeroizing::new(*pad.as_bytes());
    for (byte, of_key) in masked.iter_mut().zip(key) {
        *byte ^= of_key;
    }
    masked
}

fn key_name(epoch: u64, is_second: bool) -> Vec<u8> {
    epoch
        .to_be_bytes()
        .into_iter()
        .chain(is_second.then_some(2))
        .collect()
}

pub(super) fn shared_key_row(log: &LogId, part: u8) -> Vec<u8> {
    key(SHARED_KEY_ROWS, log, (part > 0).then_some(part).as_slice())
}

impl Groups {
    /// At the owner: signs a bundle of its keys for those of `readers` that are members.
    pub(crate) fn share_keys(
        &mut self,
        log: LogId,
        readers: &OrderedSet<Did>,
        now: Now,
    ) -> Result<(), GroupsError> {
        let id = GroupId(log.0);
        let secret = GroupKey::new(SECRET_EPOCH, self.draw());
        let seeds: Vec<_> = readers.iter().map(|_| self.draw()).collect();
        let group = self.groups.get(&log);
        let group = group.ok_or(GroupsError::NotKnown { group: id })?;
        let mut wrapped = Vec::new();
        for (&member, seed) in readers.iter().zip(seeds) {
            if let Some(sealing) = group.members.get(&member) {
                let key = secret.wrap(id, member, sealing, seed)?;
                wrapped.push(Membership { member, key });
            }
        }
        let mut parts: Vec<Vec<MaskedKey>> = Vec::new();
        for &epoch in group.keyring.keys.keys().rev() {
            let keys = group.keyring.keys_of(epoch).zip([false, true]);
            let keys = keys.map(|(key, is_second)| MaskedKey {
                epoch,
                key: *mask(
                    &secret.to_secret(),
                    &key_name(epoch, is_second),
                    &key.to_secret(),
                ),
            });
            // Both keys of an epoch must be in one part.
            match parts
                .last_mut()
                .filter(|part| part.len() + 2 <= SHARED_KEYS_MAX)
            {
                Some(part) => part.extend(keys),
                None => parts.push(keys.collect()),
            }
        }
        let revision = group.revision();
        let life = Life {
            issued_ms: now.wall_ms,
            ttl_ms: ROSTER_TTL_MAX_MS,
        };
        for (keys, part) in parts.into_iter().zip(0..=u8::MAX) {
            let bundle = KeyBundle {
                revision,
                keys,
                readers: wrapped.clone(),
                part,
            };
            let subject = HistorySubject::new(id, to_vec(&bundle));
            let signed =
                SignedHistory::sign(subject, &self.signer, life).map_err(GroupError::from)?;
            let signed = to_vec(&signed);
            self.store_shared_keys(log, SharedKeys { signed, bundle });
        }
        Ok(())
    }

    /// Sends the bundle to another host, ahead of a roster.
    pub(crate) fn send_keys_to_host(&mut self, to: Did, log: LogId) {
        if self
            .groups
            .get(&log)
            .is_some_and(|group| group.is_host(&to))
        {
            self.send_keys_if(to, log, |_| true);
        }
    }

    /// Sends the bundle to a member whose roster, of this revision, is older.
    pub(crate) fn offer_keys(&mut self, to: Did, log: LogId, revision: u64) {
        self.send_keys_if(to, log, |shared| {
            revision < shared.bundle.revision && shared.opens_for(to)
        });
    }

    /// Sends the bundle to a member that asks for this epoch or earlier ones.
    pub(super) fn serve_keys(&mut self, to: Did, log: LogId, epoch: u64) {
        self.send_keys_if(to, log, |shared| {
            shared.opens_for(to) && shared.bundle.keys.iter().any(|key| key.epoch <= epoch)
        });
    }

    fn send_keys_if(&mut self, to: Did, log: LogId, is_wanted: impl Fn(&SharedKeys) -> bool) {
        let group = self.groups.get(&log);
        let parts = group
            .iter()
            .flat_map(|group| group.keyring.shared_keys.values());
        let mut parts = parts.filter(|shared| is_wanted(shared));
        let Some(first) = parts.next().map(|shared| shared.signed.clone()) else {
            return;
        };
        let others: Vec<_> = parts.map(SharedKeys::part).collect();
        self.send(to, &WireMessage::Keys(&first));
        self.send_bundle_parts(to, log, others);
    }

    /// Stores a part of a newer bundle from a host or the owner, and opens it if it is for this node.
    pub(crate) fn handle_shared_keys(&mut self, from: Did, bytes: &[u8]) {
        let Ok((statement, shared)) = SharedKeys::read(bytes) else {
            self.counters.malformed += 1;
            return;
        };
        let id = statement.subject().group();
        let log = LogId::group(id);
        // The cheap checks come before the signature check.
        let is_wanted = self.groups.get(&log).is_some_and(|group| {
            let owner = group.row.owner;
            let stored = group.keyring.shared_keys.get(&shared.part());
            (from == owner || group.hosts().contains(&from))
                && statement.signer() == owner
                && stored.is_none_or(|stored| stored.bundle.revision < shared.bundle.revision)
        });
        if !is_wanted {
            return;
        }
        // Its expiry does not matter: it only yields the keys of past posts.
        let context = VerifyContext {
            network: self.network,
            now_ms: statement.life().issued_ms,
        };
        if Verified::verify(statement, &context).is_err() {
            self.counters.malformed += 1;
            return;
        }
        if let Err(error) = self.open_bundle(log, &shared.bundle) {
            tracing::warn!(group = %id, %error, "cannot decrypt the keys of the group's earlier posts");
        }
        self.store_shared_keys(log, shared);
    }

    fn open_bundle(&mut self, log: LogId, bundle: &KeyBundle) -> Result<(), GroupError> {
        let (group, own) = (GroupId(log.0), self.did);
        let reader = bundle.readers.iter().find(|reader| reader.member == own);
        let Some((reader, sealing)) = reader.zip(self.secret.as_ref()) else {
            return Ok(());
        };
        let secret = GroupKey::unwrap(group, SECRET_EPOCH, own, sealing, &reader.key)?;
        let own_key = sealing.key();
        let mut previous = None;
        for MaskedKey { epoch, key } in &bundle.keys {
            let name = key_name(*epoch, previous.replace(*epoch) == Some(*epoch));
            let key = GroupKey::new(*epoch, mask(&secret.to_secret(), &name, key));
            let known = self
                .groups
                .get(&log)
                .into_iter()
                .flat_map(|known| known.keyring.keys_of(*epoch));
            let known: Vec<_> = known.map(GroupKey::to_secret).collect();
            if known.len() < 2 && !known.contains(&key.to_secret()) {
                let wrapped = key.wrap(group, own, &own_key, self.draw())?;
                match known.is_empty() {
                    true => self.store_key(log, key, wrapped),
                    false => self.store_rival_key(log, key, &wrapped),
                }
            }
        }
        self.held.push(Effect::Event(GroupEvent::Keys { group }));
        Ok(())
    }

    fn store_shared_keys(&mut self, log: LogId, shared: SharedKeys) {
        if let Some(group) = self.groups.get_mut(&log) {
            let row = shared_key_row(&log, shared.part());
            self.logs.put_row(row, Some(shared.signed.clone()));
            group.keyring.shared_keys.insert(shared.part(), shared);
        }
    }
}

impl Encode for KeyBundle {
    fn encode(&self, writer: &mut Writer) {
        match self.part {
            0 => writer.array(5).text(LABEL).uint(VERSION),
            _ => writer.array(6).text(LABEL).uint(LATER_PART_VERSION),
        };
        writer
            .uint(self.revision)
            .list(&self.keys)
            .list(&self.readers);
        if self.part > 0 {
            writer.value(&self.part);
        }
    }
}

impl<'a> Decode<'a> for KeyBundle {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let is_later = match (reader.array()?, reader.text()?, reader.uint()?) {
            (5, LABEL, VERSION) => false,
            (6, LABEL, LATER_PART_VERSION) => true,
            _ => return Err(Reader::invalid(at, "shared keys: version")),
        };
        let bundle = Self {
            revision: reader.uint()?,
            keys: reader.list(SHARED_KEYS_MAX)?,
            readers: reader.list(GROUP_MEMBERS_MAX)?,
            part: if is_later { reader.u8()? } else { 0 },
        };
        if is_later && bundle.part == 0 {
            return Err(Reader::invalid(at, "shared keys: part"));
        }
        Ok(bundle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::History;

    #[test]
    fn law_a_bundle_is_bounded_and_never_reads_as_a_history() {
        let masked = MaskedKey {
            epoch: u64::MAX,
            key: [7; 32],
        };
        let mut bundle = KeyBundle {
            revision: 3,
            keys: vec![masked.clone(); SHARED_KEYS_MAX],
            readers: Vec::new(),
            part: 0,
        };
        assert_eq!(from_slice(&to_vec(&bundle)), Ok(bundle.clone()));
        bundle.part = 1;
        assert_eq!(from_slice(&to_vec(&bundle)), Ok(bundle.clone()));
        assert!(from_slice::<History>(&to_vec(&bundle)).is_err());
        assert!(from_slice::<KeyBundle>(&to_vec(&History::default())).is_err());
        bundle.keys.push(masked);
        assert!(from_slice::<KeyBundle>(&to_vec(&bundle)).is_err());
    }
}
