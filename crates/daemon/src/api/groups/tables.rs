//! Tables on the local API.

use std::time::Duration;

use data_encoding::HEXLOWER;
use overlane_runtime::contacts::ContactList;
use overlane_runtime::deadline::Deadline;
use overlane_runtime::groups::{Table, TableCursor, TableEntry, TableWrite};
use serde::{Deserialize, Serialize};

use super::named;
use crate::api::extract::{Answer, Period, bad_request, bytes};
use crate::api::state::Shared;

/// A watch waits at most this long, so that it outlasts neither a shutdown nor its token by more.
const WATCH_WAIT_MAX: Duration = Duration::from_secs(1);

/// A key with its new value, in one of `text` and `hex`. Other fields are ignored, so a listed entry can be put again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TablePut {
    /// The key, of 1 to 512 bytes.
    pub key: String,
    /// The value, as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The value, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
}

/// A request to set keys of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutKeysRequest {
    /// The table's local name or network-wide id.
    pub table: String,
    /// Up to 1,024 keys, each with a value of at most 56 KiB.
    pub entries: Vec<TablePut>,
}

/// A request to delete keys of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DeleteKeysRequest {
    /// The table's local name or network-wide id.
    pub table: String,
    /// Up to 1,024 keys.
    pub keys: Vec<String>,
}

/// Writes that are on this node's disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct KeysWritten {
    /// Their number.
    pub written: usize,
}

/// A request to read one key of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct GetKeyRequest {
    /// The table's local name or network-wide id.
    pub table: String,
    /// The key.
    pub key: String,
}

/// A request to read a page of a table's keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ListKeysRequest {
    /// The table's local name or network-wide id.
    pub table: String,
    /// Only the keys that start with this.
    #[serde(default)]
    pub prefix: String,
    /// The `next` of the previous page.
    pub after: Option<String>,
    /// The most entries. A page has at most 1,024.
    pub most: Option<usize>,
}

/// A request to read a page of a table's changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct WatchKeysRequest {
    /// The table's local name or network-wide id.
    pub table: String,
    /// Only the keys that start with this.
    #[serde(default)]
    pub prefix: String,
    /// The `cursor` of the previous page. Without it, the watch begins with the present values.
    pub cursor: Option<String>,
}

/// The newest entry of a key. It has one of `text`, `hex` and `deleted`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TableEntryReport {
    /// The key.
    pub key: String,
    /// The value, if it is UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Any other value, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
    /// In a watch: whether the key was deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
    /// The author's DID.
    pub author: String,
    /// This node's name for the author, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author_name: Option<String>,
    /// When it was written, by the author's clock, in Unix milliseconds.
    pub written_ms: u64,
    /// Whether this node wrote it, and no host has confirmed it yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsent: bool,
}

/// The result of reading one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct KeyReport {
    /// The key's entry; null if it has no value.
    pub entry: Option<TableEntryReport>,
    /// Whether the node has synced with a host, and has not lost contact since. Otherwise a newer value may be missing.
    pub current: bool,
}

/// A page of a table's keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct KeysReport {
    /// In ascending order of the keys' bytes.
    pub entries: Vec<TableEntryReport>,
    /// The `after` of the next page, if there is one.
    pub next: Option<String>,
    /// The entries of the whole table that this node cannot read.
    pub unreadable: u64,
    /// Whether the node has synced with a host, has not lost contact since, and can read every entry.
    pub current: bool,
}

/// A page of a table's changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ChangesReport {
    /// The newest entry of each key that has changed.
    pub entries: Vec<TableEntryReport>,
    /// Set once the watcher has every value of this node, and again whenever it changes: whether those are current.
    pub marker: Option<bool>,
    /// The position after this page. After a restart of the node, it gets every value and deletion again.
    pub cursor: String,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(in crate::api) struct WatchParams {
    /// How long to wait for a change, up to a second. The default is not to wait.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
}

async fn table(daemon: &Shared, name: &str) -> Answer<Table> {
    Ok(named(&daemon.node, name).await?.table())
}

async fn write(daemon: &Shared, name: &str, writes: Vec<TableWrite>) -> Answer<KeysWritten> {
    let written = writes.len();
    table(daemon, name).await?.write(writes).await?;
    Ok(KeysWritten { written })
}

pub(in crate::api) async fn put_keys(daemon: Shared, asked: PutKeysRequest) -> Answer<KeysWritten> {
    let decode = |TablePut { key, text, hex }| match (text, hex) {
        (Some(text), None) => Ok((key, Some(text.into_bytes()))),
        (None, Some(hex)) => Ok((key, Some(bytes("hex", &hex)?))),
        _ => Err(bad_request(format!(
            "give the value of {key:?} in one of \"text\" and \"hex\""
        ))),
    };
    let writes = asked.entries.into_iter().map(decode);
    write(&daemon, &asked.table, writes.collect::<Answer<_>>()?).await
}

pub(in crate::api) async fn delete_keys(
    daemon: Shared,
    asked: DeleteKeysRequest,
) -> Answer<KeysWritten> {
    let writes = asked.keys.into_iter().map(|key| (key, None));
    write(&daemon, &asked.table, writes.collect()).await
}

pub(in crate::api) async fn get_key(daemon: Shared, asked: GetKeyRequest) -> Answer<KeyReport> {
    let lookup = table(&daemon, &asked.table).await?.get(&asked.key).await?;
    let contacts = daemon.node.contacts().list();
    Ok(KeyReport {
        entry: lookup.entry.map(|entry| report(entry, &contacts)),
        current: lookup.is_current,
    })
}

pub(in crate::api) async fn list_keys(
    daemon: Shared,
    asked: ListKeysRequest,
) -> Answer<KeysReport> {
    let table = table(&daemon, &asked.table).await?;
    let page = table
        .list_after(&asked.prefix, asked.after, asked.most.unwrap_or(usize::MAX))
        .await?;
    Ok(KeysReport {
        entries: reports(&daemon, page.entries),
        next: page.next,
        unreadable: page.unreadable,
        current: page.is_current,
    })
}

pub(in crate::api) async fn watch_keys(
    daemon: Shared,
    asked: WatchKeysRequest,
    params: WatchParams,
) -> Answer<ChangesReport> {
    let cursor = asked.cursor.map(|text| text.parse::<TableCursor>());
    let cursor = cursor.transpose().map_err(bad_request)?.unwrap_or_default();
    let wait = Deadline::cap(params.wait.unwrap_or_default().0.min(WATCH_WAIT_MAX));
    let changes = table(&daemon, &asked.table)
        .await?
        .changes(&asked.prefix, cursor, wait)
        .await?;
    Ok(ChangesReport {
        entries: reports(&daemon, changes.entries),
        marker: changes.marker,
        cursor: changes.cursor.to_string(),
    })
}

fn reports(daemon: &Shared, entries: Vec<TableEntry>) -> Vec<TableEntryReport> {
    let contacts = daemon.node.contacts().list();
    Vec::from_iter(entries.into_iter().map(|entry| report(entry, &contacts)))
}

fn report(entry: TableEntry, contacts: &ContactList) -> TableEntryReport {
    let mut report = TableEntryReport {
        key: entry.key,
        text: None,
        hex: None,
        deleted: false,
        author: entry.author.to_string(),
        author_name: contacts.display_name(entry.author),
        written_ms: entry.written_ms,
        unsent: entry.is_unsent,
    };
    match entry.value.map(String::from_utf8) {
        Some(Ok(text)) => report.text = Some(text),
        Some(Err(binary)) => report.hex = Some(HEXLOWER.encode(binary.as_bytes())),
        None => report.deleted = true,
    }
    report
}
