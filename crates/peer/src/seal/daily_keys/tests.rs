use std::sync::atomic::{AtomicU64, Ordering};

use proptest::prelude::*;

use super::*;

const DAY: u64 = DAILY_KEY_MS;
const START: Now = Now {
    wall_ms: 1_900_000_000_000,
    steady_ms: 0,
};

fn entropy() -> Option<Zeroizing<[u8; 32]>> {
    static DRAWN: AtomicU64 = AtomicU64::new(0);
    let drawn = DRAWN.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    Some(Zeroizing::new(*blake3::hash(&drawn).as_bytes()))
}

/// A node's keys with a disk and both clocks.
struct Node {
    keys: DailyKeys,
    now: Now,
    disk: Vec<u8>,
    is_disk_full: bool,
}

impl Node {
    fn start() -> Self {
        let mut node = Self {
            keys: DailyKeys::new(START),
            now: START,
            disk: Vec::new(),
            is_disk_full: false,
        };
        node.run(0);
        node
    }

    fn run(&mut self, ms: u64) {
        self.now.wall_ms += ms;
        self.now.steady_ms += ms;
        self.keys.advance(entropy, self.now);
        if !self.is_disk_full {
            self.disk = self.keys.encode(&[]).to_vec();
        }
        let newest = self.keys.newest().filter(|_| !self.is_disk_full);
        self.keys.handle_saved(newest);
    }

    fn restart_at(&mut self, wall_ms: u64) {
        self.now = Now { wall_ms, ..START };
        self.keys = DailyKeys::decode(&self.disk, self.now).unwrap().0;
        self.run(0);
    }

    fn link(&mut self) {
        self.keys.confirm_clock(self.now);
        self.run(0);
    }

    fn has_on_disk(&self, key: SealingKey) -> bool {
        let (saved, _) = DailyKeys::decode(&self.disk, self.now).unwrap();
        saved.secrets().iter().any(|it| it.key() == key)
    }

    /// Runs for a day, and returns the key that is then retired.
    fn retire(&mut self) -> SealingKey {
        let old = self.keys.announced().unwrap();
        self.run(DAY - 1);
        assert_eq!(self.keys.announced(), Some(old));
        self.run(1);
        assert_ne!(self.keys.announced(), Some(old));
        old
    }
}

#[test]
fn law_a_key_is_erased_exactly_when_its_time_is_up() {
    let mut node = Node::start();
    let first = node.retire();
    node.run(DAILY_KEY_KEPT_MS - 1);
    assert!(node.has_on_disk(first));
    node.run(1);
    assert!(!node.has_on_disk(first));
    for _ in 0..100 {
        node.run(DAY);
    }
    assert_eq!(node.keys.keys.len() as u64, DAILY_KEY_KEPT_MS / DAY + 1);
}

#[test]
fn law_a_key_is_durable_before_it_is_announced() {
    let mut keys = DailyKeys::new(START);
    assert!(keys.advance(entropy, START));
    assert_eq!(keys.announced(), None);
    keys.handle_saved(None);
    assert_eq!(keys.announced(), None);

    let mut node = Node::start();
    let first = node.keys.announced();
    node.is_disk_full = true;
    for _ in 0..100 {
        node.run(DAY);
        assert_eq!(node.keys.announced(), first);
    }
    assert_eq!(node.keys.keys.len(), 2);
    node.is_disk_full = false;
    node.run(0);
    assert_ne!(node.keys.announced(), first);
    node.run(DAILY_KEY_KEPT_MS - 1);
    assert!(node.has_on_disk(first.unwrap()));
}

#[test]
fn law_downtime_counts_once_a_peer_confirms_the_clock() {
    for (days, is_kept) in [(30, true), (40, false), (20 * 365, true)] {
        let mut node = Node::start();
        let first = node.keys.announced().unwrap();
        node.restart_at(START.wall_ms + days * DAY);
        assert_ne!(node.keys.announced(), Some(first));
        assert!(node.has_on_disk(first));
        node.link();
        assert_eq!(node.has_on_disk(first), is_kept, "{days} days");
    }
}

#[test]
fn a_key_made_under_a_clock_that_was_behind_survives_the_correction() {
    let mut node = Node::start();
    node.restart_at(START.wall_ms - 50 * DAY);
    let key = node.keys.announced().unwrap();
    assert!(
        node.keys.advance(entropy, START),
        "the new date is to be saved"
    );
    // The node crashes before that save.
    node.restart_at(START.wall_ms + 1_000);
    node.link();
    assert!(node.has_on_disk(key));
}

#[test]
fn the_key_of_a_home_that_has_met_nobody_ages_from_its_replacement() {
    let mut node = Node::start();
    let first = node.keys.announced().unwrap();
    node.now.wall_ms += 59 * DAY;
    node.keys = DailyKeys::decode(&node.disk, node.now).unwrap().0;
    node.keys.redate_newest(node.now);
    node.link();
    assert!(node.has_on_disk(first));
    node.restart_at(node.now.wall_ms + DAILY_KEY_KEPT_MS);
    node.link();
    assert!(!node.has_on_disk(first));
}

#[test]
fn the_saved_keys_say_whether_their_home_has_met_anybody() {
    /// Runs a peer on a day, and returns what it saves.
    fn run(saved: Option<&[u8]>, day: u64, links: bool) -> Vec<u8> {
        let mut now = Now {
            wall_ms: START.wall_ms + day * DAY,
            ..START
        };
        let mut peer = crate::Peer::new(overlane_mailstore::testkit::signer(1), None, now);
        peer.attach_queues(Vec::new(), [0; 32], now);
        peer.sealing = crate::seal::Sealing::new(None, Some(entropy), false);
        peer.rotate_daily_keys(saved, now);
        if links {
            peer.sealing.rotation.as_mut().unwrap().note_link(now);
        }
        (now.wall_ms, now.steady_ms) = (now.wall_ms + 60_000, 60_000);
        peer.advance_keys(now);
        peer.poll_daily_keys().unwrap().to_vec()
    }

    for has_linked in [false, true] {
        let image = run(None, 0, has_linked);
        let first = DailyKeys::decode(&image, START)
            .unwrap()
            .0
            .newest()
            .unwrap();
        let node = Node {
            disk: run(Some(&image), 59, true),
            ..Node::start()
        };
        assert_eq!(node.has_on_disk(first), !has_linked);
    }
}

#[test]
fn restarts_with_a_flapping_clock_fill_the_table_and_erase_nothing() {
    let mut node = Node::start();
    let first = node.keys.announced().unwrap();
    for round in 1..100 {
        node.restart_at(START.wall_ms + round % 2 * 100 * DAY);
        assert!(node.keys.announced().is_some());
    }
    assert_eq!(node.keys.keys.len(), DAILY_KEYS_MAX);
    assert!(node.has_on_disk(first));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 32,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    /// Even a peer whose clock makes the same step proves nothing while the node runs. Across a
    /// restart, no peer links until the clock is right again.
    #[test]
    fn prop_no_step_of_the_clock_erases_a_key(
        steps in prop::collection::vec((0..4_000_000_000_000_u64, any::<bool>()), 1..8),
    ) {
        let mut node = Node::start();
        let first = node.retire();
        for (wall_ms, restarts) in steps {
            let right_ms = node.now.wall_ms;
            node.now.wall_ms = wall_ms;
            node.link();
            if restarts {
                node.restart_at(wall_ms);
            }
            node.run(DAY);
            prop_assert!(node.keys.announced().is_some());
            node.restart_at(right_ms + DAY);
            node.link();
            prop_assert!(node.has_on_disk(first));
        }
    }

    #[test]
    fn prop_damaged_keys_never_panic(at in 0..200_usize, (byte, is_cut) in any::<(u8, bool)>()) {
        let mut node = Node::start();
        node.retire();
        let mut saved = node.keys.encode(&[b"a card"]).to_vec();
        prop_assert_eq!(DailyKeys::decode(&saved, START).unwrap().1, [b"a card"]);
        let at = at % saved.len();
        saved[at] = byte;
        if is_cut {
            prop_assert!(DailyKeys::decode(&saved[..at], START).is_err());
        } else if let Ok((mut keys, _)) = DailyKeys::decode(&saved, START) {
            keys.advance(entropy, START);
        }
    }
}
