//! The connection string of a database, and what this process has learnt about its hosts.

mod parse;
mod parts;
mod passfile;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use overlane_core::store::StoreError;
use tokio_postgres::config::{ChannelBinding, SslNegotiation};

use crate::Cause;
use crate::database::locked;
use parts::{Binding, Parts};
pub(crate) use parts::{Host, SslMode, TcpSettings, TlsSettings};

/// A connection string with one or more hosts, as a `postgres://` URL or as `keyword=value` pairs.
/// `Display` and `Debug` omit the password.
#[derive(Clone)]
pub struct DatabaseUrl {
    parts: Arc<Parts>,
    hints: Arc<HostHints>,
}

#[derive(Default)]
struct HostHints {
    /// The host to try first.
    preferred: AtomicUsize,
    /// The positions of the hosts that give each connection a session of its own.
    unpooled: Mutex<BTreeSet<usize>>,
    tls_failure: Mutex<Option<String>>,
}

impl DatabaseUrl {
    /// Whether it contains a password.
    pub fn has_password(&self) -> bool {
        self.parts.password.is_some() || self.parts.tls.has_key_password
    }

    /// The port of each host.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.parts.hosts.iter().map(|host| host.port)
    }

    /// Why the latest connection is in plaintext although the server offered TLS, if it is.
    pub fn tls_failure(&self) -> Option<String> {
        locked(&self.hints.tls_failure).clone()
    }

    pub(crate) fn set_tls_failure(&self, failure: Option<String>) {
        let mut latest = locked(&self.hints.tls_failure);
        if let Some(cause) = failure.as_deref().filter(|_| latest.is_none()) {
            tracing::warn!(
                cause,
                "TLS failed, so the database connections are not encrypted; set sslmode=require to forbid this"
            );
        }
        *latest = failure;
    }

    pub(crate) fn unpooled(&self) -> MutexGuard<'_, BTreeSet<usize>> {
        locked(&self.hints.unpooled)
    }

    /// The hosts in the order to try them, each with its position in the URL.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = (usize, &Host)> {
        let hosts = &self.parts.hosts;
        let first = self.hints.preferred.load(Ordering::Relaxed);
        let all = hosts.iter().enumerate().cycle();
        all.skip(first % hosts.len().max(1)).take(hosts.len())
    }

    pub(crate) fn prefer(&self, position: usize) {
        self.hints.preferred.store(position, Ordering::Relaxed);
    }

    pub(crate) fn prefer_next(&self) {
        self.hints.preferred.fetch_add(1, Ordering::Relaxed);
    }

    /// Reads the password file at each connection, so a rotated password needs no restart.
    pub(crate) fn config(&self, host: &Host) -> Result<tokio_postgres::Config, StoreError> {
        let (parts, mut config) = (&self.parts, tokio_postgres::Config::new());
        config.channel_binding(match parts.binding {
            Binding::Disable => ChannelBinding::Disable,
            Binding::Prefer => ChannelBinding::Prefer,
            Binding::Require => ChannelBinding::Require,
        });
        if parts.tls.is_direct {
            config.ssl_negotiation(SslNegotiation::Direct);
        }
        if let Some(user) = &parts.user {
            config.user(user);
        }
        if let Some(password) = &parts.password {
            config.password(password);
        } else if let Some(path) = &parts.passfile {
            let found = passfile::read(path, parts, host);
            if let Some(password) = found.map_err(|why| Cause::Authentication.at(self, why))? {
                config.password(password);
            }
        }
        if let Some(database) = &parts.database {
            config.dbname(database);
        }
        if let Some(options) = &parts.options {
            config.options(options);
        }
        Ok(config)
    }

    pub(crate) fn tls(&self) -> &TlsSettings {
        &self.parts.tls
    }

    pub(crate) fn tcp(&self) -> &TcpSettings {
        &self.parts.tcp
    }
}

impl FromStr for DatabaseUrl {
    type Err = StoreError;

    fn from_str(text: &str) -> Result<Self, StoreError> {
        let invalid = |why| Cause::BadUrl.error(format_args!("invalid PostgreSQL URL: {why}"));
        Ok(Self {
            parts: Arc::new(parse::parse(text).map_err(invalid)?),
            hints: Arc::default(),
        })
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.fmt(f)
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
            (
                r"host=a,b port = 7 user=u@server password='p \'w' dbname=d\ b options=''",
                "postgres://u@server@a:7,b:7/d b",
                Some("p 'w"),
            ),
            (
                "postgres://h:/d?hostaddr=::1&ssl=true&connect_timeout=0&keepalives=1&keepalives_idle=9\
                 &gssencmode=disable&sslsni=1&tcp_user_timeout=0&client_encoding=auto&pass%77ord=w",
                "postgres://h:5432/d",
                Some("w"),
            ),
            ("hostaddr=::1", "postgres://[::1]:5432/", None),
        ] {
            let url: DatabaseUrl = text.parse().unwrap();
            assert_eq!(url.to_string(), shown);
            assert_eq!(url.parts.password.as_deref(), password.map(str::as_bytes));
        }
    }

    #[test]
    fn invalid_urls_are_refused() {
        for text in [
            "user=u",
            "host=h password='open",
            "host=h user",
            "host=a,b hostaddr=127.0.0.1",
            "postgres://h?gssencmode=require",
            "postgres://h?require_auth=scram-sha-256",
            "postgres://h?sslnegotiation=direct",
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
                format!("host=h password={password}"),
                format!("host=h;password={password}"),
                format!("host=h user= password={password}"),
                format!("host=h dbname=postgres://u:{password}@h"),
                format!("postgres://h/d&password={password}"),
                format!("mysql://u:{password}@h/d"),
            ] {
                let parsed = text.parse::<DatabaseUrl>();
                assert!(!format!("{parsed:?}").contains("SECRET"), "{text}");
            }
        }
    }
}
