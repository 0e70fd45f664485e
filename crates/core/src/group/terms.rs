//! A group's kind, and the accounts that may write to it. Its roster carries both.

use super::roster::GROUP_MEMBERS_MAX;
use crate::ids::Did;
use crate::wire::cbor::{numbered, record};

/// The most writers that a table has had besides its owner. More are refused with `group/over_bound`.
pub const TABLE_WRITERS_MAX: usize = GROUP_MEMBERS_MAX;

numbered! {
    /// What a group stores, and who writes to it. It is fixed at the group's creation.
    #[derive(Default)]
    #[cfg_attr(feature = "inspect", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
    pub enum GroupKind: u8 else "group kind" {
        /// A log to which every member posts.
        #[default]
        Log = 0,
        /// A log to which only the owner posts.
        OwnerLog = 1,
        /// The newest value of each key, which the owner and its named writers write.
        Table = 2,
    }
}

record! {
    /// `[kind, writers, former writers]`. Only a table has writers, and the owner is never listed.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct Terms {
        /// The group's kind.
        pub kind: GroupKind,
        /// The accounts that may write while they are members, ascending.
        pub writers: Vec<Did> [max TABLE_WRITERS_MAX],
        /// The writers that were removed, ascending. Their earlier entries stay valid.
        pub former_writers: Vec<Did> [max TABLE_WRITERS_MAX],
    }
    check(Self::is_canonical) else "group terms"
}

impl Terms {
    pub(super) fn all_writers(&self) -> usize {
        self.writers.len() + self.former_writers.len()
    }

    fn is_canonical(&self) -> bool {
        let ascends = |accounts: &[Did]| accounts.is_sorted_by(|one, next| one < next);
        (self.kind == GroupKind::Table || self.all_writers() == 0)
            && self.all_writers() <= TABLE_WRITERS_MAX
            && ascends(&self.writers)
            && ascends(&self.former_writers)
    }
}
