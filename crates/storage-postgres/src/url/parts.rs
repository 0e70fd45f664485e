//! The keywords of a connection string, with the meanings that libpq gives them.
//!
//! Invariant: no error repeats a value or an unknown keyword, either of which may be part of a password.

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const DEFAULT_PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);

/// Keywords without effect. Fencing needs its own application names, the node uses the one writable
/// host and UTF-8, and it has neither GSSAPI nor TLS compression.
const IGNORED: &[&str] = &[
    "application_name",
    "client_encoding",
    "fallback_application_name",
    "gssdelegation",
    "gsslib",
    "krbsrvname",
    "load_balance_hosts",
    "max_protocol_version",
    "sslcompression",
];

/// Keywords that the node cannot honour, and that it would be unsafe to ignore.
const UNSUPPORTED: &[&str] = &[
    "min_protocol_version",
    "oauth_client_id",
    "oauth_client_secret",
    "oauth_issuer",
    "oauth_scope",
    "replication",
    "requirepeer",
    "scram_client_key",
    "scram_server_key",
    "service",
    "sslkeylogfile",
];

/// The contents of a connection string. `Display` omits the password and the parameters.
#[derive(Default)]
pub(super) struct Parts {
    pub(super) hosts: Vec<Host>,
    pub(super) user: Option<String>,
    pub(super) password: Option<Vec<u8>>,
    pub(super) passfile: Option<PathBuf>,
    pub(super) database: Option<String>,
    pub(super) options: Option<String>,
    pub(super) binding: Binding,
    pub(super) tls: TlsSettings,
    pub(super) tcp: TcpSettings,
    requires_scram: bool,
}

/// The value of `channel_binding`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Binding {
    Disable,
    #[default]
    Prefer,
    Require,
}

/// A host name, an address, or the directory of a Unix socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) port: u16,
    /// The value of `hostaddr`, which replaces the lookup of the name.
    pub(crate) address: Option<IpAddr>,
}

impl Host {
    pub(super) fn new(name: &str, port: u16) -> Result<Self, &'static str> {
        let host = Self {
            name: name.to_owned(),
            port,
            address: None,
        };
        (!name.is_empty())
            .then_some(host)
            .ok_or("a host name is empty")
    }

    pub(crate) fn is_socket(&self) -> bool {
        self.address.is_none() && self.name.starts_with('/')
    }
}

/// The timeouts of a connection. `None` is the system's default.
#[derive(Debug)]
pub(crate) struct TcpSettings {
    pub(crate) connect_timeout: Duration,
    pub(crate) keepalives: bool,
    pub(crate) keepalive_idle: Option<Duration>,
    pub(crate) keepalive_interval: Option<Duration>,
    pub(crate) keepalive_count: Option<u32>,
    pub(crate) user_timeout: Option<Duration>,
}

impl Default for TcpSettings {
    fn default() -> Self {
        Self {
            connect_timeout: CONNECT_TIMEOUT,
            keepalives: true,
            keepalive_idle: Some(KEEPALIVE_IDLE),
            keepalive_interval: None,
            keepalive_count: None,
            user_timeout: None,
        }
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

/// The TLS parameters of a connection string.
#[derive(Debug, Default)]
pub(crate) struct TlsSettings {
    pub(crate) mode: Option<SslMode>,
    pub(crate) roots: Option<PathBuf>,
    pub(crate) revoked: Option<PathBuf>,
    pub(crate) revoked_dir: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    pub(crate) has_key_password: bool,
    pub(crate) omits_certificate: bool,
    pub(crate) omits_name: bool,
    pub(crate) omits_1_2: bool,
    pub(crate) omits_1_3: bool,
    /// Whether the handshake starts without asking the server first.
    pub(crate) is_direct: bool,
}

impl TlsSettings {
    fn validate(&self) -> Result<(), &'static str> {
        if self.certificate.is_some() != self.key.is_some() {
            return Err("sslcert and sslkey must be given together");
        }
        if self.uses_system_roots() && self.mode() != SslMode::VerifyFull {
            return Err("sslrootcert=system needs sslmode=verify-full");
        }
        if self.is_direct && self.mode() < SslMode::Require {
            return Err("sslnegotiation=direct needs sslmode=require or stricter");
        }
        if self.omits_1_2 && self.omits_1_3 {
            return Err("ssl_min_protocol_version exceeds ssl_max_protocol_version");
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

impl Parts {
    /// Applies one keyword other than `password`. `hostaddr` and `port` must follow `host`.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        // A position in `choices`.
        let one_of = |choices: &[&str]| {
            let found = choices.iter().position(|it| it.eq_ignore_ascii_case(value));
            found.ok_or_else(|| format!("{name} must be one of: {}", choices.join(", ")))
        };
        // `None` for zero or less.
        let positive = || match value.trim().parse::<i32>() {
            Ok(number) => Ok(u32::try_from(number).ok().filter(|it| *it > 0)),
            Err(_) => Err(format!("{name} must be a whole number")),
        };
        let seconds = || positive().map(|it| it.map(|it| Duration::from_secs(it.into())));
        let (tls, tcp) = (&mut self.tls, &mut self.tcp);
        match name {
            "user" => self.user = Some(value.into()),
            "dbname" => self.database = Some(value.into()),
            "options" => self.options = Some(value.into()),
            "passfile" => self.passfile = Some(value.into()),
            "host" => {
                let hosts = value.split(',').map(|name| Host::new(name, DEFAULT_PORT));
                self.hosts = hosts.collect::<Result<_, _>>()?;
            }
            "hostaddr" => self.set_addresses(value)?,
            "port" => self.set_ports(value)?,
            "connect_timeout" => {
                let limit = seconds()?.unwrap_or(CONNECT_TIMEOUT_MAX);
                tcp.connect_timeout = limit.min(CONNECT_TIMEOUT_MAX);
            }
            "keepalives" => tcp.keepalives = positive()?.is_some(),
            "keepalives_idle" => tcp.keepalive_idle = seconds()?,
            "keepalives_interval" => tcp.keepalive_interval = seconds()?,
            "keepalives_count" => tcp.keepalive_count = positive()?,
            "tcp_user_timeout" => {
                tcp.user_timeout = positive()?.map(|ms| Duration::from_millis(ms.into()));
            }
            "sslmode" => tls.mode = Some(SslMode::named(value)?),
            "ssl" => tls.mode = one_of(&["true"]).map(|_| Some(SslMode::Require))?,
            "requiressl" => {
                tls.mode = Some(positive()?.map_or(SslMode::Prefer, |_| SslMode::Require));
            }
            "sslrootcert" => tls.roots = Some(value.into()),
            "sslcrl" => tls.revoked = Some(value.into()),
            "sslcrldir" => tls.revoked_dir = Some(value.into()),
            "sslcert" => tls.certificate = Some(value.into()),
            "sslkey" => tls.key = Some(value.into()),
            "sslpassword" => tls.has_key_password = true,
            "sslcertmode" => tls.omits_certificate = one_of(&["disable", "allow"])? == 0,
            "sslsni" => tls.omits_name = positive()?.is_none(),
            "sslnegotiation" => tls.is_direct = one_of(&["direct", "postgres"])? == 0,
            "ssl_min_protocol_version" => {
                tls.omits_1_2 = one_of(&["TLSv1.3", "TLSv1.2", "TLSv1.1", "TLSv1"])? == 0;
            }
            "ssl_max_protocol_version" => tls.omits_1_3 = one_of(&["TLSv1.2", "TLSv1.3"])? == 0,
            "channel_binding" => {
                self.binding = match one_of(&["disable", "prefer", "require"])? {
                    0 => Binding::Disable,
                    1 => Binding::Prefer,
                    _ => Binding::Require,
                };
            }
            "require_auth" => self.requires_scram = one_of(&["scram-sha-256"]).map(|_| true)?,
            "gssencmode" => one_of(&["disable", "prefer"]).map(drop)?,
            "target_session_attrs" => one_of(&["any", "read-write", "primary"]).map(drop)?,
            _ if IGNORED.contains(&name) => {}
            _ if UNSUPPORTED.contains(&name) => return Err(format!("{name} is not supported")),
            _ => return Err("a parameter is not one of libpq's, such as sslmode or port".into()),
        }
        Ok(())
    }

    fn set_addresses(&mut self, list: &str) -> Result<(), &'static str> {
        if self.hosts.is_empty() {
            let hosts = list.split(',').map(|name| Host::new(name, DEFAULT_PORT));
            self.hosts = hosts.collect::<Result<_, _>>()?;
        }
        if list.split(',').count() != self.hosts.len() {
            return Err("give one hostaddr for each host");
        }
        let pairs = self.hosts.iter_mut().zip(list.split(','));
        for (host, address) in pairs.filter(|(_, it)| !it.is_empty()) {
            host.address = Some(
                address
                    .parse()
                    .map_err(|_| "hostaddr must be an IP address")?,
            );
        }
        Ok(())
    }

    fn set_ports(&mut self, list: &str) -> Result<(), &'static str> {
        let ports = list.split(',').map(port).collect::<Result<Vec<_>, _>>()?;
        if ports.len() > 1 && ports.len() != self.hosts.len() {
            return Err("give one port, or one for each host");
        }
        let pairs = self.hosts.iter_mut().zip(ports.iter().cycle());
        pairs.for_each(|(host, port)| host.port = *port);
        Ok(())
    }

    pub(super) fn validate(&self) -> Result<(), &'static str> {
        if self.hosts.is_empty() {
            return Err("it names no host; for a Unix socket, add ?host=/var/run/postgresql");
        }
        // The driver can refuse other methods only through channel binding.
        if self.requires_scram && self.binding != Binding::Require {
            return Err("require_auth needs channel_binding=require");
        }
        if self.passfile.is_some() && self.user.is_none() {
            return Err("passfile needs a user");
        }
        self.tls.validate()
    }
}

pub(super) fn port(text: &str) -> Result<u16, &'static str> {
    if text.is_empty() {
        return Ok(DEFAULT_PORT);
    }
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
