use std::collections::HashSet;

use overlane_core::Coded;
use overlane_delivery::Row;
use overlane_storage_native::RowCipher;
use overlane_storage_native::disk::{CrashChoices, Disk, Image};

use super::*;

const FOLDER: &str = "/queues";
const SECRET: &[u8] = b"CONFIDENTIAL";

fn keys() -> QueueKeys {
    QueueKeys::derive(b"an account")
}

fn open(disk: &Disk) -> QueuesStore {
    let store = QueuesStore::open_on(disk.vfs(), Path::new(FOLDER)).unwrap();
    store.with_cipher(Cipher::new(&keys(), false))
}

fn rows(disk: &Disk) -> Vec<Row> {
    let (mut store, mut rows, mut from) = (open(disk), Vec::new(), Vec::new());
    while let Some(row) = store.first(&from, &[u8::MAX]).unwrap() {
        from = [&row.0[..], &[0]].concat();
        rows.push(row);
    }
    rows
}

fn holds_plaintext(image: &Image) -> bool {
    let mut files = image.files().filter_map(|path| image.file(path));
    files.any(|file| file.windows(SECRET.len()).any(|it| it == SECRET))
}

/// A store that was not closed. It has a page, a deleted page and an idempotency key.
fn plain_store() -> Disk {
    let disk = Disk::new();
    let mut store = open(&disk);
    let page = |number: u8| (vec![11, number], Some(SECRET.repeat(9)));
    store.commit(&[page(1), page(2)].into()).unwrap();
    store.compact().unwrap();
    let key = [&[16][..], &[7; 20], SECRET].concat();
    let changes = [(vec![11, 1], None), (key, Some(vec![1]))];
    store.commit(&changes.into()).unwrap();
    Disk::from_image(&disk.image())
}

fn run(disk: &Disk) -> Result<(), StoreError> {
    convert(&disk.vfs(), Path::new(FOLDER), &keys())
}

#[test]
fn crash_a_conversion_loses_no_row_and_can_be_repeated() {
    let disk = plain_store();
    let before = rows(&Disk::from_image(&disk.image()));
    assert!(holds_plaintext(&disk.image()));
    run(&disk).unwrap();
    let after = rows(&Disk::from_image(&disk.image()));
    assert_eq!((before.len(), after.len()), (2, 3));
    assert_eq!(before[0], after[0]);
    let choices = CrashChoices {
        exhaustive_max: 1,
        samples: 1,
        seed: 7,
        last_kept: false,
    };
    let (recording, mut seen) = (disk.recording(), HashSet::new());
    for position in 0..=recording.len() {
        recording.crash_images(position, choices, |image| {
            if !seen.insert(image.digest()) {
                return;
            }
            let disk = Disk::from_image(&image);
            let found = rows(&disk);
            assert!(found == before || found == after, "at {position}");
            if seen.len() % 8 == 0 {
                run(&disk).unwrap();
                assert_eq!(rows(&disk), after, "at {position}");
                assert!(!holds_plaintext(&disk.image()), "at {position}");
            }
        });
    }
    assert!(seen.len() > 20, "{} images", seen.len());
}

#[test]
fn a_conversion_without_room_changes_no_row() {
    let disk = plain_store();
    let before = rows(&disk);
    disk.set_capacity(u64::from(u32::MAX));
    disk.set_capacity(disk.used_bytes().unwrap() + (2 << 20));
    assert_eq!(run(&disk).unwrap_err().code(), "store/full");
    assert_eq!(rows(&disk), before);
    disk.set_capacity(u64::from(u32::MAX));
    run(&disk).unwrap();
    assert!(!holds_plaintext(&disk.image()));
}

#[test]
fn a_value_decrypts_only_under_its_own_row_and_key() {
    let mut cipher = Cipher::new(&keys(), true);
    let changes: Changes = [(vec![11, 1], Some(SECRET.to_vec()))].into();
    let mut encrypt = || {
        let encrypted = cipher.encrypt(&changes).unwrap().into_owned();
        encrypted.into_values().flatten().next().unwrap()
    };
    let (value, again) = (encrypt(), encrypt());
    assert_ne!(value, again);
    let decrypted = cipher.decrypt((vec![11, 1], value.clone()));
    assert_eq!(decrypted.unwrap().1, SECRET);
    assert!(cipher.decrypt((vec![11, 2], value.clone())).is_err());
    for length in 2..value.len() {
        let cut = value[..length].to_vec();
        assert!(cipher.decrypt((vec![11, 1], cut)).is_err());
    }
    let mut other = Cipher::new(&QueueKeys::derive(b"another account"), true);
    let refused = other.decrypt((vec![11, 1], value)).unwrap_err();
    assert_eq!(refused.code(), "home/queues_undecryptable");
}

/// The vectors come from libsodium and Python's `blake3`.
#[test]
fn golden_an_account_derives_the_documented_keys() {
    const VALUE: &str = "ff01000102030405060708090a0b0c0d0e0f1011121314151617\
                         948f1e41c16e7ca5aa4e220f2a1434cd87e8798f1206c79b6e5b4713";
    let account = Account::ed25519(Zeroizing::new([7; 32])).unwrap();
    let keys = QueueKeys::of_account(&HomeDir::at("home"), &account).unwrap();
    let stored = (vec![11, 1], hex::decode(VALUE).unwrap());
    assert_eq!(Cipher::new(&keys, true).decrypt(stored).unwrap().1, SECRET);
    let key = [&[16][..], &[7; 20], SECRET].concat();
    let (hashed, _) = privacy::hash_keys(&keys.salt, (key, Vec::new())).unwrap();
    assert_eq!(hex::encode(hashed), "101350d7bb7d1d6a19bc75962940c79597");
}
