//! Serde support: ids, keys and tickets are the text that the command line shows.

use crate::group::GroupId;
use crate::identity::AccountKey;
use crate::overlay::{Invitation, InvitationId};
use crate::ring::Ticket;
use crate::store::StoreError;
use crate::{Did, TransactionDigest, TxId};

/// Implements serde's traits through `Display` and `FromStr`.
#[doc(hidden)]
#[macro_export]
macro_rules! serde_as_text {
    ($($name:ty),*) => {$(
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    )*};
}

serde_as_text!(Did, TransactionDigest, TxId, GroupId, InvitationId);
serde_as_text!(AccountKey, Invitation, Ticket);

impl serde::Serialize for StoreError {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
