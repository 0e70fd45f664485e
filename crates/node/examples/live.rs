//! A sensor streams readings that are never stored. Its reader stalls once, and then gets the newest.
//!
//! Run it with `cargo run --example live`. It needs only `overlane-node` and `tokio`.

use std::error::Error;
use std::time::Duration;

use overlane_node::testing;
use tokio::time::{interval, sleep};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [sensor, screen] = testing::linked(["sensor", "screen"]).await?;

    // A listener gets what arrives from now on.
    let mut levels = screen.live("level").listen()?;

    let live = sensor.live("level");
    let sending = tokio::spawn(async move {
        let mut ticks = interval(Duration::from_millis(5));
        for level in 0.. {
            ticks.tick().await;
            // This never waits, neither for the screen nor for a disk.
            if live.send("screen", level.to_string()).is_err() {
                break;
            }
        }
    });

    for stall_ms in [0, 0, 1_000, 0] {
        sleep(Duration::from_millis(stall_ms)).await;
        let level = levels.recv().await?;
        let text = level.text().unwrap_or_default();
        match level.missed {
            Some(missed) => println!("level {text}, after {missed} missed"),
            None => println!("level {text}, after an unknown gap"),
        }
    }

    sending.abort();
    sensor.shutdown().await;
    screen.shutdown().await;
    Ok(())
}
