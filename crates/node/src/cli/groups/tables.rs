//! The `table` commands: the current value of each key.

use std::io::{Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use overlane_core::Fault;
use overlane_daemon::api::{
    Client, DeleteKeysRequest, GetKeyRequest, KeysWritten, ListKeysRequest, PutKeysRequest,
    TableEntryReport, TablePut, WatchKeysRequest, counted, operations as op,
};
use overlane_node::groups::{GroupKind, POSTS_PER_ASK, TABLE_KEY_MAX_BYTES, TABLE_VALUE_MAX_BYTES};
use overlane_node::home::Home;
use serde_json::json;

use crate::cli::args::Tables;
use crate::cli::delivery::InputLines;
use crate::cli::output::{Done, Failure, Output, notice};
use crate::cli::{ask, ask_unwatched, files, request};

/// The longest line of an import. JSON takes up to six bytes for one of a key or value.
const LINE_MAX_BYTES: usize = 6 * (TABLE_KEY_MAX_BYTES + TABLE_VALUE_MAX_BYTES) + 1_024;

/// An import sends a batch once its lines exceed this size.
const BATCH_BYTES: usize = 512 << 10;

const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// How long the node waits for a change before it answers a watch.
const WATCH_WAIT: Duration = Duration::from_secs(1);

/// Runs a `table` command.
pub(in crate::cli) fn tables(home: &Home, asked: Tables, output: &Output) -> Result<Done, Failure> {
    match asked {
        Tables::Create { group, writers } => {
            super::create(home, group, GroupKind::Table, writers, false, output)
        }
        Tables::Put {
            table,
            key,
            value,
            file,
        } => {
            let mut entry = TablePut {
                key,
                ..TablePut::default()
            };
            match value.filter(|value| value != files::STANDARD) {
                Some(text) => entry.text = Some(text),
                None => entry.hex = Some(hex::encode(read_value(input(file.as_deref()))?)),
            }
            let asked = PutKeysRequest {
                table,
                entries: vec![entry],
            };
            report(
                "set",
                &request::send(home, op::PUT_KEYS.with(&asked))?,
                output,
            )
        }
        Tables::Delete { table, keys } => {
            let asked = DeleteKeysRequest { table, keys };
            report(
                "deleted",
                &request::send(home, op::DELETE_KEYS.with(&asked))?,
                output,
            )
        }
        Tables::Get { table, key } => get(home, &GetKeyRequest { table, key }, output),
        Tables::List { table, prefix } => list(home, table, prefix.unwrap_or_default(), output),
        Tables::Watch { table, prefix } => watch(home, table, prefix.unwrap_or_default(), output),
        Tables::Import { table, file } => {
            let mut total = KeysWritten::default();
            let imported = import(home, table, input(file.as_deref()), &mut total, output);
            imported.map_err(|failure| {
                let done = counted(total.written, "key");
                failure
                    .and(format_args!("{done} had been set"))
                    .with("written", total.written)
            })?;
            report("set", &total, output)
        }
    }
}

fn input(file: Option<&Path>) -> &Path {
    file.unwrap_or(files::STANDARD.as_ref())
}

fn bad_input(message: String) -> Failure {
    Failure::new("cli/read", Fault::Usage, message)
}

/// Reads one byte more than a value may have, so that the node refuses a longer one.
fn read_value(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut value = Vec::new();
    let read = files::open(path)?
        .take(TABLE_VALUE_MAX_BYTES as u64 + 1)
        .read_to_end(&mut value);
    read.map_err(|cause| bad_input(format!("cannot read the value: {cause}")))?;
    Ok(value)
}

fn report(verb: &str, written: &KeysWritten, output: &Output) -> Result<Done, Failure> {
    output.answer(written, |written| {
        format!("{verb} {}", counted(written.written, "key"))
    })?;
    Ok(Done::Yes)
}

fn warn_of_stale_values(table: &str) {
    notice(format_args!(
        "warning: this node is not in sync with a host of {table}, so newer values may be missing"
    ));
}

fn get(home: &Home, asked: &GetKeyRequest, output: &Output) -> Result<Done, Failure> {
    let found = request::send(home, op::GET_KEY.with(asked))?;
    match &found.entry {
        _ if output.json => output.answer(&found, |_| String::new())?,
        Some(entry) if output.is_terminal() => output.line(&value_text(entry))?,
        // A program gets the value byte for byte.
        Some(entry) => {
            let binary = entry
                .hex
                .as_ref()
                .and_then(|digits| hex::decode(digits).ok());
            let value = binary.unwrap_or_else(|| value_text(entry).into_bytes());
            let mut stdout = std::io::stdout().lock();
            let written = stdout.write_all(&value).and_then(|()| stdout.flush());
            written.map_err(|cause| Failure::of_output(&cause))?;
        }
        None => notice(format_args!(
            "{} has no value for {:?}",
            asked.table, asked.key
        )),
    }
    if !found.current {
        warn_of_stale_values(&asked.table);
    }
    Ok(if found.entry.is_some() {
        Done::Yes
    } else {
        Done::No
    })
}

fn list(home: &Home, table: String, prefix: String, output: &Output) -> Result<Done, Failure> {
    let mut asked = ListKeysRequest {
        table,
        prefix,
        ..ListKeysRequest::default()
    };
    let mut is_current = true;
    loop {
        let page = request::send(home, op::LIST_KEYS.with(&asked))?;
        print_entries(&page.entries, output)?;
        is_current &= page.current;
        asked.after = page.next;
        if asked.after.is_some() {
            continue;
        }
        if page.unreadable > 0 {
            notice(format_args!(
                "warning: this leaves out {} that this node cannot read; see {} explain table/unreadable",
                counted(page.unreadable, "key"),
                output.overlane
            ));
        } else if !is_current {
            warn_of_stale_values(&asked.table);
        }
        return Ok(Done::Yes);
    }
}

fn watch(home: &Home, table: String, prefix: String, output: &Output) -> Result<Done, Failure> {
    let mut asked = WatchKeysRequest {
        table,
        prefix,
        cursor: None,
    };
    let mut connection = Client::of(home).connection();
    ask(async {
        loop {
            let call = op::WATCH_KEYS.with(&asked).duration("wait", WATCH_WAIT);
            let page = connection
                .send(call)
                .await
                .map_err(|error| Failure::of_daemon(&error))?;
            print_entries(&page.entries, output)?;
            if let Some(is_current) = page.marker {
                let words = if is_current {
                    "(current)"
                } else {
                    "(not current)"
                };
                output.answer(&json!({"current": is_current}), |_| words.to_owned())?;
            }
            asked.cursor = Some(page.cursor);
        }
    })
}

/// `total` counts the keys that were set, also after a failure.
fn import(
    home: &Home,
    table: String,
    path: &Path,
    total: &mut KeysWritten,
    output: &Output,
) -> Result<(), Failure> {
    let mut input = InputLines::of(files::open(path)?).cutting_at(LINE_MAX_BYTES);
    let mut batch = PutKeysRequest {
        table,
        entries: Vec::new(),
    };
    let mut batch_bytes = 0;
    let mut reported = Instant::now();
    let mut number = 0_u64;
    while let Some(chunk) = ask_unwatched(input.next())? {
        let mut lines = chunk.split_inclusive(|&byte| byte == b'\n').peekable();
        while let Some(line) = lines.next() {
            number += 1;
            if !line.trim_ascii().is_empty() {
                batch.entries.push(serde_json::from_slice(line).map_err(|_| {
                    bad_input(format!(
                        "line {number} is too long, or no JSON object such as {{\"key\": \"4711\", \"text\": \"4.50\"}}"
                    ))
                    .with_remedy("write one object on each line, and import the file again")
                })?);
                batch_bytes += line.len();
            }
            let is_full = batch.entries.len() == POSTS_PER_ASK || batch_bytes > BATCH_BYTES;
            if is_full || lines.peek().is_none() {
                total.written += request::send(home, op::PUT_KEYS.with(&batch))?.written;
                batch.entries.clear();
                batch_bytes = 0;
            }
        }
        if output.is_terminal() && reported.elapsed() >= PROGRESS_EVERY {
            notice(format_args!("set {} so far", counted(total.written, "key")));
            reported = Instant::now();
        }
    }
    // An empty input must still fail if the table does not exist.
    if number == 0 {
        request::send(home, op::PUT_KEYS.with(&batch))?;
    }
    Ok(())
}

fn print_entries(entries: &[TableEntryReport], output: &Output) -> Result<(), Failure> {
    output.named_answers(entries, serde_json::to_vec, |entry| {
        let unsent = if entry.unsent { "  (unsent)" } else { "" };
        // Each entry stays on one line.
        format!("{}  {}{unsent}", entry.key, value_text(entry)).replace('\n', "\\n")
    })
}

fn value_text(entry: &TableEntryReport) -> String {
    match (&entry.text, &entry.hex) {
        (Some(text), _) => text.clone(),
        (None, Some(hex)) => format!("0x{hex}"),
        (None, None) => "(deleted)".to_owned(),
    }
}
