//! The account's key file: a libp2p key pair in protobuf, private to its owner and optionally
//! encrypted.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use overlane_core::identity::{Account, AccountKey};
use zeroize::Zeroizing;

use super::HomeError;
use super::files::{self, OTHERS, PRIVATE};
use super::sealed::{self, KeyLock};
use super::secrets::FORBIDDEN_MODE_BITS;

/// The size limit of a key file. An Ed25519 key pair takes 68 bytes, or about 200 when sealed. A
/// delegatee key with its delegation takes about 450.
const KEY_FILE_MAX_BYTES: u64 = 1024;

pub(super) fn write(path: &Path, account: &Account, lock: &KeyLock) -> Result<(), HomeError> {
    let bytes = sealed::seal(account, lock).map_err(HomeError::key(path))?;
    files::replace(path, &bytes, PRIVATE)
}

/// Reads the account, decrypting it with `lock` if it is sealed.
pub(super) fn read(path: &Path, lock: &KeyLock) -> Result<Account, HomeError> {
    sealed::open(&bytes(path)?, lock).map_err(HomeError::key(path))
}

/// Reads an exported account. As in a mounted secret, it may be a link to a file of root that the group can read.
pub(super) fn read_exported(path: &Path, lock: &KeyLock) -> Result<Account, HomeError> {
    let opened = path
        .canonicalize()
        .and_then(|target| overlane_os::open_no_follow(&target));
    let file = opened.map_err(HomeError::io("open", path))?;
    let about = overlane_os::access(&file).map_err(HomeError::io("inspect", path))?;
    if about.mode & FORBIDDEN_MODE_BITS != 0 {
        return Err(HomeError::KeyMode {
            path: path.to_owned(),
            mode: about.mode,
        });
    }
    if about.owner != overlane_os::ROOT {
        check(&file, path)?;
    }
    sealed::open(&contents(file, path)?, lock).map_err(HomeError::key(path))
}

/// Reads the account's public key and the kind of secret that protects the file.
pub(super) fn public(path: &Path) -> Result<(AccountKey, &'static str), HomeError> {
    sealed::public(&bytes(path)?).map_err(HomeError::key(path))
}

pub(super) fn bytes(path: &Path) -> Result<Zeroizing<Vec<u8>>, HomeError> {
    // Check the open file, so that it cannot be swapped between the check and the read. Symbolic
    // links are not followed, because another user may control the target.
    let file = overlane_os::open_no_follow(path).map_err(HomeError::io("open", path))?;
    check(&file, path)?;
    contents(file, path)
}

fn contents(file: File, path: &Path) -> Result<Zeroizing<Vec<u8>>, HomeError> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(1024));
    file.take(KEY_FILE_MAX_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(HomeError::io("read", path))?;
    if bytes.len() as u64 > KEY_FILE_MAX_BYTES {
        let cause = format!("more than {KEY_FILE_MAX_BYTES} bytes");
        return Err(HomeError::KeyInvalid {
            path: path.to_owned(),
            cause,
        });
    }
    Ok(bytes)
}

fn check(file: &File, path: &Path) -> Result<(), HomeError> {
    let about = overlane_os::access(file).map_err(HomeError::io("inspect", path))?;
    let user = overlane_os::user();
    if about.owner != user {
        return Err(HomeError::KeyOwner {
            path: path.to_owned(),
            owner: about.owner,
            user,
        });
    }
    let mode = about.mode;
    if mode & OTHERS != 0 {
        return Err(HomeError::KeyMode {
            path: path.to_owned(),
            mode,
        });
    }
    Ok(())
}
