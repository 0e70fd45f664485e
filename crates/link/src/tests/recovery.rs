//! A dial whose peer has no loss recovery, such as a tab.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;

use super::must;
use super::node::{Identity, Node, Pair};
use crate::LinkConfig;
use crate::connection::WebRtc;
use crate::count::Held;
use crate::sdp::SdpError;
use crate::transport::{Connector, Opened, Recovery, TransportError};

/// Makes a given guess, and records the recovery of each connection.
#[derive(Debug)]
struct Guessing {
    webrtc: WebRtc,
    guess: Recovery,
    opened: Mutex<Vec<Recovery>>,
}

#[async_trait]
impl Connector for Guessing {
    async fn open(&self) -> Result<Opened, TransportError> {
        self.webrtc.open().await
    }

    async fn open_with(&self, recovery: Option<Recovery>) -> Result<Opened, TransportError> {
        let recovery = recovery.unwrap_or(self.guess);
        self.opened.lock().unwrap().push(recovery);
        self.webrtc.open_with(Some(recovery)).await
    }

    fn check(&self, sdp: &str) -> Result<(), SdpError> {
        self.webrtc.check(sdp)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_a_link_without_loss_recovery_has_the_short_timeout() {
    for expected in [&[Recovery::Sctp][..], &[Recovery::Flow, Recovery::Sctp]] {
        let config = LinkConfig {
            dial_attempts: 1,
            ..LinkConfig::default()
        };
        let held = Held::default();
        let connector = Arc::new(Guessing {
            webrtc: WebRtc::new(config.connection.clone(), held.clone()),
            guess: expected[0],
            opened: Mutex::default(),
        });
        let a = Node::over(Identity::new(1), config, connector.clone(), held).await;
        // A node on loopback declines loss recovery.
        let Pair { a, b, at_a, .. } = Pair::of(a, Node::new(2).await).await;
        assert!(!a.links.is_websocket(at_a));
        assert_eq!(*connector.opened.lock().unwrap(), expected);
        for node in [a, b] {
            must("the end", node.links.shutdown()).await;
            must("the release", node.links.held().all_released()).await;
        }
    }
}
