//! A collector with a thousand leaves. The mesh's steps would be too slow for that many nodes, so frames move at once here.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use overlane_core::identity::Account;
use overlane_core::seal::SealingSecret;
use overlane_core::store::RecordStore;
use overlane_host::parts::{
    DailyKeyStore, Delegating, Keys, OpenStores, Parts, Policy, Randomness, Role,
};
use overlane_host::{Host, LinkCommand, NewLink, Output, Report, StoreInput};
use overlane_peer::{LaneAnswer, Limits, LinkId, Now, Relaying};
use overlane_storage_native::testkit::MemoryStore;
use zeroize::Zeroizing;

use crate::mesh::{NETWORK, START_MS, signer_of};

const LEAVES: usize = 1_000;
const COLLECTOR: usize = 0;

/// The link of each leaf has that leaf's index as its id.
struct Fleet {
    hosts: Vec<Host>,
    now: Now,
}

impl Fleet {
    fn new() -> Self {
        let now = Now {
            wall_ms: START_MS,
            steady_ms: 0,
        };
        let hosts = Vec::from_iter((0..=LEAVES).map(|index| Host::build(parts(index), now)));
        let mut fleet = Self { hosts, now };
        for leaf in 1..=LEAVES {
            for (end, far) in [(COLLECTOR, leaf), (leaf, COLLECTOR)] {
                let new = NewLink {
                    link: LinkId(leaf as u64),
                    remote: fleet.hosts[far].peer().did(),
                    account: None,
                    witness_ms: None,
                    quota: None,
                    is_pinned: end == leaf,
                    is_leaving: false,
                    has_fast_path: true,
                    is_metered: false,
                };
                fleet.hosts[end].link_up(&new, now);
            }
            fleet.settle([leaf, COLLECTOR]);
        }
        fleet
    }

    fn settle(&mut self, first: impl IntoIterator<Item = usize>) {
        let now = self.now;
        let mut busy = VecDeque::from_iter(first);
        while let Some(index) = busy.pop_front() {
            let host = &mut self.hosts[index];
            let mut frames = Vec::new();
            while let Some(output) = host.poll_output() {
                match output {
                    Output::Link(LinkCommand::Send(link, class, frame)) => {
                        frames.push((link, class, frame));
                        host.peer_mut()
                            .handle_lane(link, class, LaneAnswer::Placed, now);
                    }
                    Output::Job(job) => host.handle_job(job.run(), now),
                    Output::Store(StoreInput::Replay(batch)) => {
                        host.handle_report(Report::Replay(batch.id, Ok(())), now);
                    }
                    _ => {}
                }
            }
            for (link, class, frame) in frames {
                let far = if index == COLLECTOR {
                    link.0 as usize
                } else {
                    COLLECTOR
                };
                self.hosts[far]
                    .peer_mut()
                    .handle_frame(link, class, &frame, now);
                busy.push_back(far);
            }
        }
    }

    fn pass(&mut self, duration_ms: u64) {
        self.now.steady_ms += duration_ms;
        self.now.wall_ms += duration_ms;
        for host in &mut self.hosts {
            host.handle_timeout(self.now);
        }
        self.settle(0..=LEAVES);
    }

    fn send(&mut self, from: usize, to: usize) {
        let to = self.hosts[to].peer().did();
        let host = &mut self.hosts[from];
        host.peer()
            .live()
            .send(to, "level", b"12.5", None, self.now)
            .unwrap();
        host.peer_mut().handle_live(self.now);
    }
}

fn parts(index: usize) -> Parts {
    let mut seed = Zeroizing::new([1; 32]);
    seed[..8].copy_from_slice(&(index as u64).to_be_bytes());
    let account = Account::ed25519(seed.clone()).unwrap();
    Parts {
        entropy: Randomness {
            seed,
            generator: None,
        },
        keys: Keys {
            signer: signer_of(&account, 0, NETWORK, START_MS),
            sealing: Arc::new(SealingSecret::for_account(&account).unwrap()),
            daily: DailyKeyStore::Absent,
        },
        queues: None,
        stores: OpenStores {
            replay: Some(MemoryStore::new().scan().unwrap()),
            references: None,
            mail: false,
            groups: false,
        },
        policy: Policy {
            hooks: Default::default(),
            role: if index == COLLECTOR {
                Role::Ring
            } else {
                Role::Leaf
            },
            limits: Limits::default(),
            leaves_max: Some(LEAVES),
            quotas: None,
            relaying: Relaying::default(),
            require_sealed: false,
            delegating: Delegating::default(),
        },
    }
}

#[test]
#[ignore = "slow"]
fn law_a_collector_exchanges_live_messages_with_all_of_its_leaves() {
    let mut fleet = Fleet::new();
    let listen = |host: &Host| host.peer().live().listen("level", None).unwrap();
    let mut listeners = Vec::from_iter(fleet.hosts.iter().map(listen));
    for _ in 0..2 {
        for leaf in 1..=LEAVES {
            fleet.send(leaf, COLLECTOR);
            fleet.send(COLLECTOR, leaf);
        }
        fleet.settle(0..=LEAVES);
        fleet.pass(600);
        let readings = std::iter::from_fn(|| listeners[COLLECTOR].try_recv());
        let senders = BTreeSet::from_iter(readings.map(|reading| reading.from));
        assert_eq!(senders.len(), LEAVES);
        for listener in &mut listeners[1..] {
            assert_eq!(listener.try_recv().unwrap().missed, Some(0));
        }
    }
}
