//! The daemon's TCP listeners, and how a failure to bind one ends a command.

use std::net::{SocketAddr, TcpListener};

use overlane_core::{Coded, Fault};
use overlane_node::NodeError;

use super::explain::CliCode;
use super::output::Failure;

#[derive(Debug, Clone, Copy)]
pub(super) enum Listener {
    /// The `listen` address, which other nodes dial.
    Node,
    Api,
    Metrics,
}

impl Listener {
    /// The failure of a start that met `error`. `is_service` means that a supervisor acts on the exit code.
    pub(super) fn failure(self, error: NodeError, is_service: bool) -> Failure {
        let fault = match error {
            // During a boot, DHCP or a VPN may assign the address later, so the supervisor must try again.
            NodeError::Listen { .. } if is_service => Fault::Unreachable,
            NodeError::Listen { .. } | NodeError::ListenInUse { .. } => Fault::Usage,
            _ => return error.into(),
        };
        match self {
            Self::Node => Failure::new(error.code(), fault, error.to_string()),
            Self::Api => Failure::new(
                CliCode::ApiListen.code(),
                fault,
                format!("api.listen: {error}"),
            ),
            Self::Metrics => Failure::new(
                CliCode::MetricsListen.code(),
                fault,
                format!("metrics: {error}"),
            ),
        }
    }
}

/// A port that stays bound while the daemon's mode changes.
pub(super) struct Bound {
    listener: TcpListener,
    pub(super) address: SocketAddr,
}

pub(super) fn bind(address: SocketAddr) -> Result<Bound, NodeError> {
    let bound = TcpListener::bind(address).and_then(|listener| {
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        Ok(Bound { listener, address })
    });
    bound.map_err(|error| NodeError::of_listener(address, &error))
}

impl Bound {
    /// A handle for one mode's server.
    pub(super) fn share(&self) -> Result<tokio::net::TcpListener, NodeError> {
        let shared = self
            .listener
            .try_clone()
            .and_then(tokio::net::TcpListener::from_std);
        shared.map_err(|error| NodeError::of_listener(self.address, &error))
    }
}
