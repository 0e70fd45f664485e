//! Requests about tables.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_peer::groups::{Lookup, TableChanges, TableCursor, TablePage};

use super::Node;
use crate::error::Result;
use crate::stores::POSTS_PER_STEP;

impl Node {
    /// Whether this node shows an account's entries.
    fn accepts_author(&self) -> impl Fn(Did) -> bool + use<> {
        let gate = self.gate().clone();
        move |author| gate.accepts(author)
    }

    pub(crate) async fn table_get(&self, table: GroupId, key: String) -> Result<Lookup> {
        let has_synced = self.await_first_sync(table).await?;
        let accepts = self.accepts_author();
        let read =
            self.query_groups(move |groups, now| groups.table_get(table, &key, &accepts, now));
        let mut lookup = read.await?;
        lookup.is_current &= has_synced;
        Ok(lookup)
    }

    /// Reads a short page, so that the task is short too.
    pub(crate) async fn table_list(
        &self,
        table: GroupId,
        prefix: String,
        after: Option<String>,
    ) -> Result<TablePage> {
        let has_synced = self.await_first_sync(table).await?;
        let accepts = self.accepts_author();
        let read = self.query_groups(move |groups, now| {
            groups.table_list(
                table,
                &prefix,
                after.as_deref(),
                POSTS_PER_STEP,
                &accepts,
                now,
            )
        });
        let mut page = read.await?;
        page.is_current &= has_synced;
        Ok(page)
    }

    /// Waits for a page that is not empty.
    pub(crate) async fn table_changes(
        &self,
        table: GroupId,
        prefix: String,
        mut cursor: TableCursor,
    ) -> Result<TableChanges> {
        loop {
            let changed = self.next_change(table);
            let has_synced = self.await_first_sync(table).await?;
            let accepts = self.accepts_author();
            let prefix = prefix.clone();
            let read = self.query_groups(move |groups, now| {
                groups.table_changes(table, &prefix, cursor, has_synced, &accepts, now)
            });
            let changes = read.await?;
            if !changes.is_empty() {
                return Ok(changes);
            }
            cursor = changes.cursor;
            self.answer(changed).await?;
        }
    }
}
