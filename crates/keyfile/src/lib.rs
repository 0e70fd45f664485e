//! Stores the account key at rest, either unencrypted or sealed under a passphrase or a key file.
//!
//! A sealed file is `overlane key 1\n` followed by the CBOR array `[head, sealed]` of two byte
//! strings. The head is `[kind, memory_kib, passes, lanes, salt, nonce, public key]`. The protobuf
//! key pair is encrypted with ChaCha20-Poly1305 (RFC 8439), with the head as associated data. Kind
//! 1 derives the encryption key from the passphrase with Argon2id (RFC 9106). Kind 2 derives it
//! from the salt and the key file with BLAKE3 in derive-key mode. The public key stays readable.

mod passphrase;

use argon2::{Algorithm, Argon2, Params, Version};
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{ChaCha20Poly1305, Nonce};
use overlane_core::identity::{Account, AccountKey};
use overlane_core::wire::cbor::{CborError, from_slice, record, to_vec};
use zeroize::Zeroizing;

/// The prefix of a sealed file. No protobuf key pair starts with it.
const MAGIC: &[u8] = b"overlane key 1\n";

/// The BLAKE3 context for deriving a key from a key file.
const KEY_FILE_CONTEXT: &str = "overlane account key file";

/// Argon2id's memory cost: the second recommended option of RFC 9106, section 4.
const MEMORY_KIB: u32 = 64 * 1024;

/// Argon2id's number of passes.
const PASSES: u32 = 3;

/// Argon2id's degree of parallelism.
const LANES: u32 = 4;

/// Limits on the costs that a file may specify, so that a crafted file cannot exhaust memory or
/// stall startup.
const MEMORY_MAX_KIB: u32 = 1024 * 1024;
const PASSES_MAX: u32 = 16;
const LANES_MAX: u32 = 16;

/// The minimum size of a key file.
pub const KEY_FILE_MIN_BYTES: usize = 32;

/// The maximum size of a key file.
pub const KEY_FILE_MAX_BYTES: usize = 64 * 1024;

/// The minimum length of a passphrase, in bytes.
pub const PASSPHRASE_MIN_BYTES: usize = 8;

/// The maximum length of a passphrase, in bytes.
pub const PASSPHRASE_MAX_BYTES: usize = 1024;

/// The secret that encrypts a key at rest.
#[derive(Clone, Default)]
pub enum KeyLock {
    /// No encryption. Only the file's permissions protect the key.
    #[default]
    Open,
    /// A passphrase.
    Passphrase(Zeroizing<Vec<u8>>),
    /// The contents of a key file.
    KeyFile(Zeroizing<Vec<u8>>),
}

impl std::fmt::Debug for KeyLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl KeyLock {
    /// The kind of secret, for display.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Open => "nothing",
            Self::Passphrase(_) => "a passphrase",
            Self::KeyFile(_) => "a key file",
        }
    }

    const fn kind(&self) -> u8 {
        match self {
            Self::Open => 0,
            Self::Passphrase(_) => 1,
            Self::KeyFile(_) => 2,
        }
    }

    /// Uses `text` as a passphrase.
    ///
    /// # Errors
    /// [`LockError::PassphraseLength`]
    pub fn passphrase(text: Zeroizing<Vec<u8>>) -> Result<Self, LockError> {
        match text.len() {
            PASSPHRASE_MIN_BYTES..=PASSPHRASE_MAX_BYTES => Ok(Self::Passphrase(text)),
            _ => Err(LockError::PassphraseLength),
        }
    }

    /// Uses `bytes` as the contents of a key file.
    ///
    /// # Errors
    /// [`LockError::KeyFileLength`]
    pub fn key_file(bytes: Zeroizing<Vec<u8>>) -> Result<Self, LockError> {
        match bytes.len() {
            KEY_FILE_MIN_BYTES..=KEY_FILE_MAX_BYTES => Ok(Self::KeyFile(bytes)),
            _ => Err(LockError::KeyFileLength),
        }
    }
}

/// An error encrypting or decrypting a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LockError {
    /// The passphrase is too short or too long.
    #[error("a passphrase must be {PASSPHRASE_MIN_BYTES} to {PASSPHRASE_MAX_BYTES} bytes long")]
    PassphraseLength,
    /// The key file is too short or too long.
    #[error("a key file must be {KEY_FILE_MIN_BYTES} to {KEY_FILE_MAX_BYTES} bytes long")]
    KeyFileLength,
    /// The key needs a secret of this kind.
    #[error("the key is encrypted and needs {0}")]
    Locked(&'static str),
    /// The secret does not decrypt the key.
    #[error("cannot decrypt the key with {0}: it is the wrong one, or the file was modified")]
    Wrong(&'static str),
    /// The file is not a valid key file.
    #[error("invalid key pair: {0}")]
    Form(String),
    /// The system provided no randomness or no memory.
    #[error("{0}")]
    Platform(String),
}

record! {
    /// The unencrypted header of a sealed file.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct Head {
        kind: u8,
        memory_kib: u32,
        passes: u32,
        lanes: u32,
        salt: [u8; 16],
        nonce: [u8; 12],
        public: Vec<u8>,
    }
}

record! {
    /// A parsed sealed file.
    struct Parts<'a> {
        head: &'a [u8],
        sealed: &'a [u8],
    }
}

/// Encodes the account's key pair as a file protected by `lock`.
///
/// # Errors
/// The system provides no randomness or no memory.
pub fn seal(account: &Account, lock: &KeyLock) -> Result<Zeroizing<Vec<u8>>, LockError> {
    let open = account.to_protobuf().map_err(|error| form(&error))?;
    seal_bytes(open, account.key(), lock)
}

/// Encodes an account's secret bytes as a file protected by `lock`.
///
/// # Errors
/// The system provides no randomness or no memory.
pub fn seal_bytes(
    open: Zeroizing<Vec<u8>>,
    public: &AccountKey,
    lock: &KeyLock,
) -> Result<Zeroizing<Vec<u8>>, LockError> {
    if lock.kind() == 0 {
        return Ok(open);
    }
    let mut drawn = [0; 28];
    getrandom::fill(&mut drawn).map_err(|cause| LockError::Platform(cause.to_string()))?;
    let [salt @ .., _, _, _, _, _, _, _, _, _, _, _, _] = drawn;
    let [_, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, nonce @ ..] = drawn;
    let passphrase = lock.kind() == 1;
    let of = |number: u32| if passphrase { number } else { 0 };
    let head = Head {
        kind: lock.kind(),
        memory_kib: of(MEMORY_KIB),
        passes: of(PASSES),
        lanes: of(LANES),
        salt,
        nonce,
        public: public.to_protobuf().to_vec(),
    };
    let key = match lock {
        KeyLock::Passphrase(text) => {
            derive(&head, &KeyLock::Passphrase(passphrase::canonical(text)))?
        }
        _ => derive(&head, lock)?,
    };
    let head_bytes = to_vec(&head);
    let payload = Payload {
        msg: &open,
        aad: &head_bytes,
    };
    let sealed = ChaCha20Poly1305::new((&*key).into())
        .encrypt(&Nonce::from(head.nonce), payload)
        .map_err(|error| form(&error))?;
    let mut file = Zeroizing::new(MAGIC.to_vec());
    file.extend_from_slice(&to_vec(&Parts {
        head: &head_bytes,
        sealed: &sealed,
    }));
    Ok(file)
}

/// Decodes the account in `file`, decrypting it with `lock` if it is sealed.
///
/// # Errors
/// The file is invalid, or `lock` does not decrypt it.
pub fn open(file: &Zeroizing<Vec<u8>>, lock: &KeyLock) -> Result<Account, LockError> {
    let (opened, public) = open_bytes(file, lock)?;
    let account = Account::from_protobuf(&opened).map_err(|error| form(&error))?;
    match public {
        Some(public) if account.key().to_protobuf() != public => Err(other_key()),
        _ => Ok(account),
    }
}

/// A file's plaintext, and the public key in its header if it was sealed.
pub type Opened = (Zeroizing<Vec<u8>>, Option<Vec<u8>>);

/// Decrypts `file` with `lock` if it is sealed.
///
/// # Errors
/// The file is invalid, or `lock` does not decrypt it.
pub fn open_bytes(file: &Zeroizing<Vec<u8>>, lock: &KeyLock) -> Result<Opened, LockError> {
    let Some((head, parts)) = sealed(file)? else {
        return Ok((file.clone(), None));
    };
    let candidates = match lock {
        KeyLock::Passphrase(text) => {
            let spellings = passphrase::spellings(text).into_iter();
            spellings.map(KeyLock::Passphrase).collect()
        }
        _ => vec![lock.clone()],
    };
    for candidate in candidates {
        let key = derive(&head, &candidate)?;
        let payload = Payload {
            msg: parts.sealed,
            aad: parts.head,
        };
        let cipher = ChaCha20Poly1305::new((&*key).into());
        if let Ok(opened) = cipher.decrypt(&Nonce::from(head.nonce), payload) {
            return Ok((Zeroizing::new(opened), Some(head.public)));
        }
    }
    Err(LockError::Wrong(lock.name()))
}

/// The error for a header whose public key does not match the encrypted key.
pub fn other_key() -> LockError {
    LockError::Form("the public key does not match the private key".to_owned())
}

/// The error for a file with invalid contents.
pub fn form(error: &dyn std::fmt::Display) -> LockError {
    LockError::Form(error.to_string())
}

/// The file's public key and the kind of secret that protects it. A sealed file's header is not
/// authenticated until the file is decrypted.
///
/// # Errors
/// The file is invalid.
pub fn public(file: &Zeroizing<Vec<u8>>) -> Result<(AccountKey, &'static str), LockError> {
    public_of(file, |open| {
        let account = Account::from_protobuf(open).map_err(|error| form(&error))?;
        Ok(account.key().clone())
    })
}

/// Like [`public`], with `read` to parse an unencrypted file.
///
/// # Errors
/// The file is invalid.
pub fn public_of(
    file: &Zeroizing<Vec<u8>>,
    read: impl FnOnce(&Zeroizing<Vec<u8>>) -> Result<AccountKey, LockError>,
) -> Result<(AccountKey, &'static str), LockError> {
    match sealed(file)? {
        None => Ok((read(file)?, KeyLock::Open.name())),
        Some((head, _)) => {
            let key = AccountKey::from_protobuf(&head.public).map_err(|error| form(&error))?;
            Ok((key, lock_of(head.kind)?))
        }
    }
}

fn sealed(file: &[u8]) -> Result<Option<(Head, Parts<'_>)>, LockError> {
    let Some(rest) = file.strip_prefix(MAGIC) else {
        return Ok(None);
    };
    let form = |error: CborError| LockError::Form(error.to_string());
    let parts: Parts<'_> = from_slice(rest).map_err(form)?;
    let head: Head = from_slice(parts.head).map_err(form)?;
    Ok(Some((head, parts)))
}

fn lock_of(kind: u8) -> Result<&'static str, LockError> {
    match kind {
        1 => Ok("a passphrase"),
        2 => Ok("a key file"),
        _ => Err(LockError::Form(format!("unknown encryption type {kind}"))),
    }
}

fn derive(head: &Head, lock: &KeyLock) -> Result<Zeroizing<[u8; 32]>, LockError> {
    let needed = lock_of(head.kind)?;
    let mut key = Zeroizing::new([0; 32]);
    match lock {
        KeyLock::Passphrase(passphrase) if head.kind == 1 => {
            let within = head.memory_kib <= MEMORY_MAX_KIB
                && head.passes <= PASSES_MAX
                && head.lanes <= LANES_MAX;
            let params = Params::new(head.memory_kib, head.passes, head.lanes, Some(32));
            let params = params.ok().filter(|_| within);
            let params = params.ok_or_else(|| {
                LockError::Form("the key derivation parameters are out of range".to_owned())
            })?;
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
                .hash_password_into(passphrase, &head.salt, key.as_mut_slice())
                .map_err(|error| LockError::Platform(error.to_string()))?;
        }
        KeyLock::KeyFile(bytes) if head.kind == 2 => {
            let mut hasher = blake3::Hasher::new_derive_key(KEY_FILE_CONTEXT);
            hasher.update(&head.salt).update(bytes);
            key = Zeroizing::new(*hasher.finalize().as_bytes());
        }
        _ => return Err(LockError::Locked(needed)),
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account() -> Account {
        Account::ed25519(Zeroizing::new([7; 32])).expect("an account")
    }

    fn locks() -> [KeyLock; 2] {
        let passphrase = Zeroizing::new(b"correct horse".to_vec());
        let file = Zeroizing::new(vec![9; 32]);
        [
            KeyLock::passphrase(passphrase).expect("long enough"),
            KeyLock::key_file(file).expect("long enough"),
        ]
    }

    #[test]
    #[ignore = "slow"]
    fn a_sealed_key_opens_under_its_own_lock_alone() {
        for lock in locks() {
            let file = seal(&account(), &lock).expect("sealed");
            assert_eq!(open(&file, &lock).expect("opened").did(), account().did());
            let (key, under) = public(&file).expect("readable");
            assert_eq!((key.did(), under), (account().did(), lock.name()));
            assert_eq!(
                open(&file, &KeyLock::Open).err(),
                Some(LockError::Locked(under))
            );
            let secret = account().to_protobuf().expect("a key pair");
            assert!(
                !file
                    .windows(32)
                    .any(|it| secret.windows(32).any(|of| of == it)
                        && !account().key().to_protobuf().windows(32).any(|of| of == it))
            );
            // Sealing the same key twice gives different files.
            assert_ne!(*seal(&account(), &lock).expect("sealed"), *file);
        }
        let [passphrase, file] = locks();
        let sealed = seal(&account(), &passphrase).expect("sealed");
        assert_eq!(
            open(&sealed, &file).err(),
            Some(LockError::Locked("a passphrase"))
        );
        let other = KeyLock::passphrase(Zeroizing::new(b"correct hors!".to_vec())).expect("long");
        assert_eq!(
            open(&sealed, &other).err(),
            Some(LockError::Wrong("a passphrase"))
        );
        let plain = seal(&account(), &KeyLock::Open).expect("written");
        assert_eq!(
            open(&plain, &passphrase).expect("opened").did(),
            account().did()
        );
    }

    #[test]
    fn a_key_with_a_decomposed_passphrase_still_opens() {
        let lock = |text: &str| KeyLock::passphrase(Zeroizing::new(text.into())).expect("long");
        let (nfc, nfd) = (lock("caf\u{e9} au lait"), lock("cafe\u{301} au lait"));
        let head = Head {
            kind: 1,
            memory_kib: 64,
            passes: 1,
            lanes: 1,
            salt: [1; 16],
            nonce: [2; 12],
            public: account().key().to_protobuf().to_vec(),
        };
        let (key, head_bytes) = (derive(&head, &nfd).expect("a key"), to_vec(&head));
        let payload = Payload {
            msg: &account().to_protobuf().expect("a key pair"),
            aad: &head_bytes,
        };
        let sealed =
            ChaCha20Poly1305::new((&*key).into()).encrypt(&Nonce::from(head.nonce), payload);
        let parts = Parts {
            head: &head_bytes,
            sealed: &sealed.expect("sealed"),
        };
        let file = Zeroizing::new([MAGIC, &to_vec(&parts)].concat());
        for typed in [nfc, nfd] {
            assert_eq!(open(&file, &typed).expect("opened").did(), account().did());
        }
        assert!(open(&file, &lock("cafe au lait")).is_err());
    }

    #[test]
    fn a_sealed_key_detects_changes_and_bounds_its_costs() {
        let [_, lock] = locks();
        let file = seal(&account(), &lock).expect("sealed");
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(open(&changed, &lock).is_err(), "byte {at}");
        }
        for length in 0..file.len() {
            assert!(open(&Zeroizing::new(file[..length].to_vec()), &lock).is_err());
        }
        let [passphrase, _] = locks();
        let head = |memory_kib, passes, lanes| Head {
            kind: 1,
            memory_kib,
            passes,
            lanes,
            salt: [0; 16],
            nonce: [0; 12],
            public: Vec::new(),
        };
        for beyond in [
            head(MEMORY_MAX_KIB + 1, 1, 1),
            head(64, PASSES_MAX + 1, 1),
            head(u32::MAX, u32::MAX, u32::MAX),
            head(0, 0, 0),
        ] {
            assert!(matches!(
                derive(&beyond, &passphrase),
                Err(LockError::Form(_))
            ));
        }
        assert!(KeyLock::passphrase(Zeroizing::new(vec![0; 7])).is_err());
        assert!(KeyLock::key_file(Zeroizing::new(vec![0; 31])).is_err());
    }
}
