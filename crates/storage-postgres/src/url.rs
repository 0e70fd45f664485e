//! The URL of a database, and the order in which its hosts are tried.

mod parse;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use overlane_core::store::StoreError;
use tokio_postgres::config::ChannelBinding;

use crate::Cause;
use parse::{Binding, Parts};
pub(crate) use parse::{Host, SslMode, TlsSettings};

/// A `postgres://` URL with one or more hosts. `Display` and `Debug` omit the password.
#[derive(Clone)]
pub struct DatabaseUrl {
    parts: Arc<Parts>,
    /// The host to try first.
    preferred: Arc<AtomicUsize>,
}

impl DatabaseUrl {
    /// Whether it contains a password.
    pub fn has_password(&self) -> bool {
        self.parts.password.is_some()
    }

    /// The hosts in the order to try them, each with its position in the URL.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = (usize, &Host)> {
        let (hosts, first) = (&self.parts.hosts, self.preferred.load(Ordering::Relaxed));
        let all = hosts.iter().enumerate().cycle();
        all.skip(first % hosts.len().max(1)).take(hosts.len())
    }

    pub(crate) fn prefer(&self, position: usize) {
        self.preferred.store(position, Ordering::Relaxed);
    }

    pub(crate) fn prefer_next(&self) {
        self.preferred.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn config(&self, host: &Host) -> tokio_postgres::Config {
        let (parts, mut config) = (&self.parts, tokio_postgres::Config::new());
        config.host(&host.name).port(host.port);
        config.channel_binding(match parts.binding {
            Binding::Disable => ChannelBinding::Disable,
            Binding::Prefer => ChannelBinding::Prefer,
            Binding::Require => ChannelBinding::Require,
        });
        if let Some(user) = &parts.user {
            config.user(user);
        }
        if let Some(password) = &parts.password {
            config.password(password);
        }
        if let Some(database) = &parts.database {
            config.dbname(database);
        }
        if let Some(options) = &parts.options {
            config.options(options);
        }
        config
    }

    pub(crate) fn tls(&self) -> &TlsSettings {
        &self.parts.tls
    }

    pub(crate) fn connect_timeout(&self) -> Duration {
        self.parts.connect_timeout
    }
}

impl FromStr for DatabaseUrl {
    type Err = StoreError;

    fn from_str(text: &str) -> Result<Self, StoreError> {
        let invalid = |why| Cause::BadUrl.error(format_args!("invalid PostgreSQL URL: {why}"));
        Ok(Self {
            parts: Arc::new(parse::parse(text).map_err(invalid)?),
            preferred: Arc::default(),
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
        ] {
            let url: DatabaseUrl = text.parse().unwrap();
            assert_eq!(url.to_string(), shown);
            assert_eq!(url.parts.password.as_deref(), password.map(str::as_bytes));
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
