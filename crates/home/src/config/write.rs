//! Generates a commented configuration file, and edits an existing one without changing its other
//! bytes.

use std::path::Path;

use toml_edit::{Array, DocumentMut, Item, Table, Value};

use super::keys::{KEYS, Key};
use super::sections::sections;
use super::spec::{KeySpec, Kind};
use super::{Config, RawFile, managed, values, written};
use crate::HomeError;

/// The line width of generated comments.
const WIDTH: usize = 98;

impl Config {
    /// Renders this configuration as TOML, with a comment on every key.
    pub fn to_toml(&self) -> String {
        let mut file = String::from(
            "# Overlane node configuration, read at startup. Every key is optional.\n# Flags and \
             environment variables override this file. `overlane config show --origin` prints\n# \
             the effective values, and `overlane config explain KEY` describes a key.\n\
             # `overlane config set KEY VALUE` edits this file.\n",
        );
        let default = Self::of(self.profile);
        let mut table = "";
        for spec in KEYS {
            let (of, name) = spec.name.rsplit_once('.').unwrap_or(("", spec.name));
            let tables = matches!(spec.kind, Kind::Tables(..));
            if of != table && !tables {
                table = of;
                file += &format!("\n[{of}]");
            }
            file += "\n";
            file += &key_comment(spec);
            if spec.key == Key::QuotaPeers {
                file += super::quota::PEER_EXAMPLE;
                continue;
            }
            if tables {
                file += &self.servers(spec);
                continue;
            }
            let value = values::written(self, spec);
            let usual = values::written(&default, spec);
            let same = value.as_ref().map(Value::to_string) == usual.map(|it| it.to_string());
            let is_written = spec.is_always_written || !same || spec.is_chosen(self);
            // Its default follows `links.max`, and must keep doing so.
            let is_written =
                is_written && (spec.key != Key::LeavesMax || self.leaves_max.is_some());
            let text = match (value, spec.kind) {
                (Some(value), _) => value.to_string(),
                (None, Kind::Text(_, example)) => Value::from(example).to_string(),
                (None, Kind::Number(_, most)) => most.to_string(),
                (None, _) => String::new(),
            };
            let text = text.trim();
            let mark = if is_written { "" } else { "# " };
            file += &format!("{mark}{name} = {text}\n");
        }
        file
    }

    /// Renders a commented example, followed by the servers' tables.
    fn servers(&self, spec: &KeySpec) -> String {
        let name = spec.name;
        let mut text = format!(
            "# [[{name}]]\n# url = \"stun:stun.example:3478\"\n\
             # [[{name}]]\n# url = \"turn:turn.example:3478\"\n\
             # username = \"NAME\"\n# credential = \"WORD\"\n"
        );
        let written = values::written(self, spec);
        let servers = written.as_ref().and_then(Value::as_array);
        for server in servers.into_iter().flatten() {
            text += &format!("\n[[{name}]]\n");
            for (key, value) in server.as_inline_table().into_iter().flatten() {
                text += &format!("{key} = {}\n", value.to_string().trim());
            }
        }
        text
    }
}

impl KeySpec {
    /// A profile other than the default counts as an explicit choice.
    fn is_chosen(&self, config: &Config) -> bool {
        self.key == Key::Profile && config.profile != super::Profile::default()
    }
}

/// The comment above a key.
fn key_comment(spec: &KeySpec) -> String {
    let default = spec.default_in_words();
    let words = format!("{} Default: {default}.", spec.what);
    let mut lines = String::new();
    let mut line = "#".to_owned();
    for word in words.split_whitespace() {
        if line.len() + 1 + word.len() > WIDTH {
            lines += &format!("{line}\n");
            line = "#".to_owned();
        }
        line += &format!(" {word}");
    }
    format!("{lines}{line}\n")
}

/// Replaces the file's `peers` list, and keeps everything else, including comments.
pub(crate) fn write_peers(path: &Path, peers: &[String]) -> Result<(), HomeError> {
    write_list(path, None, "peers", peers)
}

/// Replaces the list `key`, in `table` or at the top level, and keeps everything else.
pub(super) fn write_list(
    path: &Path,
    table: Option<&str>,
    key: &str,
    items: &[String],
) -> Result<(), HomeError> {
    write_value(path, table, key, Some(Array::from_iter(items).into()))
}

/// Replaces the value of `key`, or removes the key, and keeps everything else.
#[doc(hidden)]
pub fn write_value(
    path: &Path,
    table: Option<&str>,
    key: &str,
    value: Option<Value>,
) -> Result<(), HomeError> {
    let RawFile { text, mode } = written(path)?;
    let text = edited(&text, path, table, key, value)?;
    managed::save(path, &text, mode)
}

/// The text of the file at `path` after [`write_value`].
pub(super) fn edited(
    before: &str,
    path: &Path,
    table: Option<&str>,
    key: &str,
    mut value: Option<Value>,
) -> Result<String, HomeError> {
    let mut parts = Vec::new();
    for section in sections(before) {
        let (start, text) = (section.start, before.get(section).unwrap_or_default());
        let document = text.parse::<DocumentMut>();
        parts.push(document.map_err(|error| HomeError::Config {
            path: path.to_owned(),
            line: line(before, start + error.span().map_or(0, |span| span.start)),
            cause: super::layers::syntax_cause(text, &error),
        })?);
    }
    // 0 for a section that has the key, 1 for one that has its table.
    let distance = |part: &DocumentMut| {
        let parent = table.map_or(Some(part.as_item()), |name| part.get(name));
        parent.map_or(2, |it| u8::from(it.get(key).is_none()))
    };
    let nearest = parts.iter().map(distance).min();
    for part in &mut parts {
        // The first takes the value, and the others lose the key.
        if Some(distance(part)) == nearest {
            edit(part, path, table, key, value.take())?;
        }
    }
    Ok(parts.iter().map(DocumentMut::to_string).collect())
}

fn edit(
    document: &mut DocumentMut,
    path: &Path,
    table: Option<&str>,
    key: &str,
    value: Option<Value>,
) -> Result<(), HomeError> {
    // A header would capture the keys that a user adds below it.
    let mut dotted = Table::new();
    dotted.set_dotted(true);
    let parent = match table {
        Some(name) => document.entry(name).or_insert(Item::Table(dotted)),
        None => document.as_item_mut(),
    };
    let parent = parent
        .as_table_like_mut()
        .ok_or_else(|| HomeError::Config {
            path: path.to_owned(),
            line: 1,
            cause: format!("{key} is not in a table"),
        })?;
    let Some(mut value) = value else {
        parent.remove(key);
        return Ok(());
    };
    let decor = parent
        .get(key)
        .and_then(Item::as_value)
        .map(|value| value.decor().clone());
    if let Some(decor) = decor {
        *value.decor_mut() = decor;
    }
    let value = Item::Value(value);
    // Inserting would replace an existing key and lose the comments above it.
    match parent.get_mut(key) {
        Some(there) => *there = value,
        None => drop(parent.insert(key, value)),
    }
    Ok(())
}

fn line(text: &str, start: usize) -> usize {
    1 + text
        .bytes()
        .take(start)
        .filter(|&byte| byte == b'\n')
        .count()
}
