//! One collector daemon and its leaves: enrolment, idling, a command to all, traffic and restarts.

mod leaves;
mod tally;

use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use overlane_runtime::membership::Invitation;
use serde_json::{Value, json};

use crate::daemon::Daemon;
use crate::{Options, Run, rounded};
use leaves::Leaves;
use tally::Tally;

/// Messages of each leaf in a burst or a backlog.
const MESSAGES_EACH: usize = 100;

/// The run fails if a leaf needs longer to link, or no message arrives for this long.
const PATIENCE: Duration = Duration::from_secs(120);

/// The pause for the messages that follow a new link.
const SETTLING: Duration = Duration::from_secs(15);

/// Neighbours confirm a new roster within this time.
const DIGEST_PERIOD: Duration = Duration::from_secs(30);

/// A leaf, and the numbers of the messages that it sends.
type Batch = (usize, Range<usize>);

struct Fleet<'a> {
    options: &'a Options,
    leaves: Leaves,
    tally: Tally,
    collector: Daemon,
    /// The collector's CPU seconds in each phase.
    costs: Run,
}

fn seconds(duration: Duration) -> f64 {
    rounded(duration.as_secs_f64())
}

impl<'a> Fleet<'a> {
    fn start(options: &'a Options, size: usize) -> Result<Self> {
        let init = ["--private", "--profile", "server"];
        let collector = Daemon::new(&options.program, options.host, &init, &[])?;
        Ok(Self {
            options,
            leaves: Leaves::start(size, collector.did.parse()?, options.metered)?,
            tally: Tally::new(&collector, size)?,
            collector,
            costs: Run::new(),
        })
    }

    fn title(&self, phase: &str) -> String {
        format!("{} leaves, {phase}", self.leaves.len())
    }

    /// Prints a phase, which began when the collector had used `cpu_before` seconds.
    fn report(&mut self, phase: &'static str, cpu_before: f64, mut figures: Value) -> Result<()> {
        let cpu_s = self.collector.cpu_seconds()? - cpu_before;
        self.costs.push((phase, cpu_s));
        if let Some(figures) = figures.as_object_mut() {
            figures.insert("cpu_s".to_owned(), rounded(cpu_s).into());
            let peak_mb = self.collector.memory_mb("VmHWM")?.round();
            figures.insert("peak_memory_mb".to_owned(), peak_mb.into());
        }
        self.options.print(&self.title(phase), figures);
        Ok(())
    }

    /// Every leaf redeems the same invitation at the same moment, and becomes a tagged contact.
    fn enrol(&mut self) -> Result<()> {
        let uses = self.leaves.len().to_string();
        let invite = ["invite", "--json", "--uses", &uses, "--tag", "sensor"];
        let invited = self.collector.run(&invite)?;
        let invited: Value = serde_json::from_slice(&invited)?;
        let ticket = invited.get("ticket").and_then(Value::as_str);
        let invitation: Invitation = ticket.context("invite printed no ticket")?.parse()?;
        let (start, cpu) = (Instant::now(), self.collector.cpu_seconds()?);
        let linked = self.leaves.next_links();
        self.leaves.join(&invitation)?;
        let linked_s = seconds(self.leaves.last_of(linked)? - start);
        sleep(SETTLING);
        self.report("enrolment", cpu, json!({ "linked_s": linked_s }))
    }

    /// The collector's share of a core over the idle time.
    fn core_percent(&self) -> Result<f64> {
        let (start, cpu) = (Instant::now(), self.collector.cpu_seconds()?);
        sleep(Duration::from_secs(self.options.idle_seconds));
        let load = (self.collector.cpu_seconds()? - cpu) / start.elapsed().as_secs_f64();
        Ok(rounded(load * 100.0))
    }

    /// The collector sends the final roster to every leaf, at a limited rate.
    fn spread_roster(&mut self) -> Result<()> {
        let cpu = self.collector.cpu_seconds()?;
        let figures = json!({ "core_percent": self.core_percent()? });
        self.leaves.await_rosters()?;
        sleep(DIGEST_PERIOD);
        self.report("roster", cpu, figures)
    }

    fn idle(&mut self) -> Result<()> {
        let (links, cpu) = (self.leaves.links(), self.collector.cpu_seconds()?);
        let figures = json!({
            "core_percent": self.core_percent()?,
            "memory_mb": self.collector.memory_mb("VmRSS")?.round(),
            "anonymous_mb": self.collector.memory_mb("RssAnon")?.round(),
            "descriptors": self.collector.descriptors()?,
            "links_lost": links.difference(&self.leaves.links()).count(),
        });
        self.report("idle", cpu, figures)
    }

    /// The first message that the collector sends to any of them.
    fn send_to_all(&mut self) -> Result<()> {
        let (start, cpu) = (Instant::now(), self.collector.cpu_seconds()?);
        let received = self.leaves.next_messages();
        let wait = format!("{}s", PATIENCE.as_secs());
        self.collector
            .run(&["send", "--all", "--wait", &wait, "reboot"])?;
        let figures = json!({
            "command_s": seconds(start.elapsed()),
            "received_s": seconds(self.leaves.last_of(received)? - start),
        });
        self.report("send --all", cpu, figures)
    }

    fn batch_of_each(&mut self) -> Vec<Batch> {
        let all = 0..self.leaves.len();
        all.map(|leaf| self.tally.announce(leaf, MESSAGES_EACH))
            .collect()
    }

    /// Messages per second until the consumer has them all, and the collector's CPU seconds.
    fn burst(&mut self, batches: Vec<Batch>) -> Result<(f64, f64)> {
        let messages = self.tally.missing();
        let (start, cpu) = (Instant::now(), self.collector.cpu_seconds()?);
        let sends = self.leaves.send(batches);
        self.tally.consume_until(0)?;
        let rate = messages as f64 / start.elapsed().as_secs_f64();
        self.leaves.finish(sends)?;
        self.tally.check()?;
        self.leaves.await_empty_outboxes()?;
        self.tally.consume_rest()?;
        Ok((rate, self.collector.cpu_seconds()? - cpu))
    }

    /// The same number of messages from all leaves together, and from one alone.
    fn rates(&mut self) -> Result<()> {
        let (options, mut total_cpu_s) = (self.options, 0.0);
        let messages = self.leaves.len() * MESSAGES_EACH;
        options.repeat(&self.title("rate"), || {
            let batches = self.batch_of_each();
            let (all_per_s, all_cpu_s) = self.burst(batches)?;
            let batch = self.tally.announce(0, messages);
            let (one_per_s, one_cpu_s) = self.burst(vec![batch])?;
            total_cpu_s += all_cpu_s;
            Ok(vec![
                ("all_per_s", all_per_s),
                ("all_cpu_us", all_cpu_s * 1e6 / messages as f64),
                ("one_per_s", one_per_s),
                ("one_cpu_us", one_cpu_s * 1e6 / messages as f64),
                ("all_over_one", all_per_s / one_per_s),
            ])
        })?;
        self.costs.push(("rate", total_cpu_s));
        Ok(())
    }

    /// Kills the collector in a burst, while a consumer's ack is in flight.
    fn kill(&mut self) -> Result<()> {
        let batches = self.batch_of_each();
        let sends = self.leaves.send(batches);
        self.tally.consume_until(self.tally.missing() * 9 / 10)?;
        self.collector.kill();
        self.leaves.finish(sends).map(drop)
    }

    /// Each leaf queues a backlog while the collector is down. Times count from its new start.
    fn restart(&mut self, phase: &'static str, stop: fn(&mut Self) -> Result<()>) -> Result<()> {
        let linked = self.leaves.next_links();
        stop(self)?;
        let interrupted = self.leaves.pending()?;
        let batches = self.batch_of_each();
        self.leaves.finish(self.leaves.send(batches))?;
        let start = Instant::now();
        self.collector.start()?;
        self.tally.reconnect(&self.collector)?;
        self.tally.consume_until(0)?;
        let relinked = self.leaves.last_of(linked)?;
        self.leaves.await_empty_outboxes()?;
        let drained = start.elapsed();
        self.tally.consume_rest()?;
        let figures = json!({
            "relinked_s": seconds(relinked - start),
            "drained_s": seconds(drained),
            "interrupted": interrupted,
            "lost": self.tally.missing(),
            "doubled": self.tally.doubled,
            "out_of_order": self.tally.out_of_order,
        });
        self.report(phase, 0.0, figures)?;
        self.tally.check()
    }

    fn run(mut self) -> Result<Run> {
        self.enrol()?;
        self.spread_roster()?;
        self.idle()?;
        self.send_to_all()?;
        self.rates()?;
        self.restart("SIGTERM", |fleet| fleet.collector.stop())?;
        self.restart("SIGKILL", Self::kill)?;
        let repeated = self.leaves.unread()?;
        ensure!(repeated == 0, "{repeated} leaves got the command twice");
        let total = self.costs.iter().map(|(_, cpu_s)| cpu_s).sum();
        self.costs.push(("total", total));
        Ok(self.costs)
    }
}

/// Runs a fleet and one of a tenth of its size, and compares the collector's CPU time in each phase.
pub(crate) fn measure(options: &Options) -> Result<()> {
    let size = usize::from(options.leaves);
    let large = Fleet::start(options, size)?.run()?;
    let small = Fleet::start(options, size / 10)?.run()?;
    let ratios = (large.iter().zip(&small))
        .map(|((phase, large), (_, small))| (phase.to_string(), rounded(large / small).into()));
    let title = format!("CPU with {size} leaves over {}", size / 10);
    options.print(&title, Value::Object(ratios.collect()));
    Ok(())
}
