//! Merges configuration sources. From highest precedence to lowest: flags, the environment, the
//! file, the profile and the defaults.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use toml_edit::{Document, Item, TableLike, TomlError, Value};

use super::keys::{KEYS, Key};
use super::sections::{in_place, sections};
use super::spec::{ENVIRONMENT_PREFIX, KeySpec, named, nearest, nearest_of};
use super::values::{self, InvalidValue, start};
use super::{Config, Profile};
use crate::HomeError;

/// Environment variables that have the prefix but are not configuration keys.
const NON_KEY_VARIABLES: &[&str] = &[
    "OVERLANE_HOME",
    "OVERLANE_ATTEMPT",
    "OVERLANE_FILE_NAME",
    "OVERLANE_FROM",
    "OVERLANE_FROM_NAME",
    "OVERLANE_FROM_PUBLISHED_NAME",
    "OVERLANE_IDENTITY_FILE",
    "OVERLANE_MESSAGE_ID",
    "OVERLANE_LEASE",
    "OVERLANE_NAMESPACE",
    "OVERLANE_PRIVATE",
    "OVERLANE_TICKET",
    "OVERLANE_TICKET_FILE",
];

/// The keys that stored files may still set, and that have no effect.
pub(super) const RETIRED_KEYS: [&str; 3] = [
    "compatibility",
    "limits.key_tables_max_bytes",
    "overlay.names",
];

/// The variables that decide whether an enrolling node is private.
const ENROLMENT_VARIABLES: [&str; 3] = [
    "OVERLANE_PRIVATE",
    "OVERLANE_TICKET_FILE",
    "OVERLANE_TICKET",
];

/// Whether Kubernetes has set this variable for a Service whose name begins with `overlane`.
fn is_service_variable(name: &str, value: &str) -> bool {
    let has_port_number = name
        .split("_PORT_")
        .skip(1)
        .any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()));
    has_port_number
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.ends_with("_PORT") && value.contains("://"))
}

/// Configuration overrides from the environment and from flags.
#[derive(Clone, Default)]
pub struct Sources {
    environment: Vec<(String, String)>,
    flags: Vec<(String, String, String)>,
}

/// Omits the values, which may be credentials.
impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let environment = self.environment.iter().map(|(name, _)| name);
        let flags = self.flags.iter().map(|(_, name, _)| name);
        f.debug_list().entries(environment.chain(flags)).finish()
    }
}

impl Sources {
    /// Reads this process's `OVERLANE_*` environment variables.
    pub fn of_process() -> Self {
        let all = std::env::vars_os().map(|(name, value)| {
            let text = |it: std::ffi::OsString| it.to_string_lossy().into_owned();
            (text(name), text(value))
        });
        Self::of_environment(all)
    }

    /// Reads overrides from these environment variables.
    pub fn of_environment(all: impl IntoIterator<Item = (String, String)>) -> Self {
        let ours = |(name, value): &(String, String)| {
            name.starts_with(ENVIRONMENT_PREFIX)
                && !NON_KEY_VARIABLES.contains(&name.as_str())
                && !name.starts_with("OVERLANE_HEADER")
                && !is_service_variable(name, value)
        };
        Self {
            environment: all.into_iter().filter(ours).collect(),
            flags: Vec::new(),
        }
    }

    /// The enrolment variable that the variable `name` looks like, but is not. Some supervisors leave a byte-order mark
    /// or `export` in a name.
    #[doc(hidden)]
    pub fn misspelt_enrolment(name: &str) -> Option<&'static str> {
        if ENROLMENT_VARIABLES.contains(&name) {
            return None;
        }
        let name = name.to_uppercase();
        let distance = |meant: &str| strsim::damerau_levenshtein(&name, meant);
        let near = ENROLMENT_VARIABLES
            .into_iter()
            .filter(|meant| distance(meant) <= 3 || name.contains(meant));
        near.min_by_key(|meant| distance(meant))
    }

    /// Records that `flag` sets the key `name`. The last value wins.
    pub fn flag(&mut self, flag: &str, name: &str, value: &str) {
        let flag = (flag.to_owned(), name.to_owned(), value.to_owned());
        self.flags.push(flag);
    }
}

/// The source of a configuration value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// The default.
    Default,
    /// The profile's default.
    Profile(Profile),
    /// The configuration file.
    File {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// An environment variable.
    Environment(String),
    /// A flag.
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::Profile(profile) => write!(f, "profile {}", profile.name()),
            Self::File { path, line } => write!(f, "{}:{line}", path.display()),
            Self::Environment(name) => f.write_str(name),
            Self::Flag(flag) => f.write_str(flag),
        }
    }
}

/// The effective configuration and the source of each value.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// The effective configuration.
    pub config: Config,
    /// `OVERLANE_*` variables that match no key, each with a suggested correction.
    pub strays: Vec<(String, Option<String>)>,
    origins: BTreeMap<Key, Origin>,
}

/// One key with its value and source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The key.
    pub name: &'static str,
    /// The value in TOML syntax, without credentials; `None` if it is unset.
    pub value: Option<String>,
    /// The source of the value.
    pub origin: Origin,
}

impl Settings {
    /// All keys, in file order.
    pub fn all(&self) -> impl Iterator<Item = Setting> {
        KEYS.iter().map(|spec| Setting {
            name: spec.name,
            value: values::shown(&self.config, spec)
                .map(|value| value.to_string().trim().to_owned()),
            origin: self.origin(spec.key),
        })
    }

    /// Attributes the `changed` keys to the file `changes`, and the file's other keys to their lines in `unchanged`.
    pub(super) fn correct_origins(
        &mut self,
        unchanged: Option<&Self>,
        changed: &[String],
        changes: &Path,
    ) {
        for spec in KEYS {
            let Some(origin @ Origin::File { .. }) = self.origins.get_mut(&spec.key) else {
                continue;
            };
            if changed.iter().any(|name| name == spec.name) {
                *origin = Origin::File {
                    path: changes.to_owned(),
                    line: 1,
                };
            } else if let Some(unchanged) = unchanged {
                *origin = unchanged.origin(spec.key);
            }
        }
    }

    /// Whether `file`, rather than the environment or a flag, supplies a credential.
    pub fn has_credential_in(&self, file: &Path) -> bool {
        let mut servers = self.config.ice_servers.iter();
        let is_in_file =
            |key| matches!(self.origin(key), Origin::File { path, .. } if path == file);
        let url = self.config.postgres_url.as_ref();
        (is_in_file(Key::IceServers) && servers.any(|server| server.credentials().is_some()))
            || (is_in_file(Key::PostgresUrl) && url.is_some_and(|url| url.has_password))
    }

    /// Whether a flag of this run makes the node open. Unlike the file and the environment, it never yields to an overlay.
    pub fn requires_open(&self) -> bool {
        self.config.open && matches!(self.origin(Key::Open), Origin::Flag(_))
    }

    /// Whether any source sets `open`.
    pub(crate) fn decides_open(&self) -> bool {
        self.origins.contains_key(&Key::Open)
    }

    pub(super) fn origin(&self, key: Key) -> Origin {
        let fallback = || match KEYS.iter().find(|spec| spec.key == key) {
            Some(spec) if spec.is_of_profile() => Origin::Profile(self.config.profile),
            _ => Origin::Default,
        };
        self.origins.get(&key).cloned().unwrap_or_else(fallback)
    }
}

/// An unvalidated value for a key, with its source.
struct Assignment {
    spec: &'static KeySpec,
    value: Value,
    origin: Origin,
}

/// Collects values and errors from all sources.
struct Reader<'a> {
    path: &'a Path,
    text: &'a str,
    assignments: Vec<Assignment>,
    errors: Vec<HomeError>,
}

/// Merges the file's `text` with `sources`. On failure, returns every error.
pub(super) fn resolve(
    text: &str,
    path: &Path,
    sources: &Sources,
) -> Result<Settings, Vec<HomeError>> {
    let mut reader = Reader {
        path,
        text,
        assignments: Vec::new(),
        errors: Vec::new(),
    };
    for section in sections(text) {
        match Document::parse(in_place(text, section)) {
            Ok(document) => reader.table(document.as_table(), ""),
            Err(error) => reader.record_syntax_error(&error),
        }
    }
    let strays = reader.environment(sources);
    for (flag, name, value) in &sources.flags {
        reader.flag(flag, name, value);
    }
    let profiles = reader.assignments.iter().rev();
    let profile = profiles
        .filter(|assignment| assignment.spec.key == Key::Profile)
        .find_map(|assignment| {
            values::listed_word(assignment.spec, &assignment.value)?
                .parse()
                .ok()
        });
    let mut config = Config::of(profile.unwrap_or_default());
    let mut origins = BTreeMap::new();
    for Assignment {
        spec,
        value,
        origin,
    } in std::mem::take(&mut reader.assignments)
    {
        match values::set(&mut config, spec, &value) {
            Ok(()) => drop(origins.insert(spec.key, origin)),
            Err(wrong) => reader.record_invalid(spec.name, &origin, wrong),
        }
    }
    let mut settings = Settings {
        config,
        strays,
        origins,
    };
    if settings.config.leaf && settings.config.http.is_contradictory() {
        let origin = settings.origin(Key::LinksMetered);
        let cause = "a metered link is a WebSocket; remove links.websocket = \"off\"".to_owned();
        reader.record_invalid("links.metered", &origin, InvalidValue { at: None, cause });
    }
    if let Some(address) = settings.config.metrics
        && !address.ip().is_loopback()
        && !settings.config.metrics_public
    {
        let cause = format!(
            "{address} is not a loopback address; use localhost:{}, or first set metrics_public to true",
            address.port()
        );
        reader.record_invalid(
            "metrics",
            &settings.origin(Key::Metrics),
            InvalidValue { at: None, cause },
        );
    }
    if let Err(cause) = settings.config.http.load_ca_file() {
        let origin = settings.origin(Key::HttpCaFile);
        reader.record_invalid("http.ca_file", &origin, InvalidValue { at: None, cause });
    }
    if reader.errors.is_empty() {
        return Ok(settings);
    }
    reader.errors.sort_by_key(|mistake| match mistake {
        HomeError::Config { line, .. } => *line,
        _ => usize::MAX,
    });
    Err(reader.errors)
}

impl Reader<'_> {
    fn line(&self, at: Option<usize>) -> usize {
        let before = self.text.bytes().take(at.unwrap_or(0));
        1 + before.filter(|&byte| byte == b'\n').count()
    }

    fn in_file(&mut self, at: Option<usize>, cause: String) {
        let mistake = HomeError::Config {
            path: self.path.to_owned(),
            line: self.line(at),
            cause,
        };
        self.errors.push(mistake);
    }

    fn record_syntax_error(&mut self, error: &TomlError) {
        let at = error.span().map(|span| span.start);
        self.in_file(at, syntax_cause(self.text, error));
    }

    /// Reads the keys of one table of the file.
    fn table(&mut self, table: &dyn TableLike, prefix: &str) {
        for (name, item) in table.iter() {
            let dotted = format!("{prefix}{name}");
            if RETIRED_KEYS.contains(&dotted.as_str()) {
                continue;
            }
            let at = table.key(name).and_then(toml_edit::Key::span);
            let at = at.map(|span| span.start);
            if let Some(spec) = named(&dotted) {
                self.item(spec, item, at);
                continue;
            }
            let inside = format!("{dotted}.");
            let is_table = KEYS.iter().any(|spec| spec.name.starts_with(&inside));
            match item.as_table_like() {
                Some(table) if is_table => self.table(table, &inside),
                _ if is_table => {
                    let cause =
                        format!("invalid type: \"{dotted}\" must be a table, as in [{dotted}]");
                    self.in_file(at, cause);
                }
                _ if !name.contains('.') && (named(name).is_some() || is_table_name(name)) => {
                    let cause = format!(
                        "unknown key \"{dotted}\"; \"{name}\" belongs to no table, so move it above the first table"
                    );
                    self.in_file(at, cause);
                }
                _ => {
                    let cause = unknown(&dotted);
                    self.in_file(at, cause);
                }
            }
        }
    }

    fn item(&mut self, spec: &'static KeySpec, item: &Item, at: Option<usize>) {
        let Ok(value) = item.clone().into_value() else {
            return self.in_file(at, format!("\"{}\" has no value", spec.name));
        };
        // A new file states some defaults, which yield to a line that is added at either end.
        let usual = values::written(&Config::default(), spec);
        let usual = usual.as_ref().and_then(Value::as_str);
        let is_usual = |value: &Value| usual.is_some() && value.as_str() == usual;
        self.assignments
            .retain(|it| it.spec.key != spec.key || !is_usual(&it.value));
        let mut earlier = self.assignments.iter_mut();
        if let Some(earlier) = earlier.find(|it| it.spec.key == spec.key) {
            // Each `[[table]]` is a section of its own.
            match (earlier.value.as_array_mut(), value) {
                (Some(all), Value::Array(more)) if item.is_array_of_tables() => all.extend(more),
                (_, value) if is_usual(&value) => {}
                _ => self.in_file(at, format!("duplicate key; {ALREADY_SET}")),
            }
            return;
        }
        let line = self.line(start(&value).or(at));
        let path = self.path.to_owned();
        let origin = Origin::File { path, line };
        self.assignments.push(Assignment {
            spec,
            value,
            origin,
        });
    }

    /// Records an invalid value. One written as TOML tables has no span, so its origin's line is
    /// used.
    fn record_invalid(
        &mut self,
        name: &str,
        origin: &Origin,
        InvalidValue { at, cause }: InvalidValue,
    ) {
        let cause = format!("{name}: {cause}");
        let mistake = match origin {
            Origin::File { path, line } => HomeError::Config {
                path: path.clone(),
                line: at.map_or(*line, |at| self.line(Some(at))),
                cause,
            },
            origin => HomeError::Setting {
                origin: origin.to_string(),
                cause,
            },
        };
        self.errors.push(mistake);
    }

    /// Reads the environment. Returns the variables that match no key, each with a suggestion.
    fn environment(&mut self, sources: &Sources) -> Vec<(String, Option<String>)> {
        let mut strays = Vec::new();
        for (name, text) in &sources.environment {
            let Some(spec) = KEYS.iter().find(|spec| spec.environment() == *name) else {
                let all: Vec<_> = KEYS.iter().map(KeySpec::environment).collect();
                let meant = Sources::misspelt_enrolment(name)
                    .or(nearest_of(name, all.iter().map(String::as_str)));
                strays.push((name.clone(), meant.map(str::to_owned)));
                continue;
            };
            // A service passes its host name, which may be twice as long as a node's.
            let short = (spec.key == Key::Name)
                .then(|| crate::input::shortened_name(text))
                .flatten();
            self.text(
                spec,
                short.as_ref().unwrap_or(text),
                Origin::Environment(name.clone()),
            );
        }
        strays.sort();
        strays
    }

    fn flag(&mut self, flag: &str, name: &str, text: &str) {
        let origin = Origin::Flag(flag.to_owned());
        match named(name) {
            Some(spec) => self.text(spec, text, origin),
            None => self.errors.push(HomeError::Setting {
                origin: origin.to_string(),
                cause: unknown(name),
            }),
        }
    }

    fn text(&mut self, spec: &'static KeySpec, text: &str, origin: Origin) {
        match values::from_text(spec, text) {
            Ok(value) => self.assignments.push(Assignment {
                spec,
                value,
                origin,
            }),
            Err(wrong) => self.record_invalid(spec.name, &origin, wrong),
        }
    }
}

const ALREADY_SET: &str =
    "the file already sets it; remove this line, and change the value with `config set`";

/// The parser's message, and the likely mistake of someone who pasted that line.
pub(super) fn syntax_cause(text: &str, error: &TomlError) -> String {
    let (message, at) = (error.message(), error.span().map_or(0, |span| span.start));
    let before = text.bytes().take(at).filter(|&byte| byte == b'\n').count();
    let line = text.lines().nth(before).unwrap_or_default();
    let hint = if message.contains("duplicate key") {
        ALREADY_SET
    } else if line.contains(|it: char| it.is_whitespace() && !it.is_ascii()) {
        "replace the no-break space in this line with a plain one"
    } else if line.contains(['“', '”', '‘', '’']) {
        "replace the curly quotes in this line with straight ones"
    } else if line.starts_with("```") {
        "remove the Markdown fences"
    } else {
        return message.to_owned();
    };
    format!("{message}; {hint}")
}

fn is_table_name(name: &str) -> bool {
    let mut tables = KEYS.iter().filter_map(|spec| spec.name.split_once('.'));
    tables.any(|(table, _)| table == name)
}

/// The error message for an unknown key.
pub(super) fn unknown(name: &str) -> String {
    let tables = KEYS
        .iter()
        .filter_map(|spec| Some(spec.name.split_once('.')?.0));
    let meant = nearest(name).or_else(|| nearest_of(name, tables));
    let meant = meant.map(|meant| format!("; did you mean \"{meant}\"?"));
    let meant = meant.unwrap_or_else(|| "; `overlane config explain` lists all keys".to_owned());
    format!("unknown key \"{name}\"{meant}")
}
