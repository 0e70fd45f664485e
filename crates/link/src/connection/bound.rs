//! Binds a connection to a port in the configured range.

use super::*;
use crate::network::wildcard;
use crate::ports::bind_error;

/// The number of bind attempts, in case another process takes a port that was free.
pub(super) const BIND_TRIES_MAX: u16 = 4;

/// The library's connection, its state and its sockets.
type Bound = (
    Arc<dyn PeerConnection>,
    Arc<watch::Sender<State>>,
    Arc<LinkRuntime>,
);

impl WebRtc {
    /// Creates a connection on a free port, retrying if another process takes the port first.
    pub(super) async fn bound(
        &self,
        scope: &Scope,
        certificate: &RTCCertificate,
    ) -> Result<Bound, TransportError> {
        let (binds, ports) = (scope.binds(), self.config.ports);
        let drawn = getrandom::u32().unwrap_or_default() as u16;
        let mut tries = 0_u16;
        loop {
            let start = drawn.wrapping_add(tries);
            let free = |&ip: &IpAddr| {
                // The port may later be rebound on all addresses.
                let tested = if scope.pinned { ip } else { wildcard(ip) };
                let port = ports.try_free(tested, start);
                port.map(|port| SocketAddr::new(ip, port))
                    .map_err(|cause| bind_error(tested, ports, &cause))
            };
            // One usable address family is enough.
            let mut addresses: Vec<_> = binds.iter().map(free).collect();
            if addresses.iter().any(Result::is_ok) {
                addresses.retain(Result::is_ok);
            }
            let addresses = addresses.into_iter().collect::<Result<Vec<_>, _>>()?;
            let sockets = addresses.len();
            let runtime = Arc::new(LinkRuntime::new(
                self.held.clone(),
                self.config.receive_buffer_bytes,
                self.config.asks_relays(),
            ));
            let (state, _) = watch::channel(State::default());
            let state = Arc::new(state);
            let built = PeerConnectionBuilder::new()
                .with_configuration(
                    RTCConfigurationBuilder::new()
                        .with_certificates(vec![certificate.clone()])
                        .with_ice_servers(servers(&self.config))
                        .build(),
                )
                .with_setting_engine(settings(&self.config))
                .with_handler(Arc::new(Handler(
                    Arc::clone(&state),
                    runtime.gathering().clone(),
                    scope.clone(),
                )))
                .with_runtime(Arc::clone(&runtime) as _)
                .with_udp_addrs(addresses)
                // Our runtime has no pool; what counts is that the driver then stops when dropped.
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
