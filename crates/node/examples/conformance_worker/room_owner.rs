//! The owner in the room scenarios.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_node::Node;
use overlane_node::objects::{CallContext, MethodResult, Object, Objects, Remote};
use tokio::sync::Mutex;

use crate::room_guest::{Values, report};

struct Member {
    listener: Remote,
    seat: Remote,
}

type Members = Arc<Mutex<BTreeMap<String, Member>>>;
type Room = (Objects, Members);

async fn join(
    (objects, members): Room,
    (name, listener): (String, Remote),
) -> MethodResult<Remote> {
    let seat = Object::new((members.clone(), name.clone())).method("say", say);
    let seat = objects.export(seat).await?;
    members.lock().await.insert(
        name.clone(),
        Member {
            listener,
            seat: seat.clone(),
        },
    );
    let given = seat.clone();
    tokio::spawn(async move {
        given.released().await;
        members
            .lock()
            .await
            .retain(|_, member| member.seat != given);
        report(&format!("freed {name}"))
    });
    Ok(seat)
}

async fn say((members, name): (Members, String), text: String) -> MethodResult<()> {
    report(&format!("said {name} {text}"))?;
    for member in members.lock().await.values() {
        let _ = member.listener.try_notify("heard", (&name, &text)).await;
    }
    Ok(())
}

/// Only a repeat of this call returns.
async fn hold(_: Room, name: String) -> MethodResult<()> {
    if !CallContext::current().is_some_and(|call| call.is_repeat()) {
        report(&format!("holding {name}"))?;
        std::future::pending::<()>().await;
    }
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> MethodResult<()> {
    let node = Node::open(std::env::var("OVERLANE_HOME")?).await?;
    let room = Object::new((node.objects(), Members::default()))
        .method("join", join)
        .method("hold", hold)
        .method("echo", async |_, values: Values| Ok(values))
        .method("remove", async |_, seat: Remote| {
            Ok(seat.revoke("removed by the host").await?)
        });
    report(&format!(
        "ticket {}",
        node.objects().publish("room", room).await?
    ))?;
    std::future::pending().await
}
