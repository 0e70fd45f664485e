//! Exports an identity, sealed with a passphrase, and imports it.
//!
//! Invariant: an imported identity admits no transaction twice and signs no sequence twice, however old the export is.
//! Its replay store is fenced like that of a restored daemon, before the identity is saved.

use std::fmt::Display;

use overlane_core::Fault;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::replay::record::{FloorRecord, Record};
use overlane_core::replay::{Fence, Unused, restored};
use overlane_core::store::{Change, Scan};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_delivery::Changes;
use overlane_keyfile::{KeyLock, LockError, open_bytes, seal_bytes};
use overlane_peer::codes::TabError;
use overlane_peer::membership::Membership;
use overlane_storage_web::{WebConfig, WebStore, now};
use zeroize::Zeroizing;

use super::open::{IDENTITY, MEMBERSHIP};
use super::{Node, peers};
use crate::error::{Error, Result};
use crate::identity::{Export, Identity};
use crate::stores::{Image, setting_key};

impl Node {
    /// The identity, its membership and its saved peers, in the format of a sealed key file.
    pub(crate) fn export(&self, passphrase: String) -> Result<Zeroizing<Vec<u8>>> {
        let identity = self.identity();
        let membership = self.gate().current().map(|it| it.to_bytes());
        let export = Export {
            secret: identity.secret(),
            network: identity.network,
            membership: membership.as_deref(),
            peers: self.saved_peers(),
        };
        let plaintext = Zeroizing::new(to_vec(&export));
        seal_bytes(plaintext, identity.key(), &lock(passphrase)?).map_err(of_lock)
    }
}

/// Stores an exported identity as the node `name`, which must be new or have that identity.
pub(crate) async fn import(name: &str, file: Vec<u8>, passphrase: String) -> Result<Identity> {
    let opened = open_bytes(&Zeroizing::new(file), &lock(passphrase)?).map_err(of_lock)?;
    let (plaintext, Some(_)) = opened else {
        return Err(invalid("it is not a sealed key"));
    };
    let export: Export<'_> = from_slice(&plaintext).map_err(invalid)?;
    let identity = Identity::new(Zeroizing::new(*export.secret), export.network)?;
    if let Some(membership) = export.membership {
        Membership::from_bytes(membership).map_err(invalid)?;
    }

    let mut store = WebStore::open(name, WebConfig::default()).await?;
    let mut table = store.open_table(name).await?;
    let mut image = Image::default();
    table.read(|row| image.restore(row)).await?;
    let (row, saved) = (identity.to_row(), &image.settings);
    if saved.get(IDENTITY).is_some_and(|it| *it != row) {
        let message = format_args!(
            "the node {name:?} has another identity: import under another name, or delete it with deleteNode"
        );
        return Err(Error::of(TabError::KeyExists, message));
    }
    let fenced = fence(store.scan().await?, now().wall_ms);
    store.write(&fenced).await?;
    store.set_owner(identity.key().did()).await?;

    let membership = export.membership.map(<[u8]>::to_vec);
    let membership = membership.map(|it| (MEMBERSHIP.to_owned(), it));
    let settings = export.peers.iter().map(peers::setting);
    let settings = settings.chain(membership);
    let changes: Changes = settings
        .chain([(IDENTITY.to_owned(), row)])
        .filter(|(name, _)| !saved.contains_key(name))
        .map(|(name, value)| (setting_key(&name), Some(value)))
        .collect();
    table.write(changes).await?;
    drop(table);
    store.close().await?;
    Ok(identity)
}

/// The changes that make a store safe after its identity may have run elsewhere until `now_ms`.
fn fence(scan: Scan, now_ms: u64) -> Vec<Change> {
    let (mut fence, mut floor, mut records) =
        (Fence::default(), FloorRecord::default(), Vec::new());
    for (name, found) in scan.records {
        if name == Fence::name() {
            fence = Fence::restored(found).unwrap_or_default();
            continue;
        }
        match restored(name, found) {
            Ok(Record::Floor(stored)) => floor = stored,
            // A damaged record keeps refusing its stream.
            record => records.extend(record.ok()),
        }
    }
    fence.raise(now_ms);
    // The other device's clock may be ahead of the peers' by as much as this one's is behind.
    let unused = Unused::after(fence.latest_ms().saturating_add(CLOCK_SKEW_MS));
    let advanced = records.into_iter().filter_map(|it| unused.advance(it));
    Vec::from_iter(advanced.chain([unused.raise(floor), fence.to_change()]))
}

fn lock(passphrase: String) -> Result<KeyLock> {
    KeyLock::passphrase(Zeroizing::new(passphrase.into_bytes())).map_err(of_lock)
}

fn of_lock(error: LockError) -> Error {
    match error {
        LockError::PassphraseLength => Error::usage("home/key_weak_lock", error),
        LockError::Wrong(_) => Error::usage("home/key_wrong_lock", error),
        LockError::Platform(_) => Error::new("node/broken", Fault::Usage, error),
        _ => invalid(error),
    }
}

fn invalid(cause: impl Display) -> Error {
    let message = format_args!("the file is not the result of exportIdentity: {cause}");
    Error::of(TabError::BadExport, message)
}
