//! Stores on relative paths outlast a change of the working directory.

use std::path::Path;
use std::process::Command;

use overlane_core::Did;
use overlane_core::identity::Account;
use overlane_core::store::queue::QueueStore;
use overlane_storage_native::admission::{Options, Receiver, Sender, Senders};
use overlane_storage_native::vfs::{OpenMode, RealVfs, Vfs};
use overlane_storage_native::{
    FILES_BUDGET_BYTES, LogsStore, QueuesStore, RefsStore, StoreKind, open,
};

const IS_ALONE: &str = "OVERLANE_TEST_IS_ALONE";

#[test]
fn every_store_keeps_its_folder_when_the_working_directory_changes() {
    // All tests of a process share its working directory.
    if std::env::var_os(IS_ALONE).is_none() {
        let dir = tempfile::tempdir().unwrap();
        let output = Command::new(std::env::current_exe().unwrap())
            .arg("every_store_keeps_its_folder_when_the_working_directory_changes")
            .env(IS_ALONE, "1")
            .current_dir(dir.path())
            .output();
        let report = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(report.contains("ok. 1 passed"), "{report}");
        return;
    }
    let shop = Did([2; 20]);
    // A small capacity gives short segments, so that the journal soon writes a snapshot.
    let options = Options::default().capacity(1);
    let sender = Sender::open("sender", Account::ed25519([1; 32].into()).unwrap()).unwrap();
    let receiver = Receiver::open_with("receiver", shop, Senders::anyone(), &options).unwrap();
    let mut files = open(Path::new("files"), StoreKind::Files, FILES_BUDGET_BYTES).unwrap();
    let mut queues = QueuesStore::open(Path::new("queues")).unwrap();
    let logs = LogsStore::open(Path::new("logs")).unwrap();
    let refs = RefsStore::open(Path::new("refs")).unwrap();

    RealVfs.create_folder(Path::new("work")).unwrap();
    std::env::set_current_dir("work").unwrap();
    for frame in sender.sign_all(shop, &["pay 100"; 500]).unwrap() {
        receiver.admit(&frame).unwrap();
    }
    files.scan().unwrap();
    queues.commit(&[(vec![1], Some(vec![2]))].into()).unwrap();
    drop((sender, receiver, files, queues, logs, refs));

    assert_eq!(RealVfs.list(Path::new(".")).unwrap().len(), 0);
    for store in ["queues", "logs", "refs"] {
        let marker = Path::new("..").join(store).join("clean");
        assert!(
            RealVfs.open(&marker, OpenMode::Read).is_ok(),
            "{store} did not close"
        );
    }
}
