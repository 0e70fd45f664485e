//! Whether a home keeps its data in its own directory or in PostgreSQL.
//!
//! A home that has used a database has a marker of its own format in `replay.marker`. Every release
//! refuses a marker that it cannot read, so none starts such a home on new embedded stores.
//!
//! The small files of such a home are copies of documents in the database. They are refreshed
//! whenever the home takes the lease, so commands that only show them need no connection.

use std::fmt;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::panic::RefUnwindSafe;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use overlane_core::Codes;
use overlane_core::store::StoreError;
use zeroize::Zeroizing;

use super::{HomeDir, HomeError, StoreName, files};

/// The prefix of a PostgreSQL home's marker. The version follows it.
#[doc(hidden)]
pub const MARKER_PREFIX: &str = "overlane postgres marker ";

/// The value of `postgres.url`. `Display` and `Debug` omit the password.
#[derive(Clone, PartialEq, Eq)]
pub struct PostgresUrl {
    pub(super) text: Zeroizing<String>,
    shown: String,
    ports: Vec<u16>,
    pub(super) has_password: bool,
}

impl PostgresUrl {
    /// The URL with its password.
    #[doc(hidden)]
    pub fn expose(&self) -> &str {
        &self.text
    }

    /// The port of each of its hosts.
    #[doc(hidden)]
    pub fn ports(&self) -> &[u16] {
        &self.ports
    }
}

impl FromStr for PostgresUrl {
    type Err = StoreError;

    #[cfg(feature = "postgres")]
    fn from_str(text: &str) -> Result<Self, StoreError> {
        let url: overlane_storage_postgres::DatabaseUrl = text.parse()?;
        Ok(Self {
            text: text.to_owned().into(),
            shown: url.to_string(),
            ports: url.ports().collect(),
            has_password: url.has_password(),
        })
    }

    #[cfg(not(feature = "postgres"))]
    fn from_str(text: &str) -> Result<Self, StoreError> {
        Ok(Self {
            text: text.to_owned().into(),
            shown: "(hidden)".to_owned(),
            ports: Vec::new(),
            has_password: true,
        })
    }
}

impl fmt::Display for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

impl fmt::Debug for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgresUrl({self})")
    }
}

/// How a request conflicts with the location of a home's data.
#[derive(Debug, Clone, Copy, Codes)]
#[doc(hidden)]
pub enum Mismatch {
    /// This home keeps its data in PostgreSQL. On new embedded stores the node could admit messages twice.
    #[code("postgres/url_missing")]
    #[remedy = "set `postgres.url` in config.toml, or OVERLANE_POSTGRES_URL in the environment; do not delete \
                replay.marker"]
    UrlMissing,
    /// A database is configured, but the home has embedded stores that the database knows nothing of.
    #[code("postgres/home_has_data")]
    #[remedy = "move the data with `{overlane} store migrate --to postgres`, or unset `postgres.url`"]
    HomeHasData,
    /// The command works only on embedded stores, or this program was built without PostgreSQL support.
    #[code("postgres/unsupported")]
    #[remedy = "back up and restore the database with PostgreSQL's tools, and copy the home's key and config.toml; see \
                docs/guides/postgres.md"]
    Unsupported,
    /// A node of this identity has already used the database, so a migration would overwrite its data.
    #[code("postgres/not_empty")]
    #[remedy = "migrate into a new database; if that node sent or received anything, run `{overlane} replay recover` \
                first"]
    NotEmpty,
    /// Messages wait in the tables of the SQL functions, which embedded stores do not have.
    #[code("postgres/not_drained")]
    #[remedy = "run the node until the workers have acknowledged every message, parked ones too, and it has taken \
                every send"]
    NotDrained,
}

impl Mismatch {
    #[doc(hidden)]
    pub fn error(self, message: impl fmt::Display) -> StoreError {
        StoreError::Database {
            code: self.code(),
            message: message.to_string(),
        }
    }
}

/// Named documents in a database whose lease this process holds.
#[doc(hidden)]
pub trait Documents: fmt::Debug + Send + Sync + RefUnwindSafe {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError>;
    fn put(&self, name: &str, value: Option<&[u8]>) -> Result<(), StoreError>;
}

#[cfg(feature = "postgres")]
impl Documents for std::panic::AssertUnwindSafe<overlane_storage_postgres::Documents> {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get(name)
    }

    fn put(&self, name: &str, value: Option<&[u8]>) -> Result<(), StoreError> {
        self.0.put(name, value)
    }
}

/// Where a [`HomeDir`] commits its small files before it replaces its own copies.
#[derive(Debug, Clone, Default)]
pub(super) struct Upstream(pub(super) Option<Arc<dyn Documents>>);

/// Homes are equal if their directories are.
impl PartialEq for Upstream {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Upstream {}

impl HomeDir {
    /// Whether this home has used a PostgreSQL database, and must keep using it.
    ///
    /// # Errors
    /// Its marker cannot be read.
    pub fn is_in_postgres(&self) -> Result<bool, HomeError> {
        let (path, mut start) = (self.marker_path(), [0; MARKER_PREFIX.len()]);
        match File::open(&path).and_then(|mut file| file.read_exact(&mut start)) {
            Ok(()) => Ok(start == MARKER_PREFIX.as_bytes()),
            Err(error) => match error.kind() {
                ErrorKind::NotFound | ErrorKind::UnexpectedEof => Ok(false),
                _ => Err(HomeError::io("read", &path)(error)),
            },
        }
    }

    /// Commits the small files to `documents` from now on.
    #[doc(hidden)]
    pub fn commit_files_to(&mut self, documents: Arc<dyn Documents>) {
        self.upstream = Upstream(Some(documents));
    }

    /// Refuses `what` for a home in PostgreSQL.
    #[doc(hidden)]
    pub fn require_embedded(&self, what: &str) -> Result<(), StoreError> {
        // An unreadable marker is reported later, when the replay store is checked against it.
        if !self.is_in_postgres().unwrap_or_default() {
            return Ok(());
        }
        Err(Mismatch::Unsupported.error(format_args!(
            "{what} works only on embedded stores, and {} keeps its data in PostgreSQL",
            self.dir.display()
        )))
    }

    #[doc(hidden)]
    pub fn url_missing(&self) -> StoreError {
        Mismatch::UrlMissing.error(format_args!(
            "{} keeps its data in PostgreSQL, but postgres.url is not set",
            self.dir.display()
        ))
    }

    /// Whether a node has run here on embedded stores that have not been migrated.
    #[doc(hidden)]
    pub fn has_embedded_data(&self) -> Result<bool, HomeError> {
        if self.is_in_postgres()? {
            return Ok(false);
        }
        let stores = StoreName::ALL.iter().map(|store| store.path(self));
        for path in stores.chain([self.marker_path()]) {
            if files::exists(&path)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Replaces or removes one of the home's small files, atomically and durably.
    #[doc(hidden)]
    pub fn save_file(&self, path: &Path, bytes: Option<&[u8]>) -> Result<(), HomeError> {
        self.check_held()?;
        let Some(documents) = &self.upstream.0 else {
            self.require_embedded("changing a file without the database lease")?;
            return save_locally(path, bytes);
        };
        documents.put(&document_name(path), bytes)?;
        if let Err(error) = save_locally(path, bytes) {
            tracing::warn!(%error, "cannot update the home's copy of a file in the database");
        }
        Ok(())
    }
}

#[doc(hidden)]
pub fn document_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[doc(hidden)]
pub fn save_locally(path: &Path, bytes: Option<&[u8]>) -> Result<(), HomeError> {
    match bytes {
        Some(bytes) => files::replace(path, bytes, files::PRIVATE),
        None if !files::exists(path)? => Ok(()),
        None => std::fs::remove_file(path).map_err(HomeError::io("remove", path)),
    }
}
