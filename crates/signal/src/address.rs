//! Which nodes can use an IP address.

use std::net::IpAddr;

/// Whether an address can mean the same machine to another node.
pub fn is_portable(host: IpAddr) -> bool {
    let host = host.to_canonical();
    let is_link_local = match host {
        IpAddr::V4(host) => host.is_link_local(),
        IpAddr::V6(host) => host.is_unicast_link_local(),
    };
    !is_link_local && !host.is_loopback() && !host.is_unspecified() && !host.is_multicast()
}

/// Whether an address means the same machine on every network.
pub fn is_public(host: IpAddr) -> bool {
    match host.to_canonical() {
        host if !is_portable(host) => false,
        // 100.64.0.0/10 belongs to carriers' NATs (RFC 6598), and VPNs use it too.
        IpAddr::V4(host) => {
            !host.is_private() && !matches!(host.octets(), [0 | 240.., ..] | [100, 64..128, ..])
        }
        IpAddr::V6(host) => match host.octets() {
            // NAT64 (RFC 6052).
            [0, 0x64, 0xff, 0x9b, 0, 0, 0, 0, 0, 0, 0, 0, embedded @ ..] => {
                is_public(embedded.into())
            }
            [first, ..] => (0x20..0x40).contains(&first),
        },
    }
}
