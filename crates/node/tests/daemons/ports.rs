//! Addresses that stay free while their node is stopped. The library's tests use this module too.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;

/// These lie below the ephemeral ports, which the system may give to any other socket, and below `links.ports`.
const PORTS: Range<u16> = 12_000..20_000;

/// Returns a free TCP address that no other test takes until this process ends.
pub(crate) fn reserved_address() -> SocketAddr {
    let first = std::process::id() as usize % PORTS.len();
    let mut ports = PORTS.cycle().skip(first).take(PORTS.len());
    let reserve = |port| {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        // The UDP port of the same number is the lock.
        let lock = UdpSocket::bind(address).ok()?;
        TcpListener::bind(address).ok()?;
        std::mem::forget(lock);
        Some(address)
    };
    ports.find_map(reserve).expect("a free port")
}
