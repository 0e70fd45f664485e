//! Decides which connection a datagram on the shared port is for, without I/O.
//!
//! A connectivity check names its connection, and a response repeats the transaction ID of its
//! request. Any other datagram goes to the connection whose request its source last answered. ICE
//! carries no data on a path before that, and a forged source cannot answer, so it takes no address
//! from another connection.
//!
//! Invariant (no state for strangers): only a connection's own requests add state, and each
//! connection's share is bounded.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;

use rtc::stun::attributes::ATTR_USERNAME;
use rtc::stun::message::Message;

use crate::sdp::CANDIDATES_MAX;
use crate::settings::CHECKS_PER_OFFER_MAX;
use crate::socket::checks::{Binding, TransactionId};

/// The addresses of one connection. The one that has not answered for longest is evicted.
const ADDRESSES_MAX: usize = 2 * CANDIDATES_MAX;

/// The unanswered requests of one connection; the oldest is evicted.
const REQUESTS_MAX: usize = CHECKS_PER_OFFER_MAX;

/// Longer than a check with the longest user name that ICE allows.
const CHECK_MAX_BYTES: usize = 1_280;

/// The ICE user name fragment of a connection: 8 random bytes in hex.
pub(crate) type IceName = [u8; 16];

type Request = (TransactionId, SocketAddr);

/// The connections of one socket, each with a value.
#[derive(Debug)]
pub(super) struct Routes<T> {
    connections: HashMap<IceName, Connection<T>>,
    by_request: HashMap<Request, IceName>,
    by_address: HashMap<SocketAddr, IceName>,
}

#[derive(Debug)]
struct Connection<T> {
    value: T,
    requests: VecDeque<Request>,
    addresses: VecDeque<SocketAddr>,
}

impl<T> Routes<T> {
    pub(super) fn new() -> Self {
        Self {
            connections: HashMap::new(),
            by_request: HashMap::new(),
            by_address: HashMap::new(),
        }
    }

    pub(super) fn insert(&mut self, name: IceName, value: T) {
        let connection = Connection {
            value,
            requests: VecDeque::new(),
            addresses: VecDeque::new(),
        };
        self.connections.insert(name, connection);
    }

    pub(super) fn contains(&self, name: &IceName) -> bool {
        self.connections.contains_key(name)
    }

    pub(super) fn remove(&mut self, name: &IceName) {
        let Some(connection) = self.connections.remove(name) else {
            return;
        };
        for request in &connection.requests {
            self.by_request.remove(request);
        }
        for address in &connection.addresses {
            self.by_address.remove(address);
        }
    }

    /// Records a Binding request that a connection sends to a peer or a STUN server.
    pub(super) fn requested(&mut self, name: &IceName, request: Request) {
        let Some(Connection { requests, .. }) = self.connections.get_mut(name) else {
            return;
        };
        if self.by_request.insert(request, *name).is_none() {
            requests.push_back(request);
        }
        if requests.len() > REQUESTS_MAX
            && let Some(oldest) = requests.pop_front()
        {
            self.by_request.remove(&oldest);
        }
    }

    /// The value of the connection that a datagram is for.
    pub(super) fn route(&mut self, from: SocketAddr, datagram: &[u8]) -> Option<&T> {
        let name = match Binding::of(datagram) {
            Some(Binding::Request(_)) => addressee(datagram),
            Some(Binding::Response(id)) => self.answered((id, from)),
            None => self.by_address.get(&from).copied(),
        };
        Some(&self.connections.get(&name?)?.value)
    }

    /// Gives the answering address to the connection that asked.
    fn answered(&mut self, request: Request) -> Option<IceName> {
        let (name, from) = (self.by_request.remove(&request)?, request.1);
        let previous = self.by_address.insert(from, name);
        if let Some(previous) = previous.and_then(|it| self.connections.get_mut(&it)) {
            previous.addresses.retain(|it| *it != from);
        }
        let connection = self.connections.get_mut(&name)?;
        connection.requests.retain(|it| *it != request);
        connection.addresses.push_back(from);
        if connection.addresses.len() > ADDRESSES_MAX
            && let Some(oldest) = connection.addresses.pop_front()
        {
            self.by_address.remove(&oldest);
        }
        Some(name)
    }
}

/// The receiver's half of a check's user name (RFC 8445, section 7.2.2). The connection
/// authenticates the check.
fn addressee(check: &[u8]) -> Option<IceName> {
    let mut message = Message::new();
    message.raw = (check.len() <= CHECK_MAX_BYTES).then(|| check.to_vec())?;
    message.decode().ok()?;
    let user = message.get(ATTR_USERNAME).ok()?;
    user.split(|byte| *byte == b':').next()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::relay::MAGIC_COOKIE;

    const DATA: [u8; 30] = [23; 30];

    fn address(port: u16) -> SocketAddr {
        ([192, 0, 2, 1], port).into()
    }

    fn stun(class: u8, id: u8, attributes: &[u8]) -> Vec<u8> {
        let head = [class, 1, 0, attributes.len() as u8];
        [&head[..], &MAGIC_COOKIE, &[id; 12], attributes].concat()
    }

    fn check(name: u8) -> Vec<u8> {
        stun(0, 0, &[&[0, 6, 0, 20][..], &[name; 16], b":abc"].concat())
    }

    fn two() -> Routes<u8> {
        let mut routes = Routes::new();
        for name in [b'a', b'b'] {
            routes.insert([name; 16], name);
        }
        routes
    }

    fn exchange(routes: &mut Routes<u8>, name: u8, port: u16) {
        routes.requested(&[name; 16], ([name; 12], address(port)));
        let response = stun(1, name, &[]);
        assert_eq!(routes.route(address(port + 1), &response), None);
        assert_eq!(routes.route(address(port), &response), Some(&name));
    }

    #[test]
    fn law_only_an_answer_moves_an_address() {
        let mut routes = two();
        assert_eq!(routes.route(address(1), &check(b'a')), Some(&b'a'));
        assert_eq!(routes.route(address(1), &check(b'c')), None);
        assert_eq!(routes.route(address(1), &DATA), None);
        exchange(&mut routes, b'a', 1);
        assert_eq!(routes.route(address(1), &check(b'b')), Some(&b'b'));
        assert_eq!(routes.route(address(1), &DATA), Some(&b'a'));
        // The peer has reused its port for a new connection, and the old one ends later.
        exchange(&mut routes, b'b', 1);
        routes.remove(&[b'a'; 16]);
        assert_eq!(routes.route(address(1), &DATA), Some(&b'b'));
    }

    #[test]
    fn law_state_is_bounded_and_leaves_with_its_connection() {
        let mut routes = two();
        for port in 2..1_000 {
            routes.requested(&[b'a'; 16], ([0; 12], address(port)));
            exchange(&mut routes, b'b', port);
            assert_eq!(routes.route(address(1), &DATA).is_some(), port > 2);
            exchange(&mut routes, b'b', 1);
        }
        assert_eq!(routes.by_request.len(), REQUESTS_MAX);
        assert_eq!(routes.by_address.len(), ADDRESSES_MAX);
        routes.remove(&[b'a'; 16]);
        routes.remove(&[b'b'; 16]);
        assert!(routes.by_request.is_empty() && routes.by_address.is_empty());
    }

    proptest! {
        #[test]
        fn prop_a_stranger_adds_no_state(
            class in 0..3_u8,
            attributes in prop::collection::vec(prop_oneof![0..8_u8, any::<u8>()], 0..64),
            length in 0..100_usize,
        ) {
            let (mut routes, mut datagram) = (two(), stun(class, 0, &attributes));
            datagram.truncate(length);
            prop_assert_eq!(routes.route(address(1), &datagram), None);
            prop_assert!(routes.by_request.is_empty() && routes.by_address.is_empty());
        }
    }
}
