//! Connection URLs in libpq's syntax.
//!
//! Invariant: neither an error nor a displayed URL contains any part of the password. A URL in which
//! the end of the password is ambiguous is refused, because its tail would pass for a host name.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use percent_encoding::percent_decode_str;

const DEFAULT_PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT_MAX_S: u64 = 3_600;

const PARAMETERS: &str = "host, port, dbname, user, password, options, connect_timeout, sslmode, \
    sslrootcert, sslcert, sslkey, channel_binding, target_session_attrs and application_name";

/// The contents of a URL. `Display` omits the password and the parameters.
pub(super) struct Parts {
    pub(super) hosts: Vec<Host>,
    pub(super) user: Option<String>,
    pub(super) password: Option<Vec<u8>>,
    pub(super) database: Option<String>,
    pub(super) options: Option<String>,
    pub(super) binding: Binding,
    pub(super) tls: TlsSettings,
    pub(super) connect_timeout: Duration,
}

/// The value of `channel_binding`.
#[derive(Clone, Copy)]
pub(super) enum Binding {
    Disable,
    Prefer,
    Require,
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl SslMode {
    pub(crate) fn named(name: &str) -> Result<Self, &'static str> {
        Ok(match name {
            "disable" => Self::Disable,
            "allow" => Self::Allow,
            "prefer" => Self::Prefer,
            "require" => Self::Require,
            "verify-ca" => Self::VerifyCa,
            "verify-full" => Self::VerifyFull,
            _ => {
                return Err(
                    "sslmode must be disable, allow, prefer, require, verify-ca or verify-full",
                );
            }
        })
    }
}

/// The TLS parameters of a URL.
#[derive(Debug, Default)]
pub(crate) struct TlsSettings {
    pub(crate) mode: Option<SslMode>,
    pub(crate) roots: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
}

impl TlsSettings {
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        if self.certificate.is_some() != self.key.is_some() {
            return Err("sslcert and sslkey must be given together");
        }
        if self.uses_system_roots() && self.mode() != SslMode::VerifyFull {
            return Err("sslrootcert=system needs sslmode=verify-full");
        }
        Ok(())
    }

    pub(crate) fn uses_system_roots(&self) -> bool {
        self.roots.as_deref() == Some(Path::new("system"))
    }

    pub(crate) fn mode(&self) -> SslMode {
        self.mode.unwrap_or(match self.uses_system_roots() {
            true => SslMode::VerifyFull,
            false => SslMode::Prefer,
        })
    }
}

pub(super) fn parse(text: &str) -> Result<Parts, String> {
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
        user: None,
        password: None,
        database: None,
        options: None,
        binding: Binding::Prefer,
        tls: TlsSettings::default(),
        connect_timeout: CONNECT_TIMEOUT,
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
            self.password = Some(percent_decode_str(encoded).collect());
            return Ok(());
        }
        let value = decoded(encoded)?;
        match name {
            "user" => self.user = Some(value),
            "dbname" => self.database = Some(value),
            "options" => self.options = Some(value),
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
                self.binding = match value.as_str() {
                    "disable" => Binding::Disable,
                    "prefer" => Binding::Prefer,
                    "require" => Binding::Require,
                    _ => return Err("channel_binding must be disable, prefer or require".into()),
                };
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

impl fmt::Display for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("postgres://")?;
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        let hosts: Vec<_> = self.hosts.iter().map(Host::to_string).collect();
        let database = self.database.as_deref().unwrap_or_default();
        write!(f, "{}/{database}", hosts.join(","))
    }
}
