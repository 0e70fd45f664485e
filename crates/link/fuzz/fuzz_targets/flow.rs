//! Any packets at any time: no panic, no record larger than its packet, and a timer that moves on.
#![no_main]

#[allow(dead_code, unused_imports)]
#[path = "../../src/socket/flow/mod.rs"]
mod flow;

use std::time::{Duration, Instant};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut now = Instant::now();
    let mut flow = flow::Flow::new(*b"receiver", [0; 8], now);
    for step in input.split(|byte| *byte == b'|') {
        let Some((&wait_ms, packet)) = step.split_first() else {
            flow.send(&[&[23, 0xfe, 0xfd, 0, 1][..], &[0; 1_220]].concat());
            continue;
        };
        // Records are kept until the first long wait.
        if wait_ms >= 64 {
            assert!(
                flow.release()
                    .iter()
                    .all(|record| record.len() < input.len())
            );
        }
        now += Duration::from_millis(wait_ms.into());
        flow.receive(packet, now, |record| assert!(record.len() < input.len()));
        while flow.poll_transmit(now).is_some() {}
        assert!(flow.poll_timeout().is_none_or(|due| due > now));
    }
});
