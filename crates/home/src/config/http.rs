//! The `[http]` table.

use std::path::PathBuf;

use overlane_link::http::{Client, Roots};
use overlane_link::{AllowedOrigins, TrustedProxies, WebConfig, WebSocketMode};
use toml_edit::Value;

use super::values::{InvalidValue, items, parsed, wrong};

/// The most entries of `http.trusted_proxies`.
pub(super) const TRUSTED_PROXIES_MAX: usize = 64;

/// The most entries of `http.allowed_origins`.
pub(super) const ALLOWED_ORIGINS_MAX: usize = 64;

/// Settings for signalling over HTTP.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HttpConfig {
    pub(super) ca_file: Option<PathBuf>,
    pub(super) trusted_proxies: TrustedProxies,
    pub(super) allowed_origins: AllowedOrigins,
    pub(super) websocket: WebSocketMode,
    pub(super) metered: bool,
    roots: Roots,
}

impl HttpConfig {
    /// These settings and the proxy variables of this process, as a node takes them.
    pub fn web(&self) -> WebConfig {
        let mut web = WebConfig::default();
        web.client = Client::new(self.roots.clone());
        web.trusted_proxies = self.trusted_proxies.clone();
        web.allowed_origins = self.allowed_origins.clone();
        web.websocket = self.websocket;
        web.metered = self.metered;
        web
    }

    /// Whether `links.metered` asks for the WebSocket that `links.websocket` forbids.
    pub(super) fn is_contradictory(&self) -> bool {
        self.metered && self.websocket == WebSocketMode::Off
    }

    /// Reads the CA file, after all layers of the configuration have been applied.
    pub(super) fn load_ca_file(&mut self) -> Result<(), String> {
        let Some(path) = &self.ca_file else {
            return Ok(());
        };
        if path.is_relative() {
            return Err(format!("expected an absolute path, found {path:?}"));
        }
        self.roots = Roots::with_ca_file(path)
            .map_err(|error| format!("cannot load CA certificates from {path:?}: {error}"))?;
        Ok(())
    }
}

pub(super) fn read_proxies(value: &Value) -> Result<TrustedProxies, InvalidValue> {
    let list = items(value)?;
    if let Some(excess) = list.get(TRUSTED_PROXIES_MAX) {
        return Err(wrong(
            excess,
            format!("at most {TRUSTED_PROXIES_MAX} entries are allowed; use ranges"),
        ));
    }
    let mut proxies = TrustedProxies::default();
    for item in list {
        proxies
            .add(&parsed::<String>(item)?)
            .map_err(|cause| wrong(item, cause))?;
    }
    Ok(proxies)
}

pub(super) fn read_origins(value: &Value) -> Result<AllowedOrigins, InvalidValue> {
    let list = items(value)?;
    if let Some(excess) = list.get(ALLOWED_ORIGINS_MAX) {
        let cause = format!("at most {ALLOWED_ORIGINS_MAX} entries are allowed");
        return Err(wrong(excess, cause));
    }
    let mut origins = AllowedOrigins::default();
    for item in list {
        origins
            .add(&parsed::<String>(item)?)
            .map_err(|cause| wrong(item, cause))?;
    }
    Ok(origins)
}
