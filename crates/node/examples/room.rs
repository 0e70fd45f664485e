//! A chat room of remote objects. A guest passes a callback and gets a seat, which the host can revoke.
//! The seat is freed when its guest drops it, shuts down or stays absent.
//!
//! Run it with `cargo run --example room`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use overlane_node::objects::{MethodResult, Object, Objects, Remote};
use overlane_node::testing;
use tokio::sync::Mutex;

/// Each member's listener and seat, by name.
type Members = Arc<Mutex<BTreeMap<String, (Remote, Remote)>>>;
type Room = (Objects, Members);

async fn join(
    (objects, members): Room,
    (name, listener): (String, Remote),
) -> MethodResult<Remote> {
    let mut seated = members.lock().await;
    if seated.contains_key(&name) {
        return Err("that name is taken".into());
    }
    let seat = Object::new((members.clone(), name.clone())).method("say", say);
    let seat = objects.export(seat).await?;
    seated.insert(name.clone(), (listener, seat.clone()));
    let (members, given) = (members.clone(), seat.clone());
    tokio::spawn(async move {
        given.released().await;
        members.lock().await.remove(&name);
    });
    Ok(seat)
}

async fn say((members, name): (Members, String), text: String) -> MethodResult<()> {
    for (listener, _) in members.lock().await.values() {
        // A listener that is gone or far behind misses the line, and delays nobody.
        let _ = listener.try_notify("heard", (&name, &text)).await;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> MethodResult<()> {
    let (host, guest) = (testing::node().await?, testing::node().await?);
    host.objects()
        .set_absence_limit(Duration::from_secs(60))
        .await?;
    let members = Members::default();
    let room = Object::new((host.objects(), members.clone())).method("join", join);
    let ticket = host.objects().publish("room", room).await?;

    let room = guest.objects().redeem(&ticket).await?;
    let listener = Object::new(()).method("heard", async |(), (from, text): (String, String)| {
        println!("{from}: {text}");
        Ok(())
    });
    let listener = guest.objects().export(listener).await?;
    let seat = room.pipeline("join", ("ben", listener)).await?;
    seat.call::<()>("say", "hello").await?;

    let (_, given) = members
        .lock()
        .await
        .get("ben")
        .cloned()
        .ok_or("no such member")?;
    given.revoke("the host removed you").await?;
    if let Err(error) = seat.call::<()>("say", "hello?").await {
        println!("{error}");
    }
    tokio::join!(guest.shutdown(), host.shutdown());
    Ok(())
}
