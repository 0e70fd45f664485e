//! Saves the neighbours' signalling addresses for the next run.

use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;

use overlane_core::Did;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};

/// The maximum number of saved neighbours. The least important and oldest is evicted first.
pub const NEIGHBOURS_MAX: usize = 8;

/// A previously linked node and its address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Neighbour {
    /// The node.
    pub did: Did,
    /// The address on which it accepted links.
    pub at: SocketAddr,
}

impl Neighbour {
    /// The URL for dialling it.
    pub fn url(&self) -> String {
        format!("http://{}", self.at)
    }
}

/// The longest address as text: IPv6 with a scope and a port.
const ADDRESS_MAX_BYTES: usize = 64;

/// An upper bound on the size of a valid file.
const FILE_MAX_BYTES: u64 = (NEIGHBOURS_MAX * (ADDRESS_MAX_BYTES + 32) + 16) as u64;

/// `[[did, address], …]`.
#[derive(Debug, PartialEq, Eq)]
struct SavedNeighbours(Vec<Neighbour>);

impl Encode for SavedNeighbours {
    fn encode(&self, writer: &mut Writer) {
        writer.array(self.0.len());
        for neighbour in &self.0 {
            let at = neighbour.at.to_string();
            writer.array(2).value(&neighbour.did).text(&at);
        }
    }
}

impl<'a> Decode<'a> for SavedNeighbours {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let count = reader.array()?;
        if count > NEIGHBOURS_MAX {
            return Err(Reader::invalid(at, "number of neighbours"));
        }
        let mut neighbours = Vec::with_capacity(count);
        for _ in 0..count {
            reader.expect_array(2)?;
            let did: Did = reader.value()?;
            let at = reader.at();
            let address: Option<SocketAddr> = reader.text()?.parse().ok();
            let address = address.ok_or_else(|| Reader::invalid(at, "address"))?;
            neighbours.push(Neighbour { did, at: address });
        }
        Ok(Self(neighbours))
    }
}

/// Loads the saved neighbours. They are only a hint, so a missing or unreadable file gives an empty
/// list.
pub(super) fn read(path: &Path) -> Vec<Neighbour> {
    let mut bytes = Vec::new();
    let read = match File::open(path) {
        Ok(file) => file.take(FILE_MAX_BYTES).read_to_end(&mut bytes),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Vec::new(),
        Err(error) => Err(error),
    };
    let saved = read.map_err(|error| error.to_string());
    let saved = saved.and_then(|_| from_slice(&bytes).map_err(|error| error.to_string()));
    match saved {
        Ok(SavedNeighbours(neighbours)) => neighbours,
        Err(cause) => {
            tracing::warn!(path = %path.display(), cause, "cannot load the saved neighbour addresses");
            Vec::new()
        }
    }
}

pub(super) fn encode(neighbours: &[Neighbour]) -> Vec<u8> {
    to_vec(&SavedNeighbours(
        neighbours.iter().take(NEIGHBOURS_MAX).copied().collect(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_neighbours_are_bounded_and_damage_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("neighbours");
        assert_eq!(read(&path), []);
        let longest = "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff%4294967295]:65535";
        assert!(longest.len() <= ADDRESS_MAX_BYTES);
        let neighbours: Vec<Neighbour> = (0..20)
            .map(|number| Neighbour {
                did: Did([number; 20]),
                at: longest.parse().unwrap(),
            })
            .collect();
        std::fs::write(&path, encode(&neighbours)).unwrap();
        assert_eq!(read(&path), neighbours[..NEIGHBOURS_MAX]);
        let whole = std::fs::read(&path).unwrap();
        for bad in [
            &whole[..whole.len() - 1],
            &[],
            b"no neighbours",
            &[0x80; 9_000],
        ] {
            std::fs::write(&path, bad).unwrap();
            assert_eq!(read(&path), []);
        }
    }
}
