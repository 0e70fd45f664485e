//! Converts between TOML values and typed settings.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;

use crate::PEERS_MAX;
use crate::contacts::valid_name;
use crate::input::{
    parse_boolean, parse_duration_in, parse_listen_address, parse_local_address, parse_size,
};
use overlane_core::NetworkId;
use overlane_core::identity::KEY_TABLES_DEFAULT_BYTES;
use overlane_core::seal::SEALED_NAMESPACE;
use overlane_core::wire::bounds::NAMESPACE_MAX_BYTES;
use overlane_delivery::DeliveryError;
use overlane_link::ice::{ICE_SERVERS_MAX, IceServer, IceServerError};
use overlane_peer::driver::LinkBudget;
use overlane_storage_native::StoreKind;
use toml_edit::{Array, InlineTable, Value};

use super::http::{read_origins, read_proxies};
use super::keys::{BOOLEAN, Key, KeySpec, Kind, nearest_of};
use super::url::peer_url;
use super::{Config, quota};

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
    match spec.key {
        Key::PostgresUrl => config.postgres_url = optional(value)?,
        Key::PostgresNamespaces => config.postgres_namespaces = Some(namespaces(spec, value)?),
        Key::Name => {
            let name = optional::<String>(value)?.map(|it| valid_name(&it));
            config.name = name
                .transpose()
                .map_err(|it| wrong(value, it.to_string()))?;
        }
        Key::Profile => drop(parsed::<super::Profile>(value)?),
        Key::Network => {
            let number = number(spec, value)?;
            config.network = NetworkId(u32::try_from(number).unwrap_or(u32::MAX));
        }
        Key::Listen => {
            config.listen = parse_listen_address(text(value)?).map_err(|it| wrong(value, it))?
        }
        Key::PublicUrl => {
            config.public_urls =
                super::url::public_urls(text(value)?).map_err(|cause| wrong(value, cause))?
        }
        Key::Metrics => config.metrics = local_address(value)?,
        Key::MetricsPublic => config.metrics_public = boolean(value)?,
        Key::LogsFormat => config.logs.json = word(value, "text", "json")?,
        Key::LogsIdentities => config.logs.shows_all = word(value, "hidden", "shown")?,
        Key::PassphraseFile => config.key.passphrase_file = optional(value)?,
        Key::UnlockFile => config.key.file = optional(value)?,
        Key::ApiListen => config.api.listen = loopback(value)?,
        Key::ApiHosts => config.api.hosts = texts(spec, value)?,
        Key::ApiOrigins => config.api.origins = texts(spec, value)?,
        Key::ApiGroup => {
            config.api_group = match value.as_integer() {
                Some(id) => Some(id.to_string()),
                None => optional(value)?,
            };
        }
        Key::Store => config.store = store(value)?,
        Key::Peers => config.peers = peers(value)?,
        Key::Role => config.leaf = word(value, "ring", "leaf")?,
        Key::Routing => config.stays_in_ring = word(value, "auto", "ring")?,
        Key::Open => config.open = boolean(value)?,
        Key::Accept => config.accept = parsed(value)?,
        Key::Log => config.log = parsed(value)?,
        Key::LinksAdvertise => {
            texts(spec, value)?;
            config.advertised = items(value)?.iter().map(parsed).collect::<Result<_, _>>()?;
        }
        Key::LinksBind => config.links.bind = optional::<IpAddr>(value)?,
        Key::LinksRequire => config.links.require_direct = direct(value)?,
        Key::LinksMax => config.limits.links_max = size(number(spec, value)?),
        Key::LeavesMax => config.leaves_max = Some(size(number(spec, value)?)),
        Key::LinksPorts => {
            config.links.ports = match value.as_integer() {
                Some(port) => (port.to_string().parse::<overlane_link::ports::Ports>())
                    .map_err(|cause| wrong(value, cause))?,
                None => parsed(value)?,
            };
        }
        Key::LinksDiscover => config.links_discover = boolean(value)?,
        Key::LinksMetered => config.http.metered = boolean(value)?,
        Key::LinksWebSocket => config.http.websocket = parsed(value)?,
        Key::HttpCaFile => config.http.ca_file = optional(value)?,
        Key::HttpTrustedProxies => config.http.trusted_proxies = read_proxies(value)?,
        Key::HttpAllowedOrigins => config.http.allowed_origins = read_origins(value)?,
        Key::LimitsSends => config.limits.sends_max_bytes = number(spec, value)?,
        Key::LimitsDispatch => config.limits.dispatch_max_bytes = number(spec, value)?,
        Key::LimitsChunks => config.limits.chunks_max_bytes = number(spec, value)?,
        Key::LimitsQueued => config.limits.queued_max_bytes = size(number(spec, value)?),
        Key::LimitsKeyTables => config.key_tables_max_bytes = Some(number(spec, value)?),
        Key::OutboxMaxBytes => config.queues.outbox_bytes = number(spec, value)?,
        Key::OutboxTtl => config.queues.ttl_ms = number(spec, value)?,
        Key::OutboxResend => config.queues.resends_expired = boolean(value)?,
        Key::QueueMaxBytes => config.queues.queue_bytes = number(spec, value)?,
        Key::QueueMaxFailures => {
            config.queues.failures_max =
                Some(u32::try_from(number(spec, value)?).unwrap_or(u32::MAX))
        }
        Key::QueueRetry => config.queues.retry_ms = number(spec, value)?,
        Key::InboxMails => config.inbox_mails = number(spec, value)?,
        Key::InboxCopies => config.inbox_copies = number(spec, value)?,
        Key::InboxLifetime => config.inbox_lifetime_ms = number(spec, value)?,
        Key::QuotaDirectMessages => {
            config.quotas.direct.messages_per_s = quota::read_rate(value, spec.unit)?
        }
        Key::QuotaDirectBytes => {
            config.quotas.direct.bytes_per_s = quota::read_rate(value, spec.unit)?
        }
        Key::QuotaRelayedMessages => {
            config.quotas.relayed.messages_per_s = quota::read_rate(value, spec.unit)?
        }
        Key::QuotaRelayedBytes => {
            config.quotas.relayed.bytes_per_s = quota::read_rate(value, spec.unit)?
        }
        Key::InboxHold => config.holds_mail = switch(value)?,
        Key::RelayForward => config.relaying.enabled = switch(value)?,
        Key::RelayMessages => {
            config.relaying.quota.messages_per_s = quota::read_rate(value, spec.unit)?
        }
        Key::RelayBytes => config.relaying.quota.bytes_per_s = quota::read_rate(value, spec.unit)?,
        Key::OverlayOwner => config.overlay_owner = optional(value)?,
        Key::OverlayNames => config.publishes_names = boolean(value)?,
        Key::QuotaPeers => config.quotas.peers = quota::read_peers(value)?,
        Key::GroupsHostGone => config.groups.host_gone_ms = number(spec, value)?,
        Key::GroupsConfined => config.confines_posts = switch(value)?,
        Key::ObjectsAbsenceLimit => config.absence_limit_ms = number(spec, value)?,
        Key::GroupsKeep => config.groups.keep_ms = Some(number(spec, value)?),
        Key::GroupsKeepPosts => config.groups.keep_posts = Some(number(spec, value)?),
        Key::GroupsKeepBytes => config.groups.keep_max_bytes = Some(number(spec, value)?),
        Key::IceServers => config.ice_servers = ice_servers(spec, value)?,
    }
    Ok(())
}

/// The key's setting as a TOML value; `None` if it is unset.
pub(super) fn written(config: &Config, key: Key) -> Option<Value> {
    let Config {
        profile,
        network,
        listen,
        metrics,
        api,
        store,
        peers,
        log,
        logs,
        key: at_rest,
        links,
        limits,
        inbox_mails,
        groups,
        ice_servers,
        ..
    } = config;
    let number = |number: u64| Value::from(i64::try_from(number).unwrap_or(i64::MAX));
    Some(match key {
        Key::Name => config.name.as_deref()?.into(),
        Key::Profile => profile.name().into(),
        Key::Network => number(network.0.into()),
        Key::Listen => listen.to_string().into(),
        Key::PublicUrl if config.public_urls.is_empty() => return None,
        Key::PublicUrl => Vec::from_iter(config.public_urls.iter().map(ToString::to_string))
            .join(",")
            .into(),
        Key::MetricsPublic => config.metrics_public.into(),
        Key::Metrics => (*metrics)?.to_string().into(),
        Key::LogsFormat => if logs.json { "json" } else { "text" }.into(),
        Key::LogsIdentities => if logs.shows_all { "shown" } else { "hidden" }.into(),
        Key::PassphraseFile => at_rest
            .passphrase_file
            .as_ref()?
            .display()
            .to_string()
            .into(),
        Key::UnlockFile => at_rest.file.as_ref()?.display().to_string().into(),
        Key::ApiListen => api.listen?.to_string().into(),
        Key::ApiHosts => api.hosts.iter().collect::<Array>().into(),
        Key::ApiOrigins => api.origins.iter().collect::<Array>().into(),
        Key::ApiGroup => config.api_group.as_deref()?.into(),
        Key::Store => store.name().into(),
        Key::Peers => peers.iter().collect::<Array>().into(),
        Key::Log => log.text().into(),
        Key::LinksAdvertise => {
            Array::from_iter(config.advertised.iter().map(ToString::to_string)).into()
        }
        Key::LinksBind => links.bind?.to_string().into(),
        Key::LinksRequire => if links.require_direct {
            "direct"
        } else {
            "any"
        }
        .into(),
        Key::LinksMax => number(limits.links_max as u64),
        Key::LeavesMax => {
            number(LinkBudget::new(limits.links_max, config.leaves_max).leaves_max() as u64)
        }
        Key::LinksPorts => links.ports.to_string().into(),
        Key::Role => if config.leaf { "leaf" } else { "ring" }.into(),
        Key::Routing => if config.stays_in_ring { "ring" } else { "auto" }.into(),
        Key::Open => config.open.into(),
        Key::Accept => config.accept.name().into(),
        Key::LinksDiscover => config.links_discover.into(),
        Key::LinksMetered => config.http.metered.into(),
        Key::LinksWebSocket => config.http.websocket.name().into(),
        Key::HttpCaFile => config.http.ca_file.as_ref()?.display().to_string().into(),
        Key::HttpTrustedProxies => Array::from_iter(config.http.trusted_proxies.ranges()).into(),
        Key::HttpAllowedOrigins => Array::from_iter(config.http.allowed_origins.iter()).into(),
        Key::LimitsSends => number(limits.sends_max_bytes),
        Key::LimitsDispatch => number(limits.dispatch_max_bytes),
        Key::LimitsChunks => number(limits.chunks_max_bytes),
        Key::LimitsQueued => number(limits.queued_max_bytes as u64),
        Key::LimitsKeyTables => number(
            config
                .key_tables_max_bytes
                .unwrap_or(KEY_TABLES_DEFAULT_BYTES),
        ),
        Key::OutboxMaxBytes => number(config.queues.outbox_bytes),
        Key::OutboxTtl => number(config.queues.ttl_ms),
        Key::OutboxResend => config.queues.resends_expired.into(),
        Key::QueueMaxBytes => number(config.queues.queue_bytes),
        Key::QueueMaxFailures => number(config.queues.failures_max?.into()),
        Key::QueueRetry => number(config.queues.retry_ms),
        Key::InboxMails => number(*inbox_mails),
        Key::InboxCopies => number(config.inbox_copies),
        Key::InboxLifetime => number(config.inbox_lifetime_ms),
        Key::QuotaDirectMessages => quota::write_rate(config.quotas.direct.messages_per_s),
        Key::QuotaDirectBytes => quota::write_rate(config.quotas.direct.bytes_per_s),
        Key::QuotaRelayedMessages => quota::write_rate(config.quotas.relayed.messages_per_s),
        Key::QuotaRelayedBytes => quota::write_rate(config.quotas.relayed.bytes_per_s),
        Key::InboxHold => if config.holds_mail { "on" } else { "off" }.into(),
        Key::RelayForward => if config.relaying.enabled { "on" } else { "off" }.into(),
        Key::RelayMessages => quota::write_rate(config.relaying.quota.messages_per_s),
        Key::RelayBytes => quota::write_rate(config.relaying.quota.bytes_per_s),
        Key::OverlayOwner => config.overlay_owner?.to_string().into(),
        Key::OverlayNames => config.publishes_names.into(),
        Key::QuotaPeers => quota::write_peers(&config.quotas.peers),
        Key::GroupsHostGone => number(groups.host_gone_ms),
        Key::GroupsConfined => if config.confines_posts { "on" } else { "off" }.into(),
        Key::ObjectsAbsenceLimit => number(config.absence_limit_ms),
        Key::GroupsKeep => number(groups.keep_ms?),
        Key::GroupsKeepPosts => number(groups.keep_posts?),
        Key::GroupsKeepBytes => number(groups.keep_max_bytes?),
        Key::PostgresUrl => config.postgres_url.as_ref()?.to_string().into(),
        Key::PostgresNamespaces => Array::from_iter(config.postgres_namespaces.as_ref()?).into(),
        Key::IceServers => ice_servers.iter().map(server).collect::<Array>().into(),
    })
}

/// The key's setting for display, with credentials redacted.
pub(super) fn shown(config: &Config, key: Key) -> Option<Value> {
    let mut value = written(config, key)?;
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

fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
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

fn loopback(value: &Value) -> Result<Option<SocketAddr>, InvalidValue> {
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

/// A boolean that is shown as "on" or "off".
fn switch(value: &Value) -> Result<bool, InvalidValue> {
    boolean(value).or_else(|_| word(value, "off", "on"))
}

fn direct(value: &Value) -> Result<bool, InvalidValue> {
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
fn namespaces(spec: &KeySpec, value: &Value) -> Result<Vec<String>, InvalidValue> {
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
    Ok(names)
}

/// Parses peer URLs into canonical form. An invalid URL is an error and is never skipped.
fn peers(value: &Value) -> Result<Vec<String>, InvalidValue> {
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
