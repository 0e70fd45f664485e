//! Orders this machine's addresses for tickets, whose holders dial them for months.

use std::net::{IpAddr, Ipv6Addr};

/// How the interfaces that only lead to containers and virtual machines are named.
const BRIDGE_PREFIXES: [&str; 14] = [
    "docker",
    "podman",
    "cni",
    "flannel",
    "cali",
    "cilium",
    "veth",
    "virbr",
    "lxcbr",
    "lxdbr",
    "incusbr",
    "vmnet",
    "vboxnet",
    "vEthernet",
];

/// Linux's `IFA_F_TEMPORARY` and `IFA_F_DEPRECATED`.
const EXPIRING_FLAGS: u32 = 0x01 | 0x20;

/// How useful an address is in a ticket, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum AddressKind {
    /// It is not known to expire.
    Lasting,
    /// An IPv6 privacy address (RFC 8981), or a deprecated one. Only Linux reports them.
    Temporary,
    /// Only this machine's containers or virtual machines reach it.
    Bridge,
}

impl AddressKind {
    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lasting => "lasting",
            Self::Temporary => "temporary",
            Self::Bridge => "bridge",
        }
    }
}

/// An address with the name of its interface.
pub(super) struct Assigned {
    pub(super) ip: IpAddr,
    pub(super) interface: String,
}

/// Orders `assigned`, given the source addresses of the default routes. Equally good addresses keep their order.
pub(super) fn rank(
    assigned: &[Assigned],
    defaults: &[IpAddr],
    temporary: &[IpAddr],
) -> Vec<(IpAddr, AddressKind)> {
    let sources = assigned
        .iter()
        .filter(|address| defaults.contains(&address.ip));
    let uplinks = Vec::from_iter(sources.map(|address| &address.interface));
    let kind = |address: &Assigned| {
        if is_bridge(&address.interface) && !uplinks.contains(&&address.interface) {
            AddressKind::Bridge
        } else if temporary.contains(&address.ip) {
            AddressKind::Temporary
        } else {
            AddressKind::Lasting
        }
    };
    let mut sorted = Vec::from_iter(assigned);
    sorted.sort_by_key(|address| {
        let is_unique_local = matches!(address.ip, IpAddr::V6(ip) if ip.is_unique_local());
        (
            kind(address),
            !defaults.contains(&address.ip),
            !uplinks.contains(&&address.interface),
            is_unique_local,
        )
    });
    // A peer may reach this machine over one family only, so the other must not fill the ticket.
    let best = [true, false].map(|is_ipv4| {
        sorted
            .iter()
            .map(|address| address.ip)
            .find(|ip| ip.is_ipv4() == is_ipv4)
    });
    sorted.sort_by_key(|address| (kind(address), !best.contains(&Some(address.ip))));
    sorted
        .into_iter()
        .map(|address| (address.ip, kind(address)))
        .collect()
}

fn is_bridge(interface: &str) -> bool {
    // Docker names a network's bridge after its id, whereas a router's `br-lan` is a real network.
    let is_id = |id: &str| id.bytes().all(|byte| byte.is_ascii_hexdigit());
    interface.strip_prefix("br-").is_some_and(is_id)
        || BRIDGE_PREFIXES
            .iter()
            .any(|prefix| interface.starts_with(prefix))
}

/// The addresses that the system will withdraw.
pub(super) fn temporary_addresses() -> Vec<IpAddr> {
    if !cfg!(target_os = "linux") {
        return Vec::new();
    }
    // A sandboxed service may see only the processes in /proc, and so lack /proc/net. Without IPv6 there is no table.
    let table = std::fs::read_to_string("/proc/self/net/if_inet6").unwrap_or_default();
    table.lines().filter_map(temporary_in).collect()
}

/// The kernel's columns are the address, interface index, prefix length, scope, flags and interface name.
fn temporary_in(row: &str) -> Option<IpAddr> {
    let mut columns = row.split_whitespace();
    let bits = u128::from_str_radix(columns.next()?, 16).ok()?;
    let flags = u32::from_str_radix(columns.nth(3)?, 16).ok()?;
    (flags & EXPIRING_FLAGS != 0).then(|| Ipv6Addr::from_bits(bits).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranked(assigned: &str, defaults: &str, temporary: &str) -> String {
        let ips =
            |list: &str| Vec::from_iter(list.split_whitespace().map(|ip| ip.parse().unwrap()));
        let pairs = assigned
            .split(' ')
            .map(|pair| pair.split_once('=').unwrap());
        let assigned = Vec::from_iter(pairs.map(|(interface, ip)| Assigned {
            ip: ip.parse().unwrap(),
            interface: interface.to_owned(),
        }));
        let ranked = rank(&assigned, &ips(defaults), &ips(temporary));
        Vec::from_iter(ranked.iter().map(|(ip, _)| ip.to_string())).join(" ")
    }

    #[test]
    fn a_lasting_address_precedes_the_temporary_source_of_the_default_route() {
        let assigned = "eth0=2001:db8::1 eth0=2001:db8::2 eth0=fd00::1 eth0=2001:db8::f";
        assert_eq!(
            ranked(assigned, "2001:db8::2", "2001:db8::1 2001:db8::2"),
            "2001:db8::f fd00::1 2001:db8::2 2001:db8::1"
        );
    }

    #[test]
    fn a_bridge_comes_last_unless_it_has_the_default_route() {
        let assigned = "docker0=172.17.0.1 br-0a1b2c=172.18.0.1 br-lan=10.0.0.1 veth0=10.0.1.1";
        assert_eq!(
            ranked(assigned, "10.0.1.1", ""),
            "10.0.1.1 10.0.0.1 172.17.0.1 172.18.0.1"
        );
    }

    #[test]
    fn one_family_does_not_displace_the_other() {
        let assigned = "eth0=10.0.0.1 eth0=10.0.0.2 eth1=2001:db8::1";
        assert_eq!(
            ranked(assigned, "10.0.0.2", ""),
            "10.0.0.2 2001:db8::1 10.0.0.1"
        );
    }

    #[test]
    fn the_kernel_marks_temporary_and_deprecated_addresses() {
        for (flags, is_temporary) in [
            ("01", true),
            ("a0", true),
            ("00", false),
            ("80", false),
            ("", false),
        ] {
            let row = format!("20010db8000000000000000000000001 02 40 00 {flags}     eth0");
            assert_eq!(
                temporary_in(&row),
                is_temporary.then(|| "2001:db8::1".parse().unwrap()),
                "{row}"
            );
        }
    }
}
