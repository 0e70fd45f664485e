//! Tests the handler task with a manual clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use overlane_core::{Class, Did, NetworkId};
use overlane_peer::PlaceId;
use tokio::sync::{Mutex, Semaphore, mpsc};

use super::*;
use crate::messages::SlotRelease;

/// A clock that jumps to the awaited instant once per permit, and is frozen otherwise.
struct ManualClock {
    now_ms: Arc<AtomicU64>,
    ticks: Arc<Semaphore>,
}

impl Clock for ManualClock {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    async fn until(&self, due_ms: u64) {
        let ticks = self.ticks.acquire().await;
        ticks.expect("it is open").forget();
        self.now_ms.fetch_max(due_ms, Ordering::Relaxed);
    }
}

type Source = (StreamKey, &'static str, SlotGuard);

fn stream(origin: u8) -> StreamKey {
    StreamKey {
        network: NetworkId(1),
        origin: Did([origin; 20]),
        destination: Did([9; 20]),
        class: Class::Application,
    }
}

/// Serves the given messages. "stuck" never returns, "broken" panics, and the clock is frozen until
/// "other" is handled. Returns the handled messages, each slot's outcome and the final time.
async fn served(
    given: &[(u8, &'static str)],
) -> (Vec<&'static str>, Vec<(PlaceId, SlotOutcome)>, u64) {
    let (taken_out, mut taken) = mpsc::unbounded_channel();
    let (given_out, messages) = mpsc::unbounded_channel::<Source>();
    for (number, &(origin, word)) in (0..).zip(given) {
        let place = SlotGuard::of_test(PlaceId(number), taken_out.clone());
        assert!(given_out.send((stream(origin), word, place)).is_ok());
    }
    drop((given_out, taken_out));
    let (handled_out, mut handled) = mpsc::unbounded_channel();
    let messages = Mutex::new(messages);
    let next = || async { messages.lock().await.recv().await };
    let ticks = Arc::new(Semaphore::new(0));
    let now_ms = Arc::<AtomicU64>::default();
    let time = ManualClock {
        now_ms: Arc::clone(&now_ms),
        ticks: Arc::clone(&ticks),
    };
    serve(HANDLER_DEADLINE_MS, time, next, |word| {
        let (handled, ticks) = (handled_out.clone(), Arc::clone(&ticks));
        async move {
            match word {
                "stuck" => std::future::pending().await,
                "broken" => panic!("a handler that breaks off"),
                word => assert!(handled.send(word).is_ok()),
            }
            if word == "other" {
                ticks.add_permits(1);
            }
        }
    })
    .await;
    let (mut words, mut places) = (Vec::new(), Vec::new());
    while let Ok(word) = handled.try_recv() {
        words.push(word);
    }
    while let Ok(SlotRelease { place, ended }) = taken.try_recv() {
        places.push((place, ended));
    }
    (words, places, now_ms.load(Ordering::Relaxed))
}

#[tokio::test]
async fn law_handler_deadline_frees_a_stuck_slot_once() {
    let given = [(1, "stuck"), (1, "behind"), (2, "other")];
    let (words, mut places, now_ms) = served(&given).await;
    assert_eq!(now_ms, HANDLER_DEADLINE_MS);
    assert_eq!(words, ["other", "behind"]);
    assert_eq!(places.first(), Some(&(PlaceId(2), SlotOutcome::Taken)));
    places.sort_by_key(|(place, _)| *place);
    let ended = [SlotOutcome::Late, SlotOutcome::Taken, SlotOutcome::Taken];
    let expected: Vec<_> = (0..).map(PlaceId).zip(ended).collect();
    assert_eq!(places, expected);
}

#[tokio::test]
async fn a_handler_that_panics_is_counted_and_its_stream_goes_on() {
    let (words, places, now_ms) = served(&[(1, "broken"), (1, "behind")]).await;
    assert_eq!((words, now_ms), (vec!["behind"], 0));
    let expected = [
        (PlaceId(0), SlotOutcome::Panicked),
        (PlaceId(1), SlotOutcome::Taken),
    ];
    assert_eq!(places, expected);
}
