//! Fixtures for the unit tests of mail.

pub(super) use overlane_mailstore::testkit::{NOW, mail, signer};

use crate::Peer;

pub(super) fn peer() -> Peer {
    let mut peer = Peer::new(signer(1), None, NOW);
    peer.open_inbox([3; 32], NOW);
    peer
}
