//! Group tickets: a line of text that names a group and its hosts.
//!
//! A ticket is not secret and grants nothing. The roster decides who may read and write.

use std::fmt;
use std::str::FromStr;

use overlane_core::group::{GROUP_HOSTS_MAX, GroupId};
use overlane_core::wire::cbor::{from_slice, record, to_vec};
use overlane_core::{Did, NetworkId};

use super::NAME_MAX_BYTES;

/// The maximum length of a ticket's URL, in bytes.
pub const GROUP_TICKET_URL_MAX_BYTES: usize = 256;

/// CBOR heads, network, group, owner, revision, hosts, name, URL and checksum.
const TICKET_MAX_BYTES: usize =
    64 + 32 + 21 + GROUP_HOSTS_MAX * 21 + NAME_MAX_BYTES + GROUP_TICKET_URL_MAX_BYTES + SUM_BYTES;

const PREFIX: &str = "group:";

/// The length of the checksum, which detects copying errors.
const SUM_BYTES: usize = 4;

const SUM_CONTEXT: &str = "overlane group ticket sum";

record! {
    /// An invitation to a group. It is not secret, because the roster controls access.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct GroupTicket {
        /// The network it is on.
        pub network: NetworkId,
        /// The group.
        pub group: GroupId,
        /// The owner.
        pub owner: Did,
        /// The roster revision at the time of the invitation. Older rosters are rejected.
        pub revision: u64,
        /// The hosts.
        pub hosts: Vec<Did> [max GROUP_HOSTS_MAX],
        /// The owner's name for the group.
        pub name: String,
        /// The URL of the inviting node, if it has one.
        pub url: Option<String>,
    }
    check(Self::is_within_limits) else "group ticket" at 1
}

impl GroupTicket {
    fn is_within_limits(&self) -> bool {
        let url_bytes = self.url.as_ref().map_or(0, String::len);
        url_bytes <= GROUP_TICKET_URL_MAX_BYTES && super::is_name(&self.name)
    }
}

/// The text is not a valid group ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid or incomplete group ticket: copy all of it, starting with \"group:\"")]
pub struct BadGroupTicket;

overlane_core::serde_as_text!(GroupTicket);

impl fmt::Display for GroupTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = to_vec(self);
        let sum = sum(&bytes);
        bytes.extend(sum);
        write!(f, "{PREFIX}{}", hex::encode(bytes))
    }
}

impl FromStr for GroupTicket {
    type Err = BadGroupTicket;

    fn from_str(text: &str) -> Result<Self, BadGroupTicket> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(BadGroupTicket)?;
        if digits.len() > 2 * TICKET_MAX_BYTES {
            return Err(BadGroupTicket);
        }
        let bytes = hex::decode(digits).map_err(|_| BadGroupTicket)?;
        let (bytes, told) = bytes
            .split_last_chunk::<SUM_BYTES>()
            .ok_or(BadGroupTicket)?;
        if sum(bytes) != *told {
            return Err(BadGroupTicket);
        }
        from_slice(bytes).map_err(|_| BadGroupTicket)
    }
}

fn sum(bytes: &[u8]) -> [u8; SUM_BYTES] {
    let hash = blake3::derive_key(SUM_CONTEXT, bytes);
    hash.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_group_tickets_are_bounded_and_checksummed() {
        let ticket = GroupTicket {
            network: NetworkId(u32::MAX),
            group: GroupId([7; 32]),
            owner: Did([8; 20]),
            revision: u64::MAX,
            hosts: vec![Did([9; 20]); GROUP_HOSTS_MAX],
            name: "n".repeat(NAME_MAX_BYTES),
            url: Some("u".repeat(GROUP_TICKET_URL_MAX_BYTES)),
        };
        let text = ticket.to_string();
        assert_eq!(text.parse(), Ok(ticket.clone()));
        for at in (PREFIX.len()..text.len()).step_by(7) {
            let mut other = text.clone().into_bytes();
            other[at] = if other[at] == b'0' { b'1' } else { b'0' };
            let other = String::from_utf8(other).unwrap();
            assert_eq!(other.parse::<GroupTicket>(), Err(BadGroupTicket), "{at}");
        }
        let over = GroupTicket {
            url: Some("u".repeat(GROUP_TICKET_URL_MAX_BYTES + 1)),
            ..ticket.clone()
        };
        assert!(over.to_string().parse::<GroupTicket>().is_err());
        let shown = GroupTicket {
            name: "a\u{1b}b".into(),
            ..ticket
        };
        assert!(shown.to_string().parse::<GroupTicket>().is_err());
        for text in ["", "group:", "ref:00", "group:zz"] {
            assert!(text.parse::<GroupTicket>().is_err());
        }
    }
}
