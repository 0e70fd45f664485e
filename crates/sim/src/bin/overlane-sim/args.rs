//! The command line.

use std::ops::Range;

use clap::Parser;
use overlane_sim::{Acts, Conditions, Faults, Life, Topology};

use crate::defect::Defect;

const EXAMPLES: &str = "\
Example: overlane-sim --nodes 16 --minutes 10 --seed 7
         overlane-sim --nodes 64 --minutes 10 --seed 7 --faults churn,loss,partition --json
         overlane-sim --seed 7 --hostile lies,offers    one node in eight is hostile
         overlane-sim --seed 7 --mails 10               more mail for offline nodes
         overlane-sim --seed 7 --groups 4 --hostile hosts  dishonest group hosts
         overlane-sim --seed 7 --references 20          more file sharing and remote calls
         overlane-sim --seed 7 --deliveries 20          outboxes and receive queues
         overlane-sim --seed 1 --seeds 400              seeds 1 to 400, one line each
         overlane-sim --life --seeds 200                200 lives of a team, and the checks of each promise
         overlane-sim --life --steps 'ann sends ben 100 bytes; ben stays online'
         overlane-sim --seed 7 --trace 2>trace.txt      log every event
         overlane-sim --seed 7 --broken early-release   inject a bug that the checks must find";

/// Simulate a network with faults and check the protocol's invariants
///
/// The nodes run production code on a virtual clock, network and disk. The same seed always gives
/// the same trace. Faults are injected for --minutes; messages sent after that must arrive. With
/// --life, a team's users act instead, nothing heals, and the manual's promises must hold. Exit
/// code 1 if an invariant is violated.
#[derive(Debug, Parser)]
#[command(name = "overlane-sim", version, after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Number of nodes
    #[arg(long, value_name = "NUMBER", default_value_t = 16)]
    pub(crate) nodes: usize,
    /// Simulated minutes during which faults are injected
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    pub(crate) minutes: u64,
    /// Random seed
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) seed: u64,
    /// Number of consecutive seeds to run, starting at --seed
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) seeds: u64,
    /// ring (routed overlay) or mesh (a few fixed links, no forwarding)
    #[arg(long, value_name = "KIND", default_value = "ring")]
    pub(crate) topology: Topology,
    /// all, none, or a comma-separated list of churn, crash, loss, partition, stall, disk, clock and
    /// duplicate
    #[arg(long, value_name = "FAULTS", default_value = "all")]
    pub(crate) faults: Faults,
    /// Attacks by one node in eight: all, none, or a comma-separated list of lies, reports, offers,
    /// loops, mute, delegations, garbage, drops, old-mail, back-dates and hosts
    #[arg(long, value_name = "ACTS", default_value = "none")]
    pub(crate) hostile: Acts,
    /// Average messages per node per simulated minute
    #[arg(long, value_name = "NUMBER", default_value_t = 30)]
    pub(crate) messages: u64,
    /// Average mails to offline nodes, per node per simulated minute
    #[arg(long, value_name = "NUMBER", default_value_t = 2)]
    pub(crate) mails: u64,
    /// Number of groups, each with five members and a host
    #[arg(long, value_name = "NUMBER", default_value_t = 2)]
    pub(crate) groups: usize,
    /// Average reference operations (share, fetch, call, drop, revoke) per node per simulated minute
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) references: u64,
    /// Average outbox batches per node per simulated minute
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub(crate) deliveries: u64,
    /// What else the outboxes meet: all, none, or a comma-separated list of round-trips, slow-lines,
    /// bulk, clock-steps, restores, small-disks, turns, rollbacks, clones, lost-tails and short-wakes
    /// [default: all with --deliveries, unless --faults is limited]
    #[arg(long, value_name = "CONDITIONS")]
    pub(crate) conditions: Option<Conditions>,
    /// With --deliveries, run a collector with leaves, headers, requests and sends to many
    #[arg(long)]
    pub(crate) fleet: bool,
    /// Draw tiny limits for every store from the seed, and skip months ahead
    #[arg(long)]
    pub(crate) tiny_limits: bool,
    /// Make three nodes servers, and put the others behind routers that may randomise ports or block UDP
    #[arg(long)]
    pub(crate) internet: bool,
    /// With --internet: end with relayed fetches over slow lines, which must carry little more than the payload
    #[arg(long, requires = "internet", conflicts_with = "access")]
    pub(crate) slow_relays: bool,
    /// End with a power cut of all nodes, which must form one ring again while the first stays down
    #[arg(long, conflicts_with = "access")]
    pub(crate) blackout: bool,
    /// With --internet: make the network a private overlay, whose servers keep copies of mail
    #[arg(long, requires = "internet", conflicts_with_all = ["access", "turnover", "tiny_limits"])]
    pub(crate) private: bool,
    /// Run a private overlay whose members are removed, blocked, restored and replaced
    #[arg(long)]
    pub(crate) access: bool,
    /// Run a group whose members come and go around restores, with small disks and limits
    #[arg(long, conflicts_with_all = ["access", "blackout"])]
    pub(crate) turnover: bool,
    /// With --turnover: let members fetch parts of the log and read from now and last, around failovers
    #[arg(long, requires = "turnover")]
    pub(crate) starts: bool,
    /// Instead of the workloads and faults, draw a team's ordinary life from the seed, and judge it by what its users
    /// see. A failure shrinks to a short list of steps. From 200 seeds on, a promise that no life has checked fails too
    #[arg(long, conflicts_with_all = [
        "nodes", "minutes", "topology", "faults", "hostile", "messages", "mails", "groups", "references", "deliveries",
        "conditions", "fleet", "tiny_limits", "internet", "blackout", "access", "turnover", "short_runs",
    ])]
    pub(crate) life: bool,
    /// With --life: run these steps, separated by semicolons or line breaks; an unknown step lists the choices
    #[arg(long, value_name = "STEPS", requires = "life", conflicts_with_all = ["seed", "seeds"])]
    pub(crate) steps: Option<Life>,
    /// Run a fixed life, whose programs open a team's node, do one thing and exit
    #[arg(long, conflicts_with_all = ["access", "turnover", "private", "blackout", "slow_relays", "tiny_limits", "deliveries"])]
    pub(crate) short_runs: bool,
    /// Inject a known bug; an unknown name lists the choices
    #[arg(long, value_name = "NAME")]
    pub(crate) broken: Option<Defect>,
    /// Log every event to standard error
    #[arg(long)]
    pub(crate) trace: bool,
    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,
    /// Also print every counter of a run
    #[arg(long, short)]
    pub(crate) verbose: bool,
}

impl Args {
    pub(crate) fn seed_range(&self) -> Range<u64> {
        self.seed..self.seed.saturating_add(self.seeds.max(1))
    }
}
