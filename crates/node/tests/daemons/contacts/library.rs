//! Contacts through the library, on paths that the command line does not have.

use overlane_node::NodeBuilder;
use overlane_node::contacts::Accept;
use overlane_node::refs::{Answer, Call, CallError};

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_contact_ends_its_calls() {
    let dir = tempfile::tempdir().expect("a folder");
    let ann = NodeBuilder::in_memory().expect("an account");
    let ann = ann.open_network(true).spawn().await.expect("ann");
    let bob = NodeBuilder::open(dir.path().join("bob"))
        .await
        .expect("a home");
    let bob = bob
        .open_network(true)
        .accept(Accept::Contacts)
        .spawn()
        .await
        .expect("bob");
    ann.connect(bob.url().expect("a URL"))
        .await
        .expect("a link");
    assert!(
        bob.contacts()
            .add("ann", ann.account())
            .await
            .expect("saved")
    );
    assert_eq!(bob.resolve("ann").expect("a contact").did, ann.did());

    let service = bob
        .refs()
        .export(|_: Call| async { Answer::bytes("pong") })
        .await
        .expect("a service");
    let ticket = bob
        .refs()
        .ticket(service.token(b"").await.expect("kept"))
        .await
        .expect("a ticket");
    let service = ann.refs().redeem(&ticket).await.expect("a reference");
    let call = async || service.send("ping", &[]).await.expect("sent").await;
    call().await.expect("an answer");

    assert!(bob.contacts().remove(ann.did()).await.expect("saved"));
    assert!(matches!(call().await, Err(CallError::Refused(_))));
    ann.shutdown().await;
    bob.shutdown().await;
}
