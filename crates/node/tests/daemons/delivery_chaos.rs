//! Four real daemons and a consumer are killed at random while messages flow through a relay.
//!
//! `CHAOS_MESSAGES`, `CHAOS_KILLS` and `CHAOS_SEED` make a longer or different run.

use std::fs::{self, File};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use crate::support::{Daemon, Place, Running};
use overlane_storage_native::disk::Seeded;
use serde_json::Value;

const SENDER: usize = 0;
const RECEIVER: usize = 1;
const RELAY: usize = 2;
const HOLDER: usize = 3;
const CONSUMER: usize = 4;

/// A run that makes no progress for this long has lost messages.
const PATIENCE: Duration = Duration::from_secs(180);

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

fn body(number: u64) -> String {
    format!("{number:0100}")
}

struct Network {
    places: [Place; 4],
    daemons: Vec<Daemon>,
    /// Every consumer so far. Each writes to a file of its own.
    consumers: Vec<Child>,
}

impl Network {
    fn start() -> Self {
        let places = [(); 4].map(|()| Place::with_node());
        let daemons = (0..4).map(|role| run(&places[role], role)).collect();
        let mut network = Self {
            places,
            daemons,
            consumers: Vec::new(),
        };
        network.link(RELAY);
        network.keep_consumer_running();
        network
    }

    /// Links a node that has just started, and so may listen on a new port, with the relay.
    fn link(&self, started: usize) {
        for role in [SENDER, RECEIVER, HOLDER]
            .into_iter()
            .filter(|&role| started == RELAY || role == started)
        {
            self.json(RELAY, &["peer", "add", self.daemons[role].url()]);
        }
    }

    fn json(&self, role: usize, args: &[&str]) -> Value {
        let answer = self.places[role].overlane(args.iter().chain(&["--json"]));
        assert_eq!(answer.code, 0, "{answer:?}");
        answer.json()
    }

    fn kill(&mut self, role: usize) {
        match self.daemons.get_mut(role) {
            Some(daemon) => daemon.running.kill(),
            None => self
                .consumers
                .iter_mut()
                .for_each(|it| drop(it.kill().and_then(|()| it.wait()))),
        }
    }

    fn restart(&mut self, role: usize) {
        if role != CONSUMER {
            if role != RELAY {
                self.json(RELAY, &["peer", "drop", self.daemons[role].url()]);
            }
            self.daemons[role] = run(&self.places[role], role);
            self.link(role);
        }
    }

    fn keep_consumer_running(&mut self) {
        if self
            .consumers
            .last_mut()
            .is_none_or(|it| it.try_wait().expect("a state").is_some())
        {
            let place = &self.places[RECEIVER];
            let output = File::create(place.dir.path().join(self.consumers.len().to_string()))
                .expect("a file");
            let consumer = place
                .command(["recv", "--json"])
                .stdout(output)
                .stderr(Stdio::null())
                .spawn();
            self.consumers.push(consumer.expect("a process"));
        }
    }

    /// Sends the lines of a round. The key makes it safe to run again.
    fn send(&self, round: u64, count: u64) -> Child {
        let place = &self.places[SENDER];
        let (input, lines) = (
            place.dir.path().join("lines"),
            round * count..(round + 1) * count,
        );
        fs::write(
            &input,
            lines.map(|number| body(number) + "\n").collect::<String>(),
        )
        .expect("written");
        let mut send = place.command([
            "send",
            self.daemons[RECEIVER].did(),
            "--lines",
            "--id",
            &round.to_string(),
        ]);
        send.stdin(File::open(input).expect("a file"))
            .stdout(Stdio::null())
            .spawn()
            .expect("a process")
    }

    fn is_empty(&self, role: usize, queue: &str) -> bool {
        self.json(role, &[queue, "list"])["messages"][0].is_null()
    }

    fn wait_until(&mut self, what: &str, done: impl Fn(&Self) -> bool) {
        let end = Instant::now() + PATIENCE;
        while !done(self) {
            assert!(
                Instant::now() < end,
                "not {what}: {}",
                self.json(SENDER, &["outbox", "list"])["messages"][0]
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// What the consumers printed, without the lines that a kill cut short.
    fn printed(&self) -> String {
        let files = (0..self.consumers.len()).map(|number| {
            let mut text =
                fs::read_to_string(self.places[RECEIVER].dir.path().join(number.to_string()))
                    .expect("text");
            text.truncate(text.rfind('\n').map_or(0, |at| at + 1));
            text
        });
        files.collect()
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.kill(CONSUMER);
    }
}

fn run(place: &Place, role: usize) -> Daemon {
    let mut command = place.command(["run", "--json"]);
    if role != RELAY {
        command.args(["--set", "links.max=1"]);
        // It must wait for the relay instead of spending its one link on a former neighbour.
        drop(fs::remove_file(place.home().join("neighbours")));
    }
    let mut running = Running::with_log(command, Stdio::null());
    Daemon {
        up: running.line(),
        running,
    }
}

#[test]
#[ignore = "slow"]
fn cli_messages_survive_kills_of_every_role() {
    let (kills, seed) = (setting("CHAOS_KILLS", 5), setting("CHAOS_SEED", 1));
    let count = setting("CHAOS_MESSAGES", 5_000).div_ceil(kills);
    let (mut network, mut random, mut victims) = (Network::start(), Seeded::new(seed), Vec::new());
    let to = network.daemons[RECEIVER].did().to_owned();
    for round in 0..kills {
        network.wait_until("reachable", |it| {
            it.places[SENDER].overlane(["peer", "ping", &to]).code == 0
        });
        if victims.is_empty() {
            victims = vec![SENDER, RECEIVER, RELAY, HOLDER, CONSUMER];
        }
        let victim = victims.swap_remove(random.below(victims.len() as u64) as usize);
        println!("seed {seed}, round {round}: killing role {victim}");
        if victim == HOLDER {
            // The holder is killed while it has mail.
            network.daemons[RECEIVER].running.terminate();
        }
        let mut send = network.send(round, count);
        if victim == HOLDER {
            network.wait_until("held", |it| {
                it.json(SENDER, &["outbox", "list"])["messages"][0]["state"] == "held"
            });
        }
        std::thread::sleep(Duration::from_micros(random.below(count * 100)));
        network.kill(victim);
        network.restart(victim);
        if victim == HOLDER {
            network.restart(RECEIVER);
        }
        network.keep_consumer_running();
        if !send.wait().expect("its end").success() {
            assert_eq!(victim, SENDER);
            assert!(
                network
                    .send(round, count)
                    .wait()
                    .expect("its end")
                    .success()
            );
        }
    }
    let total = count * kills;
    network.wait_until("delivered", |it| it.is_empty(SENDER, "outbox"));
    network.keep_consumer_running();
    network.wait_until("consumed", |it| {
        it.is_empty(RECEIVER, "queue") && it.printed().contains(&body(total - 1))
    });

    let (mut seen, mut redelivered) = (Vec::<(Value, u64)>::new(), 0);
    for line in network.printed().lines() {
        let message: Value = serde_json::from_str(line).expect("JSON");
        if message["error"].is_string() {
            // A consumer's last line when its node is killed.
            continue;
        }
        let number: usize = message["text"]
            .as_str()
            .and_then(|it| it.parse().ok())
            .expect("a number");
        let attempt = message["attempt"].as_u64().expect("a number");
        if let Some((id, last)) = seen.get_mut(number) {
            assert!(
                *id == message["id"] && attempt > *last,
                "queued twice: {line}"
            );
            (*last, redelivered) = (attempt, redelivered + 1);
        } else {
            assert_eq!(number, seen.len(), "lost or out of order");
            seen.push((message["id"].clone(), attempt));
        }
    }
    assert_eq!(seen.len() as u64, total);
    println!(
        "{total} messages, {kills} kills: 0 lost, 0 queued twice, 0 out of order, {redelivered} redelivered"
    );
}
