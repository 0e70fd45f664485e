//! Erases the bodies of acknowledged messages that share a stored page with unacknowledged ones.
//!
//! A running queue rewrites such a page only when that frees enough room. A copy that leaves the machine should not
//! wait for that. Each body is overwritten with zeros of its length, so the stored accounts of room stay right.

use bytes::Bytes;
use overlane_core::wire::cbor::{Decode, from_shared, to_sized_vec};

use super::marks::{Run, from_runs};
use super::pages::is_large;
use super::shared::StoredPage;
use crate::rows::{Stored, Table};
use crate::{Changes, QueueStore};

/// Erases the acknowledged bodies in a store that no node has open. Encrypted rows stay as they are.
///
/// # Errors
/// The store cannot be read or written.
#[doc(hidden)]
pub fn erase_acknowledged(store: &mut dyn QueueStore) -> Stored {
    let mut from = Table::Marks.number(0);
    while let Some((key, marks)) = store.first_shared(&from, &Table::Marks.number(u64::MAX))? {
        from = [&key[..], &[0]].concat();
        let last = key.last_chunk().map_or(0, |last| u64::from_be_bytes(*last));
        let page_key = Table::QueuePage.number(last);
        let page = read::<StoredPage>(store, &page_key)?;
        let Some((mut page, marks)) = page.zip(from_shared::<Vec<Run>>(&marks).ok()) else {
            continue;
        };
        let mut changes = Changes::new();
        let mut acked = from_runs(marks).map(|mark| mark.acked);
        match &mut page {
            StoredPage::Shared(members) => {
                for (member, _) in members.iter_mut().zip(acked).filter(|(_, acked)| *acked) {
                    member.iter_mut().for_each(|member| zero(&mut member.body));
                }
            }
            StoredPage::Own(row) => {
                for record in &mut row.records {
                    // One tombstone stands for a run of messages, each of which has a mark.
                    let skipped = if record.is_tombstone() {
                        record.part.saturating_sub(1)
                    } else {
                        0
                    };
                    if acked.nth(skipped as usize) != Some(true) {
                        continue;
                    }
                    zero(&mut record.body);
                    if !is_large(record) {
                        continue;
                    }
                    for offset in record.offset..record.end() {
                        let key = Table::Part.at(&row.conversation, offset);
                        if let Some(mut part) = read::<Bytes>(store, &key)? {
                            zero(&mut part);
                            changes.insert(key, Some(to_sized_vec(&part)));
                        }
                    }
                }
            }
        }
        changes.insert(page_key, Some(to_sized_vec(&page)));
        store.commit_owned(changes)?;
    }
    Ok(())
}

/// `None` also for a row that does not decode, as an encrypted one does not.
fn read<T: for<'a> Decode<'a>>(store: &mut dyn QueueStore, key: &[u8]) -> Stored<Option<T>> {
    let row = store.first_shared(key, key)?;
    Ok(row.and_then(|(_, value)| from_shared(&value).ok()))
}

fn zero(body: &mut Bytes) {
    *body = vec![0; body.len()].into();
}
