//! Saves the URLs of spare servers, and this node's own, for the next run.

use std::fs::File;
use std::io::{self, Read};

use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_peer::driver::link::spares::{ENCODED_MAX_BYTES, SavedServers};

use crate::files::{self, PRIVATE};
use crate::{HomeDir, HomeError};

const FILE: &str = "servers";

impl HomeDir {
    /// Loads the saved servers. They are learnt again, so an unreadable file counts as empty.
    #[doc(hidden)]
    pub fn saved_servers(&self) -> SavedServers {
        let (path, mut bytes) = (self.dir().join(FILE), Vec::new());
        let read = File::open(&path)
            .and_then(|file| file.take(ENCODED_MAX_BYTES as u64).read_to_end(&mut bytes));
        read.and_then(|_| from_slice(&bytes).map_err(io::Error::other))
            .unwrap_or_else(|error| {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(path = %path.display(), %error, "cannot load the saved servers");
                }
                SavedServers::default()
            })
    }

    /// Replaces the saved servers.
    #[doc(hidden)]
    pub fn save_servers(&self, servers: &SavedServers) -> Result<(), HomeError> {
        self.check_held()?;
        files::replace(&self.dir().join(FILE), &to_vec(servers), PRIVATE)
    }
}
