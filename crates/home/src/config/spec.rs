//! What the declaration of a setting says, and the macro that declares settings.

use toml_edit::Value;

use super::keys::{Config, KEYS, Key};
use super::values::InvalidValue;

/// The prefix of environment variables that set keys.
pub(super) const ENVIRONMENT_PREFIX: &str = "OVERLANE_";

/// Declares [`Config`], `Key` and [`KEYS`], with the keys in the order of the file.
///
/// ```text
/// /// The description that users read.
/// InboxMails = "inbox.mails", Number(1, INBOX_MAILS_MAX), unit = "mails"
///     => inbox_mails: u64 = INBOX_MAILS;
/// ```
///
/// The name and the [`Kind`] may be followed by other fields of [`KeySpec`]. After `=>` comes a new field of `Config`
/// with its default, or the path of a field in one of the `parts`, which have their own defaults. The field's type
/// converts it from and to TOML, unless `read by` names a function of `values`.
macro_rules! settings {
    (
        parts { $($(#[$part_meta:meta])* $part:ident: $part_type:ty,)* }
        $(
            $(#[doc = $what:literal])+
            $key:ident = $name:literal, $kind:expr $(, $option:ident = $value:expr)*
                => $field:ident $(.$inner:ident)* $(: $type:ty = $default:expr)? $(, read by $reader:ident)?;
        )*
    ) => {
        /// A node's configuration.
        #[derive(Debug, Clone, PartialEq)]
        pub struct Config {
            $($(#[$part_meta])* pub $part: $part_type,)*
            $($(#[doc = concat!("The setting `", $name, "`.")] pub $field: $type,)?)*
        }

        impl Config {
            /// The defaults that no profile changes.
            pub(super) fn declared() -> Self {
                Self { $($part: Default::default(),)* $($($field: $default,)?)* }
            }
        }

        /// A key of the configuration.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Key { $($key,)* }

        /// All keys in file order, top-level keys first.
        pub const KEYS: &[KeySpec] = &[$(KeySpec {
            $($option: $value,)*
            ..KeySpec {
                key: Key::$key,
                name: $name,
                kind: $kind,
                unit: "",
                what: concat!($($what),+).trim_ascii(),
                is_always_written: false,
                is_path: false,
                is_recordable: true,
                read: |config, spec, value| {
                    config.$field $(.$inner)* = settings!(@reader $($reader)?)(spec, value)?;
                    Ok(())
                },
                write: |config, spec| Field::write(&config.$field $(.$inner)*, spec),
            }
        },)*];
    };
    (@reader) => { Field::read };
    (@reader $reader:ident) => { values::$reader };
}

pub(super) use settings;

/// The specification of a configuration key.
#[derive(Debug, Clone, Copy)]
pub struct KeySpec {
    pub(super) key: Key,
    /// Its dotted name in the file.
    pub name: &'static str,
    /// The type and range of its value.
    pub kind: Kind,
    /// The unit of its value; empty if it has none.
    pub unit: &'static str,
    /// Its description.
    pub what: &'static str,
    /// Whether a new file states it even at its default.
    pub(super) is_always_written: bool,
    /// Whether it names a file, so that a relative value is made absolute before it is saved.
    pub(super) is_path: bool,
    /// Whether a service may record it in the home: not if it may hold a credential, or is saved with the membership.
    pub(super) is_recordable: bool,
    pub(super) read: fn(&mut Config, &KeySpec, &Value) -> Result<(), InvalidValue>,
    pub(super) write: fn(&Config, &KeySpec) -> Option<Value>,
}

/// The type and range of a configuration value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string, with a description of its form and an example.
    Text(&'static str, &'static str),
    /// One of these strings.
    Word(&'static [&'static str]),
    /// An integer in this inclusive range.
    Number(u64, u64),
    /// A list of strings, with their form and the maximum length.
    List(&'static str, usize),
    /// A list of tables, with their keys and the maximum length.
    Tables(&'static [&'static str], usize),
}

impl KeySpec {
    /// The environment variable that sets the key.
    pub fn environment(&self) -> String {
        format!(
            "{ENVIRONMENT_PREFIX}{}",
            self.name.replace('.', "_").to_uppercase()
        )
    }

    /// The name of the value's type.
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            kind if kind == BOOLEAN => "boolean",
            Kind::Text(..) | Kind::Word(_) => "text",
            Kind::Number(..) => "number",
            Kind::List(..) => "list of texts",
            Kind::Tables(..) => "list of tables",
        }
    }

    /// A description of the allowed values.
    pub fn bounds(&self) -> String {
        match self.kind {
            kind if kind == BOOLEAN => "true or false".to_owned(),
            Kind::Text(form, _) => form.to_owned(),
            Kind::Word(words) => {
                let words: Vec<_> = words.iter().map(|word| format!("\"{word}\"")).collect();
                words.join(" or ")
            }
            Kind::Number(least, most) => format!("{least} to {most}"),
            Kind::List(of, most) => format!("at most {most}, each {of}"),
            Kind::Tables(keys, most) => format!("at most {most}, each with {}", keys.join(", ")),
        }
    }
}

/// A TOML boolean, or its name as a string.
pub(super) const BOOLEAN: Kind = Kind::Word(&["false", "true"]);

/// A boolean that is shown as "on" or "off".
pub(super) const SWITCH: Kind = Kind::Word(&["on", "off"]);

pub(super) fn named(name: &str) -> Option<&'static KeySpec> {
    KEYS.iter().find(|spec| spec.name == name)
}

/// Suggests a key for `typed`, by edit distance or by matching the name without its table.
pub(super) fn nearest(typed: &str) -> Option<&'static str> {
    nearest_of(typed, KEYS.iter().map(|spec| spec.name))
}

/// The first entry of `names` with the smallest edit distance to `typed`, if it is close enough.
pub(super) fn nearest_of<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Allow edits to a third of the characters, and at least two.
    let near = (typed.chars().count() / 3).max(2);
    let distance = |name: &str| {
        let whole = strsim::damerau_levenshtein(typed, name);
        let last = |text: &str| text.rsplit('.').next().unwrap_or_default().to_owned();
        // A wrong or missing table costs one extra edit, because a misspelling is more likely.
        whole.min(1 + strsim::damerau_levenshtein(&last(typed), &last(name)))
    };
    names
        .map(|name| (distance(name), name))
        .filter(|(distance, _)| *distance <= near)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}
