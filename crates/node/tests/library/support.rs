//! Helpers that the tests of embedded nodes share.

use std::collections::BTreeMap;

use overlane_core::identity::Account;
use overlane_core::transaction::{Message, Namespace};
use overlane_core::{Class, Coded};
use overlane_node::{Event, Node, NodeBuilder};
use overlane_storage_native::testkit::MemoryStore;
use zeroize::Zeroizing;

/// Under `cargo test` all tests share one process, which macOS gives 256 descriptors.
const OPEN_FILES: u64 = 8_192;

/// Returns a directory for homes, and raises the descriptor limit for their stores.
pub(crate) fn temp_dir() -> std::io::Result<tempfile::TempDir> {
    overlane_os::raise_open_files(OPEN_FILES)?;
    tempfile::tempdir()
}

pub(crate) fn account(seed: u8) -> Account {
    Account::ed25519(Zeroizing::new([seed; 32])).expect("an account")
}

/// Returns a builder for account `number`, on a store that the test can keep and break.
pub(crate) fn builder(number: u8, store: &MemoryStore) -> NodeBuilder {
    overlane_os::raise_open_files(OPEN_FILES).expect("a limit within the hard one");
    Node::builder()
        .open_network(true)
        .account(account(number))
        .store(Box::new(store.clone()))
}

/// Starts the node of a home in an open network.
pub(crate) async fn open_node(home: impl AsRef<std::path::Path>) -> Node {
    let builder = NodeBuilder::open(home).await.expect("a home");
    builder.open_network(true).spawn().await.expect("a node")
}

/// Returns a builder for a test node in an open network.
pub(crate) fn open_in_memory() -> NodeBuilder {
    let builder = NodeBuilder::in_memory().expect("an account");
    builder.open_network(true)
}

pub(crate) fn message(class: Class, body: &[u8]) -> Message<'_> {
    match class {
        Class::Control => Message::Control(body),
        Class::Storage => Message::Storage(body),
        Class::E2e => Message::E2e(body),
        Class::Application => Message::Application {
            namespace: Namespace::new("test").expect("a namespace"),
            body,
        },
    }
}

/// Sends `count` messages of every class at once, each class from a task of its own.
pub(crate) async fn send_all(node: &Node, to: &Node, count: u32) {
    let tasks = Class::ALL.map(|class| {
        let (node, to) = (node.clone(), to.did());
        tokio::spawn(async move {
            for number in 0..count {
                let sent = node
                    .transaction(to, message(class, &number.to_be_bytes()))
                    .await;
                sent.unwrap_or_else(|error| panic!("{class} {number}: {error}"));
            }
        })
    });
    for task in tasks {
        task.await.expect("sent");
    }
}

/// Takes `count` messages of every class, and gives the numbers of each in their order.
pub(crate) async fn take_all(node: &Node, count: u32) -> BTreeMap<Class, Vec<u32>> {
    let messages = node.messages();
    let mut taken = BTreeMap::<Class, Vec<u32>>::new();
    for _ in 0..count * 4 {
        let delivery = messages.next().await.expect("a message");
        let body = delivery.item().message().body().try_into();
        let number = u32::from_be_bytes(body.expect("four bytes"));
        taken
            .entry(delivery.item().class())
            .or_default()
            .push(number);
    }
    taken
}

/// The next refusal's code.
pub(crate) async fn refusal(events: &mut tokio::sync::broadcast::Receiver<Event>) -> &'static str {
    loop {
        if let Event::Refused { refusal, .. } = events.recv().await.expect("an event") {
            return refusal.code();
        }
    }
}
