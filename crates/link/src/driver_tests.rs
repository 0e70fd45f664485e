//! Tests the driver with a scripted transport.

use async_trait::async_trait;
use overlane_core::NetworkId;
use overlane_core::lane::{Phase, SessionConfig};
use overlane_core::signal::Source;
use overlane_core::wire::frame::PAYLOAD_MARKER;
use overlane_signal::registry::Direction;
use overlane_signal::rule::Mark;

use super::*;
use crate::config::LinkConfig;
use crate::count::Held;

use crate::links::Links;
use crate::sdp::SdpError;
use crate::tests::node::Identity;
use crate::transport::{Connector, Opened};

/// A transport that accepts every message and delivers none.
#[derive(Debug)]
struct NullTransport;

#[async_trait]
impl Transport for NullTransport {
    async fn offer(&self) -> Result<String, TransportError> {
        Err(TransportError::Closed)
    }

    async fn answer(&self, _offer: &str) -> Result<String, TransportError> {
        Err(TransportError::Closed)
    }

    async fn conclude(&self, _answer: &str) -> Result<(), TransportError> {
        Err(TransportError::Closed)
    }

    async fn send(&self, _: Class, _: Vec<u8>, _: Duration) -> Result<(), TransportError> {
        Ok(())
    }

    fn byte_window(&self) -> u32 {
        1 << 19
    }

    fn window_scale_max(&self) -> u8 {
        1
    }

    async fn close(&self) {}
}

#[async_trait]
impl Connector for NullTransport {
    async fn open(&self) -> Result<Opened, TransportError> {
        Err(TransportError::Closed)
    }

    fn check(&self, _sdp: &str) -> Result<(), SdpError> {
        Ok(())
    }
}

/// Exchanges messages between two sessions until both are idle.
fn exchange(here: &mut Session, far: &mut Session) {
    let mut moved = true;
    while moved {
        moved = false;
        let (mut from, mut to) = (&mut *here, &mut *far);
        for _ in 0..2 {
            while let Some(transmit) = from.poll_transmit(0) {
                moved = true;
                from.handle_accepted(transmit.class, 0);
                to.handle_message(transmit.class, transmit.bytes, 0);
            }
            std::mem::swap(&mut from, &mut to);
        }
    }
}

/// Another link to the same peer comes up after this one's session opens but before it is reported.
/// The frames that this session acknowledged must still be delivered.
#[tokio::test]
async fn law_a_superseded_link_loses_no_frame() {
    let held = Held::default();
    let identity = Identity::new(1);
    let (links, mut events) = Links::over(
        Arc::new(NullTransport),
        held,
        LinkConfig::default(),
        identity,
    );
    let shared = Arc::clone(&links.shared);
    let peer = Did([9; 20]);
    let mark = Mark {
        offerer: peer,
        issued_ms: 1,
        nonce: [0; 32],
    };
    let id = lock(&shared.registry)
        .begin(Direction::Inbound(Source::Local))
        .unwrap();
    lock(&shared.registry).admit(id, peer, mark).unwrap();
    let session = || Session::new(SessionConfig::new(NetworkId(7)), 0);
    let asked = PeerFacts {
        peer,
        url: None,
        witness: None,
        account: None,
        listens: None,
        caller: None,
    };
    let queued = Arc::clone(&shared.queued);
    let link = Link::new(id, asked, 1 << 19, session(), queued, shared.epoch);
    let link = Arc::new(link);
    lock(&shared.registry)
        .attach(id, link.peer, Arc::clone(&link))
        .unwrap();

    let mut far = session();
    for class in Class::ALL {
        far.handle_channel_open(class, 0);
        link.session().handle_channel_open(class, 0);
    }
    let frame = |number| [&PAYLOAD_MARKER[..], &[number]].concat();
    for number in 0..3 {
        far.send(Class::E2e, frame(number)).unwrap();
    }
    exchange(&mut link.session(), &mut far);
    assert_eq!(link.session().phase(), Phase::Open);

    // The other link replaces this one.
    let by = LinkId(99);
    lock(&shared.registry).leave(id, DownReason::Replaced { by });
    let (opened, opens) = oneshot::channel();
    let (brings, transport_events) = mpsc::channel(1);
    let driver = Driver::new(
        link,
        shared,
        Arc::new(NullTransport),
        transport_events,
        opened,
    );
    let driver = tokio::spawn(driver.run());
    let up = events.recv().await.unwrap();
    assert!(
        matches!(up, LinkEvent::Up { link, leaving: true, .. } if link == id),
        "{up:?}"
    );
    let (link, class) = (id, Class::E2e);
    let frames = (0..3).map(|number| frame(number).into()).collect();
    let told = LinkEvent::Frames {
        link,
        class,
        frames,
    };
    assert_eq!(events.recv().await, Some(told), "in one message");
    drop(brings);
    let down = events.recv().await.unwrap();
    assert!(
        matches!(down, LinkEvent::Down { link, .. } if link == id),
        "{down:?}"
    );
    driver.await.unwrap();
    // The dialler learns that this link did not survive.
    assert!(opens.await.unwrap().is_err());
}
