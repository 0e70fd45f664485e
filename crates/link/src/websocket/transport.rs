//! The [`Transport`] of a WebSocket link: a handle to the [`Pump`] that owns the socket.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use overlane_core::Class;
use overlane_core::lane::PerLane;
use overlane_core::lane::bounds::{LINK_WINDOW_DEFAULT_BYTES, WINDOW_SCALE_MAX};
use overlane_core::tunnel::Keys;
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_signal::transport::tunnel_key;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::activity::Activity;
use super::outgoing::Outgoing;
use super::pump::{Features, Liveness, Pump, State};
use crate::driver::lock;
use crate::links::Shared;
use crate::transport::{EVENTS_MAX, FAST_PATH, Opened, Transport, TransportError, unless_stalled};

/// In an offer it asks for a metered link, and in the answer it agrees.
const METERED: &str = "a=x-overlane-metered:1";

/// A transport with fresh keys, and the pump to run once the offer is answered.
pub(crate) fn open(shared: &Shared) -> Result<(Opened, Pump), TransportError> {
    let keys = Keys::new(secret()?, secret()?);
    let (queues, outgoing) = Outgoing::new();
    let liveness = Liveness::of(&shared.config.connection);
    let activity = Activity::new(liveness.ping_interval, Instant::now());
    let activity = Arc::new(Mutex::new(activity));
    let (events_tx, events) = mpsc::channel(EVENTS_MAX);
    let (state, state_rx) = watch::channel(State::Signalling);
    let transport = Arc::new(WebSocketTransport {
        description: format!("{}{FAST_PATH}\r\n", keys.description()),
        asks_metered: shared.web.metered,
        queues,
        activity: Arc::clone(&activity),
        state,
    });
    let pump = Pump {
        keys,
        outgoing,
        activity,
        events: events_tx,
        state: state_rx,
        stopping: shared.stopping.subscribe(),
        liveness,
        nat: Arc::clone(&shared.nat),
        _socket: shared.held.sockets.one(),
    };
    Ok((Opened { transport, events }, pump))
}

fn secret() -> Result<Zeroizing<[u8; 32]>, TransportError> {
    let mut secret = Zeroizing::new([0; 32]);
    getrandom::fill(secret.as_mut_slice())
        .map_err(|error| TransportError::Open(error.to_string()))?;
    Ok(secret)
}

#[derive(Debug)]
struct WebSocketTransport {
    description: String,
    asks_metered: bool,
    queues: PerLane<mpsc::Sender<Vec<u8>>>,
    activity: Arc<Mutex<Activity>>,
    state: watch::Sender<State>,
}

impl WebSocketTransport {
    fn describe(&self, is_metered: bool) -> String {
        match is_metered {
            true => format!("{}{METERED}\r\n", self.description),
            false => self.description.clone(),
        }
    }

    /// Takes the peer's verified description.
    fn accept(&self, description: &str, may_meter: bool) -> Result<(), TransportError> {
        let has = |attribute| description.lines().any(|line| line == attribute);
        let features = Features {
            has_fast_path: has(FAST_PATH),
            is_metered: may_meter && has(METERED),
        };
        self.state
            .send_replace(State::Verified(tunnel_key(description)?, features));
        Ok(())
    }

    fn features(&self) -> Features {
        match *self.state.borrow() {
            State::Verified(_, features) => features,
            _ => Features::default(),
        }
    }
}

#[async_trait]
impl Transport for WebSocketTransport {
    async fn offer(&self) -> Result<String, TransportError> {
        Ok(self.describe(self.asks_metered))
    }

    async fn answer(&self, offer: &str) -> Result<String, TransportError> {
        self.accept(offer, true)?;
        Ok(self.describe(self.is_metered()))
    }

    async fn conclude(&self, answer: &str) -> Result<(), TransportError> {
        self.accept(answer, self.asks_metered)
    }

    fn has_fast_path(&self) -> bool {
        self.features().has_fast_path
    }

    fn is_metered(&self) -> bool {
        self.features().is_metered
    }

    fn is_websocket(&self) -> bool {
        true
    }

    async fn send(
        &self,
        class: Class,
        message: Vec<u8>,
        deadline: Duration,
    ) -> Result<(), TransportError> {
        let bytes = message.len();
        if bytes > FRAME_MAX_BYTES {
            return Err(TransportError::MessageTooLong { bytes });
        }
        let send = async {
            let queued = self.queues.of(class).send(message).await;
            queued.map_err(|_| TransportError::Closed)
        };
        // A frame may wait for the other lanes' shares, which is no stall while their frames leave.
        let progress_at = || {
            let dequeued_at = lock(&self.activity).dequeued_at;
            self.progress_at().max(dequeued_at)
        };
        unless_stalled(progress_at, (class, deadline), send).await
    }

    fn progress_at(&self) -> Option<Instant> {
        lock(&self.activity).progress_at(Instant::now())
    }

    fn byte_window(&self) -> u32 {
        LINK_WINDOW_DEFAULT_BYTES
    }

    fn window_scale_max(&self) -> u8 {
        WINDOW_SCALE_MAX
    }

    async fn close(&self) {
        self.state.send_replace(State::Closed);
        // The link keeps its slot until the pump has released the socket.
        self.queues.of(Class::Control).closed().await;
    }
}
