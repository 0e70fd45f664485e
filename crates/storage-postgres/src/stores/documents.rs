//! The small files of a home that are replaced whole, such as its contacts.

use std::sync::{Arc, Mutex};

use overlane_core::store::StoreError;

use super::table::{Table, pair};
use crate::database::locked;
use crate::{DatabaseUrl, Lease, Session, Writer};

const SELECT: &str = "SELECT key, value, checksum FROM overlane_node.documents WHERE key = $1";

/// Named documents. Clones share one writer, which is replaced after an error.
#[derive(Debug, Clone)]
pub struct Documents {
    lease: Lease,
    writer: Arc<Mutex<Option<Writer>>>,
}

impl Lease {
    /// The documents. Call this once, and clone the result.
    pub fn documents(&self) -> Documents {
        Documents {
            lease: self.clone(),
            writer: Arc::default(),
        }
    }
}

impl Documents {
    /// Reads a document.
    ///
    /// # Errors
    /// The database fails, or the document is damaged.
    pub fn get(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.with_writer(|writer| {
            let rows = writer.read(SELECT, &[&name.as_bytes()])?;
            let found = rows.first().map(|row| pair(writer.place(), row));
            Ok(found.transpose()?.map(|(_, value)| value))
        })
    }

    /// Replaces a document durably, or deletes it.
    ///
    /// # Errors
    /// The commit fails. The document then has its old or its new value.
    pub fn put(&self, name: &str, value: Option<&[u8]>) -> Result<(), StoreError> {
        let table = Table::named("documents");
        self.with_writer(|writer| table.commit(writer, [(name.as_bytes(), value)], &[]))
    }

    fn with_writer<T>(
        &self,
        work: impl FnOnce(&mut Writer) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut slot = locked(&self.writer);
        let open = || self.lease.own_writer("documents");
        let mut writer = slot.take().map_or_else(open, Ok)?;
        work(&mut writer).inspect(|_| *slot = Some(writer))
    }
}

pub(crate) fn read_document(
    session: &mut Session,
    url: &DatabaseUrl,
    name: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let rows = session.query(SELECT, &[&name.as_bytes()])?;
    let place = format!("{name} in database {url}");
    let found = rows.first().map(|row| pair(&place, row));
    Ok(found.transpose()?.map(|(_, value)| value))
}
