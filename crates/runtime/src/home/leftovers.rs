//! What a stop could not hand over. The node saves it, because `stop` reports it after the process has ended.

use serde::{Deserialize, Serialize};

use super::{HomeDir, HomeError};

const FILE: &str = "leftovers.json";
const VERSION: u32 = 1;

/// What no other node had confirmed when a node stopped. Its next start sends it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Leftovers {
    /// Pending messages and replies.
    pub messages: u64,
    /// The node's own posts.
    pub posts: u64,
    /// Whether there are changes of membership.
    pub membership: bool,
    /// The DIDs of the members that those changes remove.
    pub removals: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    version: u32,
    left: Leftovers,
}

impl Leftovers {
    /// Those of the home's last stop. A start deletes them.
    pub fn read(home: &HomeDir) -> Self {
        let bytes = std::fs::read(home.dir().join(FILE));
        match bytes.map(|bytes| serde_json::from_slice(&bytes)) {
            Ok(Ok(Saved {
                version: VERSION,
                left,
            })) => left,
            _ => Self::default(),
        }
    }

    /// Deletes the file if nothing is left.
    pub(crate) fn save(self, home: &HomeDir) -> Result<(), HomeError> {
        let saved = (self != Self::default()).then_some(Saved {
            version: VERSION,
            left: self,
        });
        let bytes = saved.and_then(|saved| serde_json::to_vec(&saved).ok());
        home.save_local_file(FILE, bytes.as_deref())
    }
}
