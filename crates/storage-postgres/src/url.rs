//! Connection URLs in libpq's syntax.
//!
//! Invariant: neither an error nor a displayed URL contains any part of the password. A URL in which
//! the end of the password is ambiguous is refused, because its tail would pass for a host name.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use overlane_core::store::StoreError;
use percent_encoding::percent_decode_str;
use tokio_postgres::config::ChannelBinding;

use crate::Cause;
use crate::tls::{SslMode, TlsSettings};

const DEFAULT_PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT_MAX_S: u64 = 3_600;

const PARAMETERS: &str = "host, port, dbname, user, password, options, connect_timeout, sslmode, \
    sslrootcert, sslcert, sslkey, channel_binding, target_session_attrs and application_name";

/// A `postgres://` URL with one or more hosts. `Display` and `Debug` omit the password.
#[derive(Clone)]
pub struct DatabaseUrl(Arc<Parts>);

struct Parts {
    hosts: Vec<Host>,
    /// Everything but the host and TLS.
    config: tokio_postgres::Config,
    tls: TlsSettings,
    connect_timeout: Duration,
    /// The host to try first.
    preferred: AtomicUsize,
}

/// A host name, an address, or the directory of a Unix socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) port: u16,
}

impl Host {
    pub(crate) fn is_socket(&self) -> bool {
        self.name.starts_with('/')
    }
}

impl DatabaseUrl {
    /// Whether it contains a password.
    pub fn has_password(&self) -> bool {
        self.0.config.get_password().is_some()
    }

    /// The hosts in the order to try them, each with its position in the URL.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = (usize, &Host)> {
        let (hosts, first) = (&self.0.hosts, self.0.preferred.load(Ordering::Relaxed));
        let all = hosts.iter().enumerate().cycle();
        all.skip(first % hosts.len().max(1)).take(hosts.len())
    }

    pub(crate) fn prefer(&self, position: usize) {
        self.0.preferred.store(position, Ordering::Relaxed);
    }

    pub(crate) fn prefer_next(&self) {
        self.0.preferred.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn config(&self, host: &Host) -> tokio_postgres::Config {
        let mut config = self.0.config.clone();
        config.host(&host.name).port(host.port);
        config
    }

    pub(crate) fn tls(&self) -> &TlsSettings {
        &self.0.tls
    }

    pub(crate) fn connect_timeout(&self) -> Duration {
        self.0.connect_timeout
    }
}

impl FromStr for DatabaseUrl {
    type Err = StoreError;

    fn from_str(text: &str) -> Result<Self, StoreError> {
        let invalid = |why| Cause::BadUrl.error(format_args!("invalid PostgreSQL URL: {why}"));
        parse(text).map(|it| Self(Arc::new(it))).map_err(invalid)
    }
}

fn parse(text: &str) -> Result<Parts, String> {
    let rest = text.strip_prefix("postgres://");
    let rest = rest.or_else(|| text.strip_prefix("postgresql://"));
    let rest = rest.ok_or("it must look like postgres://USER:PASSWORD@HOST:PORT/DATABASE")?;
    let (credentials, rest) = rest.split_once('@').unwrap_or(("", rest));
    if credentials.contains(['/', '?']) || rest.contains('@') {
        return Err("write @ as %40, / as %2F and ? as %3F inside a name or password".into());
    }
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
    let hosts = hosts.split(',').filter(|_| !hosts.is_empty());
    let mut parts = Parts {
        hosts: hosts.map(host).collect::<Result<_, _>>()?,
        config: tokio_postgres::Config::new(),
        tls: TlsSettings::default(),
        connect_timeout: CONNECT_TIMEOUT,
        preferred: AtomicUsize::new(0),
    };
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let mut pairs = vec![("user", user), ("password", password), ("dbname", database)];
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        pairs.push(pair.split_once('=').ok_or("a parameter has no value")?);
    }
    // A port applies to the hosts, wherever they are named.
    pairs.sort_by_key(|(name, _)| *name == "port");
    for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_empty()) {
        parts.set(name, value)?;
    }
    if parts.hosts.is_empty() {
        return Err("it names no host; for a Unix socket, add ?host=/var/run/postgresql".into());
    }
    parts.tls.validate()?;
    Ok(parts)
}

impl Parts {
    fn set(&mut self, name: &str, encoded: &str) -> Result<(), String> {
        if name == "password" {
            let password: Vec<u8> = percent_decode_str(encoded).collect();
            self.config.password(password);
            return Ok(());
        }
        let value = decoded(encoded)?;
        match name {
            "user" => _ = self.config.user(value),
            "dbname" => _ = self.config.dbname(value),
            "options" => _ = self.config.options(value),
            "host" => {
                let hosts = value.split(',').map(|name| named(name, DEFAULT_PORT));
                self.hosts = hosts.collect::<Result<_, _>>()?;
            }
            "port" => {
                let ports = value.split(',').map(port).collect::<Result<Vec<_>, _>>()?;
                if ports.len() > 1 && ports.len() != self.hosts.len() {
                    return Err("give one port, or one for each host".into());
                }
                let pairs = self.hosts.iter_mut().zip(ports.iter().cycle());
                pairs.for_each(|(host, port)| host.port = *port);
            }
            "connect_timeout" => {
                let seconds = value.parse().ok();
                let seconds = seconds.filter(|it| (1..=CONNECT_TIMEOUT_MAX_S).contains(it));
                let seconds = seconds.ok_or("connect_timeout must be 1 to 3600 seconds")?;
                self.connect_timeout = Duration::from_secs(seconds);
            }
            "sslmode" => self.tls.mode = Some(SslMode::named(&value)?),
            "sslrootcert" => self.tls.roots = Some(PathBuf::from(value)),
            "sslcert" => self.tls.certificate = Some(PathBuf::from(value)),
            "sslkey" => self.tls.key = Some(PathBuf::from(value)),
            "channel_binding" => {
                self.config.channel_binding(match value.as_str() {
                    "disable" => ChannelBinding::Disable,
                    "prefer" => ChannelBinding::Prefer,
                    "require" => ChannelBinding::Require,
                    _ => return Err("channel_binding must be disable, prefer or require".into()),
                });
            }
            "target_session_attrs" if ["any", "read-write", "primary"].contains(&&*value) => {}
            "target_session_attrs" => return Err("a node needs a writable server".into()),
            // Fencing needs its own names.
            "application_name" => {}
            _ => return Err(format!("the only known parameters are {PARAMETERS}")),
        }
        Ok(())
    }
}

fn decoded(text: &str) -> Result<String, &'static str> {
    let text = percent_decode_str(text).decode_utf8().ok();
    let text = text.filter(|it| !it.contains(char::is_control));
    text.map(String::from)
        .ok_or("a name contains a control character or invalid UTF-8")
}

fn host(text: &str) -> Result<Host, &'static str> {
    let (name, number) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']').ok_or("an IPv6 address lacks its ]")?,
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    let number = match number.strip_prefix(':') {
        Some(number) => port(number)?,
        None if number.is_empty() => DEFAULT_PORT,
        None => return Err("only a port may follow an IPv6 address"),
    };
    named(&decoded(name)?, number)
}

fn named(name: &str, port: u16) -> Result<Host, &'static str> {
    let name = name.to_owned();
    let host = (!name.is_empty()).then_some(Host { name, port });
    host.ok_or("a host name is empty")
}

fn port(text: &str) -> Result<u16, &'static str> {
    let port = text.parse().ok().filter(|port| *port > 0);
    port.ok_or("a port must be a number from 1 to 65535")
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.contains(':') {
            true => write!(f, "[{}]:{}", self.name, self.port),
            false => write!(f, "{}:{}", self.name.replace('/', "%2F"), self.port),
        }
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("postgres://")?;
        if let Some(user) = self.0.config.get_user() {
            write!(f, "{user}@")?;
        }
        let hosts: Vec<_> = self.0.hosts.iter().map(Host::to_string).collect();
        let database = self.0.config.get_dbname().unwrap_or_default();
        write!(f, "{}/{database}", hosts.join(","))
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DatabaseUrl({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_parse_as_in_libpq() {
        for (text, shown, password) in [
            ("postgres://h", "postgres://h:5432/", None),
            (
                "postgresql://u:p%40%2F:w@a:1,[::1],c/d?sslmode=require",
                "postgres://u@a:1,[::1]:5432,c:5432/d",
                Some("p@/:w"),
            ),
            (
                "postgres:///d?port=7&host=/run/pg&user=u&password=w",
                "postgres://u@%2Frun%2Fpg:7/d",
                Some("w"),
            ),
        ] {
            let url: DatabaseUrl = text.parse().unwrap();
            assert_eq!(url.to_string(), shown);
            assert_eq!(url.0.config.get_password(), password.map(str::as_bytes));
        }
    }

    #[test]
    fn invalid_urls_are_refused() {
        for text in [
            "host=h user=u",
            "postgres:///d",
            "postgres://h:0",
            "postgres://a,,b",
            "postgres://[::1",
            "postgres://h%0A",
            "postgres://a,b?port=1,2,3",
            "postgres://h?sslmode=yes",
            "postgres://h?sslmod=require",
            "postgres://h?sslcert=a",
            "postgres://h?sslrootcert=system&sslmode=require",
            "postgres://h?target_session_attrs=standby",
        ] {
            let error = text.parse::<DatabaseUrl>().unwrap_err();
            assert!(Cause::BadUrl.of(&error), "{text}");
        }
    }

    #[test]
    fn law_no_part_of_a_password_is_shown() {
        let marks = ["", "@", "/", "?", ":", "#", "&", "=", ",", "%", "[", " "];
        for (first, second) in marks.iter().flat_map(|a| marks.map(|b| (a, b))) {
            let password = format!("SECRET{first}SECRET{second}SECRET");
            for text in [
                format!("postgres://u:{password}@h/d"),
                format!("postgres://h/d?password={password}"),
                format!("mysql://u:{password}@h/d"),
            ] {
                let parsed = text.parse::<DatabaseUrl>();
                assert!(!format!("{parsed:?}").contains("SECRET"), "{text}");
            }
        }
    }
}
