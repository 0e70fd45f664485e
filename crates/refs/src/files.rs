//! File sharing: the notes stored with references to files, and the calls that a file answers.
//!
//! The notes that any release stored are still read.

use std::path::PathBuf;

use overlane_core::Did;
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};

/// The most bytes in one part.
pub const PART_BYTES: usize = 60 * 1024;

/// Parts that one fetch requests ahead. It requests more as ranges, if the path is fast.
pub const PARTS_AHEAD: usize = 8;

/// The most parts in one range. A request for more gets only these.
pub const RANGE_PARTS_MAX: u8 = 32;

/// The longest name of a shared file or folder, in bytes. A folder's includes its final `/`.
pub const NAME_MAX_BYTES: usize = 255;

/// The longest path of a shared file or folder, in bytes.
pub const PATH_MAX_BYTES: usize = 3 * 1024;

/// The metadata of a shared file or folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct About {
    /// Its name, without a directory. A folder's ends with `/`.
    pub name: String,
    /// Its size, in bytes.
    pub size: u64,
    /// The BLAKE3 hash of its content.
    pub hash: [u8; 32],
    /// Whether every user of its owner's machine can read all of it. Otherwise a fetched copy is private to its user.
    pub is_public: bool,
}

impl About {
    /// Whether it is a folder. `size` and `hash` are then those of its manifest and files together.
    pub fn is_folder(&self) -> bool {
        self.name.ends_with('/')
    }
}

/// Starts a note of version 2: `[2, ticket secret, note]`.
const WITH_SECRET: u8 = 2;

/// The note stored with a file's reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// A file that this node shares.
    Shared {
        /// Its path.
        path: PathBuf,
        /// Its modification time, in nanoseconds since the Unix epoch. For a folder, a hash of the
        /// names, sizes and modification times in it.
        modified_ns: u64,
        /// Its metadata when it was shared.
        about: About,
    },
    /// A file that another node shares.
    Fetched {
        /// The node that shares it.
        from: Did,
        /// The digest of its ticket.
        ticket: [u8; 32],
        /// The file's metadata.
        about: About,
    },
}

impl Note {
    /// Decodes a note. Returns `None` for other data, such as an application's own note.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        Self::read_with_secret(bytes).map(|(note, _)| note)
    }

    /// Also returns the secret of the share's ticket, which version 0.1.0 did not store.
    #[doc(hidden)]
    pub fn read_with_secret(bytes: &[u8]) -> Option<(Self, Option<[u8; 32]>)> {
        let mut reader = Reader::new(bytes);
        if reader.expect_array(3).is_err() {
            return Some((from_slice(bytes).ok()?, None));
        }
        reader.u8().ok().filter(|version| *version == WITH_SECRET)?;
        let (secret, note) = (reader.value().ok()?, reader.value().ok()?);
        reader.finish().ok().map(|()| (note, Some(secret)))
    }

    #[doc(hidden)]
    pub fn to_bytes_with(&self, secret: &[u8; 32]) -> Vec<u8> {
        let mut writer = Writer::new();
        writer
            .array(3)
            .uint(WITH_SECRET.into())
            .value(secret)
            .value(self);
        writer.into_bytes()
    }

    /// Encodes the note.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// The file's metadata.
    pub fn about(&self) -> &About {
        match self {
            Self::Shared { about, .. } | Self::Fetched { about, .. } => about,
        }
    }
}

record! {
    /// A call to a file.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum Wanted else "file request" {
        /// Its metadata.
        About = 0,
        /// Some of its bytes.
        Part {
            /// The offset.
            at: u64,
            /// The most bytes to return.
            bytes: u32,
        } = 1,
        /// Consecutive parts, sent as blocks before an empty answer.
        Range {
            /// The offset of the first.
            at: u64,
            /// How many, up to [`RANGE_PARTS_MAX`].
            parts: u8,
            /// Identifies the blocks.
            id: [u8; 16],
        } = 3,
    }
}

impl Encode for About {
    fn encode(&self, writer: &mut Writer) {
        // Notes that were stored without the fourth field read as private, which is the safe guess.
        let writer = writer
            .array(if self.is_public { 4 } else { 3 })
            .text(&self.name);
        writer.value(&self.size).value(&self.hash);
        if self.is_public {
            writer.boolean(true);
        }
    }
}

impl<'a> Decode<'a> for About {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        Ok(Self {
            name: reader.at_most_or(NAME_MAX_BYTES, "text: too long")?,
            size: reader.value()?,
            hash: reader.value()?,
            is_public: match fields {
                3 => false,
                4 if reader.boolean()? => true,
                _ => return Err(Reader::invalid(at, "file metadata")),
            },
        })
    }
}

impl Encode for Note {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Shared {
                path,
                modified_ns,
                about,
            } => {
                let path = path.to_string_lossy();
                let writer = writer.array(4).uint(0).text(&path);
                writer.value(modified_ns).value(about)
            }
            Self::Fetched {
                from,
                ticket,
                about,
            } => {
                let writer = writer.array(4).uint(1).value(from);
                writer.value(ticket).value(about)
            }
        };
    }
}

impl<'a> Decode<'a> for Note {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(4)?;
        match reader.u8()? {
            0 => Ok(Self::Shared {
                path: reader
                    .at_most_or::<&str>(PATH_MAX_BYTES, "text: too long")?
                    .into(),
                modified_ns: reader.value()?,
                about: reader.value()?,
            }),
            1 => Ok(Self::Fetched {
                from: reader.value()?,
                ticket: reader.value()?,
                about: reader.value()?,
            }),
            _ => Err(Reader::invalid(at, "file note")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_file_notes_and_calls_round_trip() {
        let about = About {
            name: "notes.txt".to_owned(),
            size: 7,
            hash: [3; 32],
            is_public: true,
        };
        for note in [
            Note::Shared {
                path: "/tmp/notes.txt".into(),
                modified_ns: 9,
                about: about.clone(),
            },
            Note::Fetched {
                from: Did([1; 20]),
                ticket: [2; 32],
                about: about.clone(),
            },
        ] {
            assert_eq!(Note::read(&note.to_bytes()), Some(note.clone()));
            let stored = Note::read_with_secret(&note.to_bytes_with(&[5; 32]));
            assert_eq!(stored, Some((note.clone(), Some([5; 32]))));
            assert_eq!(note.about(), &about);
        }
        assert_eq!(Note::read(b"another program's"), None);
        for wanted in [
            Wanted::About,
            Wanted::Part { at: 1, bytes: 2 },
            Wanted::Range {
                at: 1,
                parts: 2,
                id: [3; 16],
            },
        ] {
            assert_eq!(from_slice::<Wanted>(&to_vec(&wanted)), Ok(wanted));
        }
        let long = About {
            name: "n".repeat(NAME_MAX_BYTES + 1),
            ..about
        };
        assert!(from_slice::<About>(&to_vec(&long)).is_err());
    }
}
