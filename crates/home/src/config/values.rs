//! Converts between TOML values and typed settings.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use crate::contacts::{Accept, valid_name};
use crate::input::{
    parse_boolean, parse_duration_in, parse_listen_address, parse_local_address, parse_size,
};
use crate::{PEERS_MAX, PostgresUrl, Profile};
use overlane_core::seal::SEALED_NAMESPACE;
use overlane_core::wire::bounds::NAMESPACE_MAX_BYTES;
use overlane_core::{Did, NetworkId};
use overlane_delivery::DeliveryError;
use overlane_link::http::NodeUrl;
use overlane_link::ice::{ICE_SERVERS_MAX, IceServer, IceServerError};
use overlane_link::network::Host;
use overlane_link::ports::Ports;
use overlane_link::{AllowedOrigins, TrustedProxies, WebSocketMode};
use overlane_peer::Quota;
use overlane_peer::driver::LinkBudget;
use overlane_storage_native::StoreKind;
use toml_edit::{Array, InlineTable, Value};

use super::http::{read_origins, read_proxies};
use super::keys::Key;
use super::spec::{BOOLEAN, KeySpec, Kind, SWITCH, nearest_of};
use super::url::{peer_url, public_urls};
use super::{Config, LogFilter, quota};

/// The placeholder for a credential.
pub(super) const HIDDEN: &str = "(hidden)";

/// Why a value is invalid, with its byte offset if it came from the file.
#[derive(Debug)]
pub(super) struct InvalidValue {
    pub(super) at: Option<usize>,
    pub(super) cause: String,
}

/// The value's byte offset in the file.
pub(super) fn start(value: &Value) -> Option<usize> {
    value.span().map(|span| span.start)
}

pub(super) fn wrong(value: &Value, cause: impl Into<String>) -> InvalidValue {
    let (at, cause) = (start(value), cause.into());
    InvalidValue { at, cause }
}

/// The word of an enumerated key that `value` spells, in any letter case.
pub(super) fn listed_word(spec: &KeySpec, value: &Value) -> Option<&'static str> {
    let Kind::Word(words) = spec.kind else {
        return None;
    };
    let typed = value.as_str()?.trim();
    words
        .iter()
        .copied()
        .find(|word| word.eq_ignore_ascii_case(typed))
}

/// Validates `value` and assigns it to the key's setting.
pub(super) fn set(config: &mut Config, spec: &KeySpec, value: &Value) -> Result<(), InvalidValue> {
    // The error of another key would repeat the password.
    let is_url = |text: &str| {
        ["postgres://", "postgresql://"]
            .iter()
            .any(|it| text.contains(it))
    };
    if spec.key != Key::PostgresUrl && is_url(&value.clone().decorated("", "").to_string()) {
        return Err(wrong(value, "a database URL belongs in postgres.url"));
    }
    let listed = listed_word(spec, value).map(Value::from);
    let value = listed.as_ref().unwrap_or(value);
    (spec.read)(config, spec, value)
}

/// The key's setting as a TOML value; `None` if it is unset.
pub(super) fn written(config: &Config, spec: &KeySpec) -> Option<Value> {
    (spec.write)(config, spec)
}

/// The type of a setting, which converts it from and to TOML.
pub(super) trait Field: Sized {
    fn read(spec: &KeySpec, value: &Value) -> Result<Self, InvalidValue>;

    /// `None` if it is unset.
    fn write(&self, spec: &KeySpec) -> Option<Value>;
}

/// Implements [`Field`] for each type, by an expression that reads it and one that writes it.
macro_rules! fields {
    ($($($type:ty),+: |$spec:pat_param, $value:ident| $read:expr, |$field:ident| $write:expr;)*) => {$($(
        impl Field for $type {
            fn read($spec: &KeySpec, $value: &Value) -> Result<Self, InvalidValue> {
                $read
            }

            fn write(&self, _: &KeySpec) -> Option<Value> {
                let $field = self;
                Some($write.into())
            }
        }
    )+)*};
}

fields! {
    u32, u64, usize:
        |spec, value| Ok(narrowed(number(spec, value)?, Self::MAX)),
        |number| narrowed(*number, i64::MAX);
    Option<u32>, Option<u64>, Option<usize>:
        |spec, value| Field::read(spec, value).map(Some),
        |number| narrowed((*number)?, i64::MAX);
    NetworkId:
        |spec, value| Field::read(spec, value).map(NetworkId),
        |network| i64::from(network.0);
    Option<NonZeroU32>:
        |spec, value| quota::read_rate(value, spec.unit),
        |rate| quota::write_rate(*rate);
    BTreeMap<Did, Quota>:
        |_, value| quota::read_peers(value),
        |peers| quota::write_peers(peers);
    Profile, Accept, WebSocketMode:
        |_, value| parsed(value),
        |word| word.name();
    StoreKind:
        |_, value| store(value),
        |store| store.name();
    LogFilter:
        |_, value| parsed(value),
        |filter| filter.text();
    Option<IpAddr>, Option<Did>, Option<PostgresUrl>:
        |_, value| optional(value),
        |field| field.as_ref()?.to_string();
    Option<PathBuf>:
        |_, value| optional(value),
        |path| path.as_ref()?.display().to_string();
    Option<String>:
        |_, value| optional(&number_as_text(value)).map_err(|error| wrong(value, error.cause)),
        |name| name.as_deref()?;
    Ports:
        |_, value| parsed(&number_as_text(value)).map_err(|error| wrong(value, error.cause)),
        |ports| ports.to_string();
    SocketAddr:
        |_, value| parse_listen_address(text(value)?).map_err(|cause| wrong(value, cause)),
        |address| address.to_string();
    Option<SocketAddr>:
        |_, value| local_address(value),
        |address| address.as_ref()?.to_string();
    Vec<NodeUrl>:
        |_, value| public_urls(text(value)?).map_err(|cause| wrong(value, cause)),
        |urls| urls.iter().map(ToString::to_string).reduce(|all, url| format!("{all},{url}"))?;
    Vec<String>:
        |spec, value| texts(spec, value),
        |texts| Array::from_iter(texts);
    Option<Vec<String>>:
        |spec, value| texts(spec, value).map(Some),
        |texts| Array::from_iter(texts.as_ref()?);
    Vec<Host>:
        |spec, value| texts(spec, value).and_then(|_| items(value)?.iter().map(parsed).collect()),
        |hosts| Array::from_iter(hosts.iter().map(ToString::to_string));
    TrustedProxies:
        |_, value| read_proxies(value),
        |proxies| Array::from_iter(proxies.ranges());
    AllowedOrigins:
        |_, value| read_origins(value),
        |origins| Array::from_iter(origins.iter());
    Vec<IceServer>:
        |spec, value| ice_servers(spec, value),
        |servers| Array::from_iter(servers.iter().map(server));
}

/// Besides a boolean and a switch, a choice of two words is `false` for the first and `true` for the second.
impl Field for bool {
    fn read(spec: &KeySpec, value: &Value) -> Result<Self, InvalidValue> {
        match spec.kind {
            kind if kind == SWITCH => boolean(value).or_else(|_| word(value, "off", "on")),
            Kind::Word([one, other]) if spec.kind != BOOLEAN => word(value, one, other),
            _ => boolean(value),
        }
    }

    fn write(&self, spec: &KeySpec) -> Option<Value> {
        Some(match spec.kind {
            kind if kind == SWITCH => if *self { "on" } else { "off" }.into(),
            Kind::Word([one, other]) if spec.kind != BOOLEAN => {
                if *self { *other } else { *one }.into()
            }
            _ => (*self).into(),
        })
    }
}

/// The most leaves, which follows `links.max` unless it is set.
pub(super) fn leaves_in_effect(config: &Config, spec: &KeySpec) -> Option<Value> {
    let budget = LinkBudget::new(config.limits.links_max, config.leaves_max);
    budget.leaves_max().write(spec)
}

fn narrowed<T>(number: impl TryInto<T>, most: T) -> T {
    number.try_into().unwrap_or(most)
}

/// A port or a Unix group may be written without quotes.
fn number_as_text(value: &Value) -> Value {
    value
        .as_integer()
        .map_or_else(|| value.clone(), |number| number.to_string().into())
}

pub(super) fn node_name(_: &KeySpec, value: &Value) -> Result<Option<String>, InvalidValue> {
    let name = optional::<String>(value)?.map(|name| valid_name(&name));
    name.transpose()
        .map_err(|cause| wrong(value, cause.to_string()))
}

/// The key's setting for display, with credentials redacted.
pub(super) fn shown(config: &Config, spec: &KeySpec) -> Option<Value> {
    let mut value = written(config, spec)?;
    for table in value.as_array_mut().into_iter().flat_map(Array::iter_mut) {
        let credential = table
            .as_inline_table_mut()
            .and_then(|it| it.get_mut("credential"));
        if let Some(credential) = credential {
            *credential = HIDDEN.into();
        }
    }
    Some(value)
}

/// Parses the text of an environment variable or a flag.
pub(super) fn from_text(spec: &KeySpec, text: &str) -> Result<Value, InvalidValue> {
    let none = |cause: String| InvalidValue { at: None, cause };
    match spec.kind {
        kind if kind == BOOLEAN => boolean(&text.trim().into()).map(Value::from),
        Kind::Text(..) | Kind::Word(_) | Kind::Number(..) => Ok(text.trim().into()),
        Kind::List(..) if !text.trim_start().starts_with('[') => {
            let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
            Ok(items.collect::<Array>().into())
        }
        Kind::List(..) | Kind::Tables(..) => {
            let value: Result<Value, toml_edit::TomlError> = text.parse();
            value.map_err(|error| none(error.message().to_owned()))
        }
    }
}

fn text(value: &Value) -> Result<&str, InvalidValue> {
    let found = || {
        wrong(
            value,
            format!("invalid type: expected text, found {}", kind_of(value)),
        )
    };
    value.as_str().map(str::trim).ok_or_else(found)
}

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::String(_) => "text",
        Value::Integer(_) => "a number",
        Value::Float(_) => "a number with a fraction",
        Value::Boolean(_) => "a boolean",
        Value::Datetime(_) => "a date",
        Value::Array(_) => "a list",
        Value::InlineTable(_) => "a table",
    }
}

pub(super) fn parsed<T: FromStr<Err: ToString>>(value: &Value) -> Result<T, InvalidValue> {
    let parsed = text(value)?.parse();
    parsed.map_err(|cause: T::Err| wrong(value, cause.to_string()))
}

/// Like [`parsed`], but empty text gives `None`.
fn optional<T: FromStr<Err: ToString>>(value: &Value) -> Result<Option<T>, InvalidValue> {
    match text(value)? {
        "" => Ok(None),
        _ => parsed(value).map(Some),
    }
}

/// Reads a whole number, which may be quoted. Sizes and durations may have a unit, as in "64MiB".
pub(super) fn quantity(value: &Value, unit: &str) -> Result<i64, InvalidValue> {
    let not_whole = |found: &str| format!("invalid type: expected a whole number, found {found}");
    let from_text = |text: &str| match (text.trim().parse(), unit) {
        (Ok(number), _) => Ok(number),
        (_, "bytes" | "bytes/s") => parse_size(text).map(|it| it.try_into().unwrap_or(i64::MAX)),
        (_, "milliseconds") => parse_duration_in(text, Duration::from_millis(1))
            .map(|it| it.as_millis().try_into().unwrap_or(i64::MAX)),
        _ => Err(not_whole(&format!("{text:?}"))),
    };
    let number = match value {
        Value::Integer(number) => Ok(*number.value()),
        Value::Float(number) if number.value().fract() == 0.0 => Ok(*number.value() as i64),
        Value::String(text) => from_text(text.value()),
        other => Err(not_whole(kind_of(other))),
    };
    number.map_err(|cause| wrong(value, cause))
}

fn number(spec: &KeySpec, value: &Value) -> Result<u64, InvalidValue> {
    let number = quantity(value, spec.unit)?;
    let Kind::Number(least, most) = spec.kind else {
        return Err(wrong(value, "this key does not take a number"));
    };
    let fits = u64::try_from(number).ok();
    fits.filter(|it| (least..=most).contains(it))
        .ok_or_else(|| {
            let cause = format!(
                "{number} is out of range; use {least} to {most} {}",
                spec.unit
            );
            wrong(value, cause.trim_end())
        })
}

/// An optional address that only this machine can reach.
fn local_address(value: &Value) -> Result<Option<SocketAddr>, InvalidValue> {
    match text(value)? {
        "" => Ok(None),
        text => parse_local_address(text)
            .map(Some)
            .map_err(|cause| wrong(value, cause)),
    }
}

pub(super) fn loopback(_: &KeySpec, value: &Value) -> Result<Option<SocketAddr>, InvalidValue> {
    let Some(address) = local_address(value)? else {
        return Ok(None);
    };
    if !address.ip().is_loopback() {
        let cause = format!(
            "{address} is not a loopback address; use localhost:{}",
            address.port()
        );
        return Err(wrong(value, cause));
    }
    Ok(Some(address))
}

fn store(value: &Value) -> Result<StoreKind, InvalidValue> {
    let name = text(value)?;
    StoreKind::from_name(name).ok_or_else(|| {
        let cause = format!("unknown store \"{name}\"; use \"journal\" or \"files\"");
        wrong(value, cause)
    })
}

/// Parses a choice of two strings: `false` for `one`, `true` for `other`.
fn word(value: &Value, one: &str, other: &str) -> Result<bool, InvalidValue> {
    match text(value)? {
        word if word == one => Ok(false),
        word if word == other => Ok(true),
        word => Err(wrong(
            value,
            format!("\"{word}\" is neither \"{one}\" nor \"{other}\""),
        )),
    }
}

fn boolean(value: &Value) -> Result<bool, InvalidValue> {
    let text = value.as_str().map_or_else(
        || value.clone().decorated("", "").to_string(),
        str::to_owned,
    );
    parse_boolean(&text).map_err(|cause| wrong(value, cause))
}

pub(super) fn direct(_: &KeySpec, value: &Value) -> Result<bool, InvalidValue> {
    match text(value)? {
        "any" => Ok(false),
        "direct" => Ok(true),
        word => Err(wrong(
            value,
            format!("unknown value \"{word}\"; use \"any\" or \"direct\""),
        )),
    }
}

pub(super) fn items(value: &Value) -> Result<&Array, InvalidValue> {
    let found = || {
        wrong(
            value,
            format!("invalid type: expected a list, found {}", kind_of(value)),
        )
    };
    value.as_array().ok_or_else(found)
}

/// Parses a list of non-empty strings.
fn texts(spec: &KeySpec, value: &Value) -> Result<Vec<String>, InvalidValue> {
    let list = items(value)?;
    if let Kind::List(_, most) = spec.kind
        && let Some(beyond) = list.get(most)
    {
        return Err(wrong(
            beyond,
            format!("too many entries: {} (limit {most})", list.len()),
        ));
    }
    let one = |it: &Value| match text(it)? {
        "" | "*" | "null" => Err(wrong(it, "expected a name; wildcards are not supported")),
        text => Ok(text.to_owned()),
    };
    list.iter().map(one).collect()
}

/// Namespaces that an application may use.
pub(super) fn namespaces(
    spec: &KeySpec,
    value: &Value,
) -> Result<Option<Vec<String>>, InvalidValue> {
    let names = texts(spec, value)?;
    for (name, item) in names.iter().zip(items(value)?) {
        if name.len() > NAMESPACE_MAX_BYTES {
            return Err(wrong(item, DeliveryError::BadNamespace.to_string()));
        } else if name == SEALED_NAMESPACE || name.starts_with("overlane/") {
            return Err(wrong(item, DeliveryError::ReservedNamespace.to_string()));
        } else if name.contains('\0') {
            return Err(wrong(item, "SQL cannot name a namespace that contains NUL"));
        }
    }
    Ok(Some(names))
}

/// Parses peer URLs into canonical form. An invalid URL is an error and is never skipped.
pub(super) fn peers(_: &KeySpec, value: &Value) -> Result<Vec<String>, InvalidValue> {
    let list = items(value)?;
    if let Some(beyond) = list.get(PEERS_MAX) {
        let count = list.len();
        let cause = format!("too many peers: {count} (at most {PEERS_MAX})");
        return Err(wrong(beyond, cause));
    }
    let form = |it: &Value| peer_url(text(it)?).map_err(|cause| wrong(it, cause));
    list.iter().map(form).collect()
}

fn ice_servers(spec: &KeySpec, value: &Value) -> Result<Vec<IceServer>, InvalidValue> {
    let list = items(value)?;
    if list.len() > ICE_SERVERS_MAX {
        let beyond = list.get(ICE_SERVERS_MAX).and_then(first_value);
        let cause = IceServerError::TooMany(list.len()).to_string();
        return Err(wrong(beyond.unwrap_or(value), cause));
    }
    list.iter().map(|it| ice_server(spec, it)).collect()
}

/// A table written with a `[header]` has no span, so its first value locates it in the file.
pub(super) fn first_value(table: &Value) -> Option<&Value> {
    let mut values = table.as_inline_table()?.iter();
    values.next().map(|(_, value)| value)
}

fn ice_server(spec: &KeySpec, value: &Value) -> Result<IceServer, InvalidValue> {
    let Some(table) = value.as_inline_table() else {
        let found = kind_of(value);
        return Err(wrong(
            value,
            format!("invalid type: expected a table, found {found}"),
        ));
    };
    let Kind::Tables(keys, _) = spec.kind else {
        return Err(wrong(value, "this key does not take tables"));
    };
    for (name, written) in table {
        if !keys.contains(&name) {
            let meant = nearest_of(name, keys.iter().copied());
            let meant = meant.map_or_else(String::new, |it| format!("; did you mean \"{it}\"?"));
            let at = table.key(name).and_then(toml_edit::Key::span);
            let at = at.map(|span| span.start).or_else(|| start(written));
            let expected = keys.join(", ");
            let cause = format!("unknown server key \"{name}\": expected {expected}{meant}");
            return Err(InvalidValue { at, cause });
        }
    }
    let named = |name: &str| table.get(name).map(text).transpose();
    let Some(url) = table.get("url") else {
        let near = first_value(value).unwrap_or(value);
        return Err(wrong(
            near,
            "a server needs its url, as in \"stun:HOST:PORT\"",
        ));
    };
    let (username, credential) = (named("username")?, named("credential")?);
    IceServer::new(text(url)?, username, credential).map_err(|cause| wrong(url, cause.to_string()))
}

fn server(server: &IceServer) -> Value {
    let mut table = InlineTable::new();
    table.insert("url", server.url().into());
    if let Some((username, credential)) = server.credentials() {
        table.insert("username", username.into());
        table.insert("credential", credential.into());
    }
    table.into()
}
