//! The UDP ports that links are bound to.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, UdpSocket};
use std::str::FromStr;

use super::transport::TransportError;

/// The UDP ports that links bind to: a range, or any that the system assigns. Accepted links
/// share the first free one. A dialled link takes another, or any port if none is left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ports(Option<(u16, u16)>);

impl Ports {
    /// The ports from `first` to `last`; `None` if that is empty or includes port 0.
    pub const fn range(first: u16, last: u16) -> Option<Self> {
        if first == 0 || last < first {
            return None;
        }
        Some(Self(Some((first, last))))
    }

    /// The number of ports, or `None` if the system assigns them.
    pub fn count(self) -> Option<u16> {
        self.0.map(|(first, last)| last - first + 1)
    }

    /// Every port in order, or only 0 if the system assigns them.
    pub(crate) fn all(self) -> std::ops::RangeInclusive<u16> {
        let (first, last) = self.0.unwrap_or_default();
        first..=last
    }

    /// The ports for dialled links. The first stays free for a node that is restarting.
    pub(crate) fn without_first(self) -> Self {
        let rest = self.0.filter(|(first, last)| first < last);
        Self(rest.map(|(first, last)| (first + 1, last)))
    }

    /// Finds a free port on `address`, searching the range from `start` and wrapping around.
    /// Returns 0 if there is no range, so that the system chooses, and `None` if every port is
    /// taken.
    ///
    /// Another process may take the port before the caller binds it.
    pub fn free(self, address: IpAddr, start: u16) -> Option<u16> {
        match self.0 {
            Some(_) => self.try_free(address, start).ok(),
            None => Some(0),
        }
    }

    /// As [`free`](Self::free), with the cause of a failure.
    pub(crate) fn try_free(self, address: IpAddr, start: u16) -> io::Result<u16> {
        let (first, last) = self.0.unwrap_or_default();
        let from = first + start % self.count().unwrap_or(1);
        let mut cause = ErrorKind::AddrInUse.into();
        for port in (from..=last).chain(first..from) {
            match UdpSocket::bind((address, port)) {
                Ok(_) => return Ok(port),
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                // The range may begin among the privileged ports.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => cause = error,
                Err(error) => return Err(error),
            }
        }
        Err(cause)
    }
}

/// Names the cause of a failed bind, and its remedy.
pub(crate) fn bind_error(address: IpAddr, ports: Ports, cause: &io::Error) -> TransportError {
    let remedy = match cause.kind() {
        ErrorKind::AddrInUse => "no port is free: set links.ports to another port or a range",
        ErrorKind::AddrNotAvailable => {
            "this machine does not have that address: correct or remove links.bind in config.toml"
        }
        ErrorKind::PermissionDenied => {
            "choose links.ports above 1023, and allow this process to use UDP"
        }
        _ => "check this process's limits and sandbox, such as `ulimit -n`",
    };
    TransportError::Open(format!(
        "cannot bind UDP on {address}, ports {ports}: {cause}; {remedy}"
    ))
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some((first, last)) if first == last => write!(f, "{first}"),
            Some((first, last)) => write!(f, "{first}-{last}"),
            None => f.write_str("any"),
        }
    }
}

impl FromStr for Ports {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "any" {
            return Ok(Self::default());
        }
        let ends = text.split_once('-').or(Some((text, text)));
        let ends = ends.and_then(|(first, last)| Some((first.parse().ok()?, last.parse().ok()?)));
        let range = ends.and_then(|(first, last)| Self::range(first, last));
        range.ok_or_else(|| {
            format!(
                "invalid port range \"{text}\": expected a port, a range such as \
                 \"24000-25023\", or \"any\""
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_range_round_trips() {
        for text in ["any", "24000-25023", "1-2", "65472-65535", "24000"] {
            assert_eq!(
                text.parse::<Ports>().map(|it| it.to_string()),
                Ok(text.to_owned())
            );
        }
        for wrong in [
            "", "0", "0-100", "1-", "100-1", "1-65536", "a-b", "1-64-128",
        ] {
            assert!(wrong.parse::<Ports>().is_err(), "{wrong}");
        }
        assert_eq!(
            Ports::range(24_000, 24_063).and_then(Ports::count),
            Some(64)
        );
    }

    #[test]
    fn port_allocation_wraps_until_exhausted() {
        let here = IpAddr::from([127, 0, 0, 1]);
        let held = |ports: Ports| {
            let mut held = Vec::new();
            while let Some(port) = ports.free(here, 60) {
                held.push(UdpSocket::bind((here, port)).expect("free"));
                assert!(held.len() <= 64);
            }
            held.iter()
                .map(|it| it.local_addr().expect("bound").port())
                .collect::<Vec<_>>()
        };
        // Other processes may hold some ports. The search wraps, so the last free one precedes the
        // first.
        let ports = Ports::range(23_900, 23_963).expect("a range");
        let taken = held(ports);
        assert!(taken.iter().all(|port| (23_900..=23_963).contains(port)));
        assert!(taken.len() > 4, "{taken:?}");
        assert!(taken.first() > taken.last(), "{taken:?}");
        assert_eq!(Ports::default().free(here, 7), Some(0));
    }
}
