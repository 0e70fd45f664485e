//! Keeps concurrent dials to one node from replacing each other's handshakes.
//!
//! A node may be configured by name, saved by address and named in a ticket, and its URLs do not show that they belong
//! together. A dial that starts while others run therefore first asks which node it would reach.

use std::sync::Mutex;
use std::time::Duration;

use overlane_core::Did;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::driver::lock;
use crate::error::LinkError;
use crate::http::{HttpError, NodeUrl};
use crate::links::{LinkUp, Links};

/// The shortest wait for the answer to an earlier dial. An answer takes longer than a probe, even on a fast path.
const ANSWER_WAIT_MIN: Duration = Duration::from_millis(250);

/// The node that a dial has reached, once that is known. The channel closes when the dial ends.
type Reached = watch::Receiver<Option<Did>>;

/// The dials by URL that are running.
#[derive(Debug, Default)]
pub(crate) struct UrlDials(Mutex<Vec<Reached>>);

/// One dial's entry in [`UrlDials`], which lasts until it is dropped.
#[derive(Debug)]
pub(crate) struct UrlDial {
    pub(crate) url: NodeUrl,
    reached: watch::Sender<Option<Did>>,
    /// A dial waits only for earlier ones, so no two wait for each other.
    earlier: Vec<Reached>,
}

impl UrlDials {
    pub(super) fn begin(&self, url: NodeUrl) -> UrlDial {
        let mut running = lock(&self.0);
        running.retain(|dial| dial.has_changed().is_ok());
        let earlier = running.clone();
        let (reached, receiver) = watch::channel(None);
        running.push(receiver);
        UrlDial {
            url,
            reached,
            earlier,
        }
    }
}

impl UrlDial {
    pub(crate) fn note_reached(&self, peer: Did) {
        self.reached.send_replace(Some(peer));
    }
}

impl Links {
    /// Waits for the earlier dials that lead to the node at `url`, and returns their link if one has opened.
    pub(super) async fn link_of_earlier_dial(
        &self,
        dial: &UrlDial,
        url: &NodeUrl,
    ) -> Result<Option<LinkUp>, LinkError> {
        if dial.earlier.is_empty() {
            return Ok(None);
        }
        let started = Instant::now();
        let peer = match self.identify(url, self.config().signal_deadline()).await {
            Ok(peer) => peer,
            // An offer would wait for the same timeout again.
            Err(error @ HttpError::Unreachable { .. }) => return Err(error.into()),
            Err(_) => return Ok(None),
        };
        dial.note_reached(peer);
        // An earlier offer to this node needs the same round trips as the probe. One that takes much longer
        // leads elsewhere, probably to a dead server.
        let answers_due = Instant::now() + (started.elapsed() / 4).max(ANSWER_WAIT_MIN);
        // That leaves time for WebRTC and then for a WebSocket.
        let links_due = answers_due + 2 * self.config().handshake_deadline();
        for mut reached in dial.earlier.iter().cloned() {
            let _ = timeout_at(answers_due, reached.wait_for(Option::is_some)).await;
            if *reached.borrow() != Some(peer) {
                continue;
            }
            let ended = async { while reached.changed().await.is_ok() {} };
            let _ = timeout_at(links_due, ended).await;
            if let Some(link) = lock(&self.shared.registry).up_to(peer) {
                return Ok(Some(LinkUp { link, peer }));
            }
        }
        Ok(None)
    }
}
