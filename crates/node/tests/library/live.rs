//! Live messages between nodes in one process, over real links.

use std::time::Duration;

use overlane_node::delivery::App;
use overlane_node::live::{LiveError, LiveListener, LiveMessage};
use overlane_node::{Coded, Node, testing};
use overlane_runtime::internal::Internals;
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(30);

/// Sends `body` again and again until the listener has it, as a sensor would.
async fn pass(
    from: &Node,
    namespace: &str,
    to: &str,
    body: &str,
    listener: &mut LiveListener,
) -> LiveMessage {
    let passed = async {
        loop {
            let _ = from.live(namespace).send(to, body);
            sleep(Duration::from_millis(20)).await;
            let mut arrived = std::iter::from_fn(|| listener.try_recv());
            if let Some(message) = arrived.find(|message| message.text() == Some(body)) {
                return message;
            }
        }
    };
    timeout(PATIENCE, passed).await.unwrap()
}

/// Sends until a send fails, and returns the error.
async fn refusal(from: &Node, namespace: &str, to: &str) -> LiveError {
    let refused = async {
        loop {
            if let Err(error) = from.live(namespace).send(to, "refused") {
                return error;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, refused).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn law_a_block_and_a_removal_stop_live_messages_at_once() {
    let [owner, ann, ben] = testing::team(["owner", "ann", "ben"]).await.unwrap();
    let mut poses = ben.live("pose").listen().unwrap();
    assert_eq!(
        pass(&ann, "pose", "ben", "first", &mut poses).await.from,
        ann.did()
    );

    ben.contacts().block(ann.did()).await.unwrap();
    assert_eq!(refusal(&ann, "pose", "ben").await.code(), "live/refused");
    ben.contacts().unblock(ann.did()).await.unwrap();
    let mut arrived = std::iter::from_fn(|| poses.try_recv());
    assert!(arrived.all(|pose| pose.text() == Some("first")));
    assert!(pass(&ann, "pose", "ben", "second", &mut poses).await.missed > Some(0));

    // The removed member neither gets the owner's messages, nor sends it any.
    let mut at_owner = owner.live("pose").listen().unwrap();
    pass(&ben, "pose", "owner", "third", &mut at_owner).await;
    pass(&owner, "pose", "ben", "third", &mut poses).await;
    owner.members().remove(ben.did()).await.unwrap();
    ben.live("pose").send(owner.did(), "refused").ok();
    let error = refusal(&owner, "pose", &ben.did().to_string()).await;
    assert_eq!(error.code(), "live/refused");
    let mut arrived = std::iter::from_fn(|| poses.try_recv().or_else(|| at_owner.try_recv()));
    assert!(arrived.all(|pose| pose.text() != Some("refused")));
}

#[tokio::test(flavor = "multi_thread")]
async fn law_an_applications_senders_and_token_apply_to_live_messages() {
    let [hub, pump, other] = testing::linked(["hub", "pump", "other"]).await.unwrap();
    let mut declaration = App::new("levels");
    declaration.senders.insert(pump.did());
    let token = hub.apps().add(declaration).await.unwrap().unwrap();
    let (app, _) = hub.app_of_token(&token).await.unwrap().unwrap();
    assert_eq!(
        app.live("billing").listen().unwrap_err().code(),
        "app/forbidden"
    );
    let error = app.live("billing").send("pump", "").unwrap_err();
    assert_eq!(error.code(), "app/forbidden");

    let mut levels = app.live("levels.tank").listen().unwrap();
    let mut notes = hub.live("notes").listen().unwrap();
    let error = refusal(&other, "levels.tank", "hub").await;
    assert!(matches!(error, LiveError::Excluded { .. }), "{error}");
    assert_eq!(other.live("").obstacles(), [(hub.did(), error)]);
    let error = other.live("levels.pipe").reach("hub").await.unwrap_err();
    assert_eq!(error.code(), "live/refused");
    pass(&other, "notes", "hub", "note", &mut notes).await;
    assert_eq!(levels.try_recv(), None);
    pass(&pump, "levels.tank", "hub", "12", &mut levels).await;

    hub.apps().replace_token("levels").await.unwrap();
    assert_eq!(levels.recv().await.unwrap_err().code(), "app/forbidden");
    let error = app.live("levels").send("pump", "").unwrap_err();
    assert_eq!(error.code(), "app/forbidden");

    // The refusal ends with the list.
    hub.apps().remove("levels").await.unwrap();
    let mut levels = hub.live("levels.tank").listen().unwrap();
    pass(&other, "levels.tank", "hub", "13", &mut levels).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_live_message_leaves_before_its_sender_stops() {
    let [hub, pump] = testing::linked(["hub", "pump"]).await.unwrap();
    let mut levels = hub.live("level").listen().unwrap();
    let live = pump.live("level");
    live.send("hub", "12").unwrap();
    pump.shutdown().await;
    let level = timeout(PATIENCE, levels.recv()).await.unwrap().unwrap();
    assert_eq!((level.text(), level.missed), (Some("12"), Some(0)));
    assert_eq!(live.send(hub.did(), "13"), Err(LiveError::Closed));

    hub.live("level").send("self", "own").unwrap();
    let error = hub.live("level").reach("pump").await.unwrap_err();
    assert_eq!(error.code(), "live/offline");
    hub.shutdown().await;
    assert_eq!(levels.recv().await.unwrap().from, hub.did());
    assert_eq!(levels.recv().await, Err(LiveError::Closed));
}
