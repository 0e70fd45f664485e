//! The owner in the lock scenarios.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use overlane_node::Node;
use overlane_node::objects::{MethodResult, Object, Objects, Remote};
use tokio::sync::Mutex;

use crate::room_guest::report;

type Lock = (Objects, Arc<Mutex<()>>);

async fn acquire((objects, lock): Lock, name: String) -> MethodResult<Remote> {
    report(&format!("waiting {name}"))?;
    let guard = lock.lock_owned().await;
    report(&format!("lock taken by {name}"))?;
    let lease = Object::new(()).method("work", async |(), ()| {
        report("lock work begins")?;
        crate::released().await;
        Ok(report("lock work ends")?)
    });
    let lease = objects.export(lease).await?;
    let own = lease.clone();
    tokio::spawn(async move {
        own.released().await;
        let reported = report(&format!("lock freed by {name}"));
        drop(guard);
        reported
    });
    Ok(lease)
}

#[tokio::main]
pub(crate) async fn main() -> MethodResult<()> {
    let node = Node::open(std::env::var("OVERLANE_HOME")?).await?;
    let lock = Object::new((node.objects(), Arc::default()))
        .method("acquire", acquire)
        .method("wait", async |(_, lock), ()| {
            drop(lock.lock().await);
            Ok(())
        })
        .method("padded", async |lock, (name, bytes): (String, usize)| {
            Ok(("x".repeat(bytes), acquire(lock, name).await?))
        })
        .method("dated", async |lock, name: String| {
            // Serde refuses a time before 1970.
            Ok((
                UNIX_EPOCH - Duration::from_secs(1),
                acquire(lock, name).await?,
            ))
        })
        .method("revoke", async |_, lease: Remote| {
            Ok(lease.revoke("expired").await?)
        })
        .method("take", async |(objects, _), ticket: String| {
            let own = objects.redeem_without_dialling(&ticket.parse()?).await?;
            let _lease: Remote = own.call("acquire", "first").await?;
            report("lock work begins")?;
            crate::released().await;
            Ok(report("lock work ends")?)
        });
    let ticket = node.objects().publish("lock", lock).await?;
    report(&format!("ticket {ticket}"))?;
    std::future::pending().await
}
