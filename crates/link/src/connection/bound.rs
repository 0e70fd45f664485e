//! Binds a connection to the shared port, or to a port of its own in the configured range.

use super::*;
use crate::ports::{Ports, bind_error};

/// The number of bind attempts, in case another process takes a port that was free.
const BIND_TRIES_MAX: u16 = 4;

/// The library's connection, its state and its sockets.
type Bound = (
    Arc<dyn PeerConnection>,
    Arc<watch::Sender<State>>,
    Arc<LinkRuntime>,
);

impl WebRtc {
    /// Creates a connection on a free port, retrying if another process takes the port first. The
    /// library always binds a socket, which is closed at once if `share` replaces it.
    pub(super) async fn bound(
        &self,
        scope: &Scope,
        certificate: &RTCCertificate,
        share: Option<Share>,
        recovery: Recovery,
    ) -> Result<Bound, TransportError> {
        let binds = (share.as_ref()).map_or_else(|| scope.binds(), Share::addresses);
        let relays = (share.as_ref()).map_or(self.config.asks_relays(), Share::relays);
        let ports = match share.is_none() || relays {
            true => self.config.ports.without_first(),
            false => Ports::default(),
        };
        let drawn = getrandom::u32().unwrap_or_default() as u16;
        let mut tries = 0_u16;
        loop {
            let start = drawn.wrapping_add(tries);
            let free = |&ip: &IpAddr| {
                // The port may later be rebound on all addresses.
                let tested = if scope.pinned { ip } else { wildcard(ip) };
                let port = match ports.try_free(tested, start) {
                    // Replies reach any port, so a full range need not prevent a link.
                    Err(cause) if cause.kind() == std::io::ErrorKind::AddrInUse => Ok(0),
                    port => port,
                };
                port.map(|port| SocketAddr::new(ip, port))
                    .map_err(|cause| bind_error(tested, self.config.ports, &cause))
            };
            // One usable address family is enough.
            let mut addresses: Vec<_> = binds.iter().map(free).collect();
            if addresses.iter().any(Result::is_ok) {
                addresses.retain(Result::is_ok);
            }
            let addresses = addresses.into_iter().collect::<Result<Vec<_>, _>>()?;
            let sockets = addresses.len();
            let mut runtime =
                LinkRuntime::new(self.held.clone(), self.config.receive_buffer_bytes, relays);
            let mut settings = settings(&self.config, recovery);
            if let Some(share) = &share {
                let (name, password) = (random_hex()?, [random_hex()?, random_hex()?].concat());
                let bytes = IceName::try_from(name.as_bytes());
                runtime.share(share.clone(), bytes.map_err(|error| open_error(&error))?);
                settings = settings.with_ice_credentials(name, password);
            }
            let runtime = Arc::new(runtime);
            let (state, _) = watch::channel(State::default());
            let state = Arc::new(state);
            let built = PeerConnectionBuilder::new()
                .with_configuration(
                    RTCConfigurationBuilder::new()
                        .with_certificates(vec![certificate.clone()])
                        .build(),
                )
                .with_setting_engine(settings.build())
                .with_handler(Arc::new(Handler {
                    state: Arc::clone(&state),
                    gathering: runtime.gathering().clone(),
                    scope: scope.clone(),
                    shared_ports: share.as_ref().map(Share::ports).unwrap_or_default(),
                }))
                .with_runtime(Arc::clone(&runtime) as _)
                .with_udp_addrs(addresses)
                // Our runtime has no pool; the driver then goes to `spawn_reactor`, and stops when dropped.
                .with_dedicated_reactor_pool_size(1)
                .build()
                .await;
            tries += 1;
            match built {
                // The library skips an address that it cannot bind.
                Ok(built) if runtime.endpoints().len() < sockets && tries < BIND_TRIES_MAX => {
                    let _ = built.close().await;
                }
                Ok(built) => return Ok((Arc::new(built), state, runtime)),
                Err(_) if tries < BIND_TRIES_MAX => {}
                Err(error) => return Err(open_error(&error)),
            }
        }
    }
}

/// Eight random bytes.
fn random_hex() -> Result<String, TransportError> {
    let random = getrandom::u64().map_err(|error| open_error(&error))?;
    Ok(format!("{random:016x}"))
}
