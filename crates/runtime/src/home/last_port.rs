//! The port of a node that may listen on any. Tickets and peers name it, so it should outlast a restart.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;

use overlane_home::internal::save_locally;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

use crate::runtime::listen;

/// The file is this version, a space and the port.
const VERSION: &str = "1";

/// These lie below the ephemeral ports, which the system may give to any other socket while the node is stopped.
const PORTS: Range<u16> = 20_000..30_000;

/// After this many ports in use, the system chooses one.
const ATTEMPTS_MAX: usize = 32;

/// Listens on the home's last port, or else on a free one, which it saves. `None` if `address` names a port or cannot
/// be bound. The file is only a hint, so no fault of it stops the node.
pub(crate) async fn bind_last_port(
    path: PathBuf,
    address: SocketAddr,
) -> Option<(TcpListener, SocketAddr)> {
    if address.port() != 0 {
        return None;
    }
    let saved = path.clone();
    let text = spawn_blocking(move || std::fs::read_to_string(saved)).await;
    if let Some(port) = text.ok().and_then(|text| parse(&text.ok()?)) {
        match listen(SocketAddr::new(address.ip(), port)).await {
            Ok(bound) => return Some(bound),
            Err(error) => {
                tracing::warn!(%error, "the node moves to another port, so its earlier tickets are outdated")
            }
        }
    }
    let (listener, bound) = bind_free_port(address).await?;
    let line = format!("{VERSION} {}\n", bound.port());
    if let Ok(Err(error)) = spawn_blocking(move || save_locally(&path, Some(line.as_bytes()))).await
    {
        tracing::warn!(%error, "cannot save the node's port, so its next start takes another");
    }
    Some((listener, bound))
}

async fn bind_free_port(address: SocketAddr) -> Option<(TcpListener, SocketAddr)> {
    let first = getrandom::u32().ok()? as usize % PORTS.len();
    for port in PORTS.cycle().skip(first).take(ATTEMPTS_MAX).chain([0]) {
        if let Ok(bound) = listen(SocketAddr::new(address.ip(), port)).await {
            return Some(bound);
        }
    }
    None
}

fn parse(text: &str) -> Option<u16> {
    let (version, port) = text.trim().split_once(' ')?;
    port.parse()
        .ok()
        .filter(|port| version == VERSION && *port != 0)
}
