//! How the lanes of a WebRTC connection share a slow line.

use std::time::Duration;

use overlane_core::Class;
use overlane_core::wire::bounds::FRAME_MAX_BYTES;

use super::line::Line;
use super::transport::{End, opened};
use crate::connection::ConnectionConfig;
use crate::transport::{Recovery, TransportEvent};

const SMALL_BYTES: usize = 600;

/// The frames of the transfer that are observed.
const FRAMES: usize = 6;

/// Runs a transfer on one lane and a flood of small messages on another. Returns how many small messages arrive
/// between the transfer's frames.
async fn small_between_frames(large: Class, small: Class) -> Vec<usize> {
    let line = Line::new(Duration::from_millis(5), 16_000).await;
    let config = ConnectionConfig::default();
    let sender = End::with(&config, Recovery::Flow).await;
    let receiver = End::with(&config, Recovery::Flow).await;
    receiver.connection.cable().lengthen();
    line.introduce(&sender, &receiver).await;
    let (sender, mut receiver) = opened((sender, receiver)).await;
    // Like a link's driver, it has one send in progress for each lane.
    let flood = async |class, bytes| loop {
        sender.send(class, vec![0; bytes]).await;
    };
    let receive = async {
        let mut runs = Vec::new();
        while runs.len() <= FRAMES {
            match (receiver.next().await, runs.last_mut()) {
                (TransportEvent::Message(class, _), _) if class == large => runs.push(0),
                (TransportEvent::Message(..), Some(run)) => *run += 1,
                _ => {}
            }
        }
        runs.truncate(FRAMES);
        runs
    };
    tokio::select! {
        runs = receive => runs,
        () = flood(large, FRAME_MAX_BYTES) => unreachable!(),
        () = flood(small, SMALL_BYTES) => unreachable!(),
    }
}

/// Turns by message would pass one small message for each frame, and a priority for small messages no frame at all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_data_lanes_share_a_slow_line_by_bytes() {
    for (large, small) in [
        (Class::Application, Class::E2e),
        (Class::Storage, Class::Application),
        (Class::E2e, Class::Storage),
    ] {
        let runs = small_between_frames(large, small).await;
        let small_bytes = runs.iter().sum::<usize>() * SMALL_BYTES;
        let large_bytes = FRAMES * FRAME_MAX_BYTES;
        assert!(
            (large_bytes / 2..large_bytes * 3 / 2).contains(&small_bytes),
            "{runs:?} of {small} between the frames of {large}"
        );
    }
}
