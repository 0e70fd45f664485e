//! Text and JSON views of replay records, for `overlane replay` and for pages that inspect a
//! browser's store.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::record::Record;
use super::unrestorable::Bad;
use crate::identity::Verified as Checked;
use crate::store::RecordName;
use crate::transaction::ForkEvidence;
use crate::wire::cbor::from_slice;

/// A one-line summary of a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RecordLine {
    /// Its name.
    pub record: String,
    /// `restores`, or what is wrong: `torn`, `corrupt`, `unreadable`, `foreign`, `missing`.
    pub state: &'static str,
    /// Its table, if it is intact.
    pub table: Option<&'static str>,
    /// Its stream, if it is intact and has one.
    pub stream: Option<String>,
    /// How many batches have written it.
    pub version: Option<u64>,
    /// A human-readable description of the damage.
    pub cause: Option<String>,
}

impl RecordLine {
    /// Summarises the record found under `name`.
    pub fn of(name: RecordName, record: &Result<Record, Bad>) -> Self {
        let good = record.as_ref().ok();
        let bad = record.as_ref().err();
        Self {
            record: name.to_string(),
            state: bad.map_or("restores", Bad::name),
            table: good.map(|record| record.id().table().name()),
            stream: good.and_then(|record| record.id().stream().map(ToString::to_string)),
            version: good.map(Record::version),
            cause: bad.map(ToString::to_string),
        }
    }

    /// Formats the summary for humans.
    pub fn in_words(&self) -> String {
        let Self {
            record,
            table,
            stream,
            cause,
            ..
        } = self;
        let table = table.unwrap_or("?");
        let says = cause
            .as_ref()
            .or(stream.as_ref())
            .map_or("", String::as_str);
        let mark = if cause.is_some() { "BAD " } else { "" };
        format!("{record}  {table:<8}  {mark}{says}")
            .trim_end()
            .to_owned()
    }
}

/// All fields of a record, as JSON.
pub fn full(name: RecordName, record: &Result<Record, Bad>) -> Value {
    let mut full = match record {
        Err(_) => json!({}),
        Ok(Record::Receiver(record)) => {
            let window = &record.window;
            let admitted = window.admitted().map(
                |(sequence, digest)| json!({"sequence": sequence, "digest": digest.to_string()}),
            );
            let custody = record.custody.iter().map(|entry| {
                json!({
                    "sequence": entry.sequence,
                    "digest": entry.digest.to_string(),
                    "spent_ms": entry.spent_ms,
                })
            });
            let gaps = record.gaps.iter();
            let gaps = gaps.map(|gap| json!({"first": gap.start, "last": gap.end - 1}));
            json!({
                "high": window.high(),
                "lowest": window.lowest(),
                "admitted": admitted.collect::<Vec<_>>(),
                "custody": custody.collect::<Vec<_>>(),
                "gaps": gaps.collect::<Vec<_>>(),
                "gaps_known_from": record.gaps.known_from(),
                "introducer": record.introducer.to_string(),
                "spent_ms": record.spent_ms,
            })
        }
        Ok(Record::Sender(record)) => json!({"end": record.end, "spent_ms": record.spent_ms}),
        Ok(Record::Floor(record)) => {
            json!({"mail_ms": record.mail_ms, "sender_end": record.sender_end})
        }
        Ok(Record::Fork(record)) => {
            json!({"sequence": record.sequence, "evidence_bytes": record.evidence.len()})
        }
    };
    let line = serde_json::to_value(RecordLine::of(name, record));
    if let (Some(full), Ok(Value::Object(line))) = (full.as_object_mut(), line) {
        full.extend(line);
    }
    full
}

/// Formats the fields of a JSON object, one per line.
pub fn indented(full: &Value) -> String {
    let said = ["record", "state", "table", "stream", "cause"];
    let mut lines = Vec::new();
    for (field, value) in full.as_object().into_iter().flatten() {
        match value {
            Value::Null => {}
            _ if said.contains(&field.as_str()) => {}
            Value::Array(entries) => {
                lines.push(format!("  {field:<14} {}", entries.len()));
                lines.extend(entries.iter().map(|entry| format!("    {}", flat(entry))));
            }
            value => lines.push(format!("  {field:<14} {}", flat(value))),
        }
    }
    lines.join("\n")
}

fn flat(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, value)| format!("{name} {}", flat(value)));
            fields.collect::<Vec<_>>().join("  ")
        }
        value => value.to_string(),
    }
}

/// Statistics that a store reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Figures {
    /// The kind of store.
    pub kind: &'static str,
    /// Its location.
    pub path: String,
    /// The number of records that it holds or knows it should hold, including damaged ones.
    pub records: usize,
    /// Its usage and limit.
    #[serde(flatten)]
    pub bound: Bound,
    /// The number of unrecognised entries.
    pub foreign_entries: usize,
    /// The number of cleared records that are archived.
    pub cleared_kept: usize,
}

/// A store's usage and limit, in the unit that the store uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Bound {
    /// A directory store, limited in bytes.
    Bytes {
        /// The bytes that count against the budget.
        held_bytes: u64,
        /// The budget.
        budget_bytes: u64,
    },
    /// A browser object store, limited in records.
    Records {
        /// The maximum number of records.
        records_max: u64,
    },
}

impl Figures {
    fn in_words(&self) -> String {
        let Self {
            kind,
            path,
            records,
            bound,
            foreign_entries,
            cleared_kept,
        } = self;
        let (mut text, entries) = match bound {
            Bound::Bytes {
                held_bytes,
                budget_bytes,
            } => (
                format!(
                    "{kind} store in {path}: {records} records, {held_bytes} of {budget_bytes} bytes"
                ),
                "directory entries",
            ),
            Bound::Records { records_max } => (
                format!("{kind} store in {path}: {records} of {records_max} records"),
                "rows",
            ),
        };
        if *foreign_entries > 0 {
            text += &format!("\n  {foreign_entries:>6} unrecognised {entries} (ignored)");
        }
        if *cleared_kept > 0 {
            text += &format!("\n  {cleared_kept:>6} cleared records (archived)");
        }
        text
    }
}

/// The result of verifying a whole store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verified {
    #[serde(flatten)]
    figures: Figures,
    /// The number of intact records, by table.
    restores: BTreeMap<&'static str, usize>,
    /// The damaged records.
    pub bad: Vec<RecordLine>,
}

impl Verified {
    /// Creates an empty report.
    pub const fn new(figures: Figures) -> Self {
        Self {
            figures,
            restores: BTreeMap::new(),
            bad: Vec::new(),
        }
    }

    /// Adds the record found under `name` to the report.
    pub fn count(&mut self, name: RecordName, record: &Result<Record, Bad>) {
        match record {
            Ok(record) => match unverified(record) {
                None => {
                    let count = self.restores.entry(record.id().table().name()).or_default();
                    *count = count.saturating_add(1);
                }
                Some(cause) => self.bad.push(RecordLine {
                    state: "corrupt",
                    cause: Some(format!("corrupt: {cause}")),
                    ..RecordLine::of(name, &Ok(record.clone()))
                }),
            },
            Err(_) => self.bad.push(RecordLine::of(name, record)),
        }
    }

    /// Formats the report for humans. `clear` tells the reader how to clear a damaged record.
    pub fn in_words(&self, clear: &str) -> String {
        let Self {
            figures,
            restores,
            bad,
        } = self;
        let mut text = figures.in_words();
        for (table, count) in restores {
            text += &format!("\n  {count:>6} valid {table} records");
        }
        if bad.is_empty() {
            return text + "\nall records are valid";
        }
        for line in bad {
            text += &format!("\n{}", line.in_words());
        }
        let count = bad.len();
        text + &format!(
            "\n{count} damaged; each blocks only its own stream until it is cleared: {clear}"
        )
    }
}

/// Describes the risk of clearing this record.
pub fn cost(record: &Result<Record, Bad>) -> String {
    match record {
        Ok(Record::Receiver(record)) => format!(
            "The stream's replay window is reset. Messages that it has admitted can be admitted \
             again until their signatures expire, and as mail for 7 more days. The risk ends at \
             Unix time {} ms.",
            record.spent_ms
        ),
        Ok(Record::Sender(_)) => SENDER.to_owned(),
        Ok(Record::Floor(_)) => String::from(
            "If this machine's clock was ever far off, mail on retired streams can be admitted \
             again, and retired sending streams can reuse sequence numbers.",
        ),
        Ok(Record::Fork(_)) => String::from(
            "The evidence of this fork is removed from the store. Export it first with: overlane \
             replay forks --export DIR. A later fork of the stream is recorded again.",
        ),
        Err(_) => format!(
            "The record is unreadable, so its stream is unknown. For a receiving stream, the \
             replay window is reset: messages that it has admitted can be admitted again until \
             their signatures expire, and as mail for 7 more days. For a sending stream: {SENDER}"
        ),
    }
}

const SENDER: &str = "The stream continues above its old sequence numbers, which are derived from the clock. If \
     the clock has been set back, the destination refuses new messages as stale or as forks, and \
     they are lost.";

/// The reason why an intact fork record's evidence fails verification, if it does.
fn unverified(record: &Record) -> Option<String> {
    let Record::Fork(record) = record else {
        return None;
    };
    let evidence: Result<ForkEvidence, _> = from_slice(&record.evidence);
    let checked: Result<Checked<ForkEvidence>, String> = evidence
        .map_err(|error| error.to_string())
        .and_then(|evidence| evidence.verify().map_err(|error| error.to_string()));
    checked.err()
}
