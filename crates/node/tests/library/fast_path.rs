//! The fast path between two nodes of this release.

use overlane_node::Node;
use overlane_node::delivery::{SendState, Until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn linked_nodes_acknowledge_without_transactions() {
    const MESSAGES: u64 = 40;
    let homes = crate::support::temp_dir().unwrap();
    let from = crate::support::open_node(homes.path().join("from")).await;
    let to = crate::support::open_node(homes.path().join("to")).await;
    from.connect(to.url().unwrap()).await.unwrap();
    for _ in 0..MESSAGES {
        let id = from.message(to.did(), "hello").await.unwrap().id();
        let status = from.outbox().status(id, Until::Final).await.unwrap();
        assert_eq!(status.state, SendState::Delivered);
    }
    let counters = async |node: &Node| node.status().await.unwrap().counters;
    // The receiver's few transactions answer probes and look for mail.
    assert!(counters(&to).await.sent < MESSAGES / 2);
    assert!(counters(&to).await.opened >= MESSAGES);
    from.shutdown().await;
    to.shutdown().await;
}
