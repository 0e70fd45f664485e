//! The one list of a node's problems, which `health`, `doctor`, the dashboard and the metrics all show.
//!
//! A check is a function from [`Facts`] to [`Step`]s, and never uses the network. A running node gathers its own facts.
//! `doctor` gathers them only for a stopped node, and then calls the same functions.
//!
//! To add a check, return its step from a function in `CHECKS`. [`Step::but`] makes it a problem, which every interface
//! shows. Choose its [`Severity`] by what this node can still do: nothing that another node does may make it unhealthy,
//! except its removal from the overlay. Begin each suggested command with [`Facts::overlane`], and list the check in
//! `node/tests/daemons/advice/checks.rs`, with the test that follows its advice.

mod access;
mod consumers;
mod delivery;
mod fleet;
mod gather;
mod governance;
mod groups;
mod leaf;
mod live;
mod machine;
mod mail;
mod overlay;
mod peers;
mod references;
mod running;
mod sql;
mod step;
mod team;
mod views;
pub mod words;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use overlane_home::internal::wall_ms;
use overlane_runtime::contacts::ContactList;
use overlane_runtime::membership::Membership;

use super::delivery::{ConsumersReport, MessageStatus};
use super::{
    AppReport, DeliveryReport, DiagnosisReport, FatalCallReport, GroupProblem, GroupReport,
    GroupWarning, InboxReport, OverlayReport, ReferenceReport, StatusReport,
};
use crate::home::Home;
pub use delivery::of_peer;
pub(super) use fleet::{members_by_state, recently_refused};
pub(super) use gather::Purpose;
pub use machine::{clock, disk, of_machine};
pub use running::ending;
pub use step::{CheckReport, Severity, Step};
pub use views::ChecksReport;
pub(super) use views::{ChecksParams, list_checks, problems, verdict};

const DAY_MS: u64 = 86_400_000;

/// The most failed messages that the remedy for expired ones considers.
pub const FAILED_SENDS_MAX: usize = 8_192;

/// The most failed sends whose bodies the checks look for. Each can cost a read of the store, during which no message moves.
pub(super) const EXCERPTS_MAX: usize = 64;

/// What the checks examine. A check is skipped if its facts are missing.
#[derive(Debug)]
pub struct Facts {
    /// The node's home.
    pub home: Home,
    /// The command that selects this home in a remedy.
    pub overlane: String,
    /// The time, in Unix milliseconds.
    pub now_ms: u64,
    /// Whether the node honours no access until its restore is confirmed.
    pub is_suspended: bool,
    /// The contacts and published names.
    pub contacts: Arc<ContactList>,
    /// The private overlay's roster and names.
    pub membership: Option<Arc<Membership>>,
    /// The node's view of its overlay.
    pub overlay: Option<OverlayReport>,
    /// The queues of a stopped node. Those of a running one are in its status.
    pub stopped_queues: Option<DeliveryReport>,
    /// The messages that were not delivered. They only make a remedy more specific.
    pub failed_sends: Vec<MessageStatus>,
    /// The groups.
    pub groups: Option<Vec<GroupReport>>,
    /// The stored references, if the checks [need them](Self::needs_references).
    pub references: Option<Vec<ReferenceReport>>,
    /// The calls that keep ending their program.
    pub fatal_calls: Vec<FatalCallReport>,
    /// `None` for a stopped node.
    pub running: Option<Running>,
}

/// The facts that only a running node has.
#[derive(Debug)]
pub struct Running {
    /// Its status.
    pub status: StatusReport,
    /// Its observations of other nodes.
    pub diagnosis: DiagnosisReport,
    /// The URLs that its operator has stated for it.
    pub stated_urls: Vec<String>,
    /// Its mail.
    pub inbox: Option<InboxReport>,
    /// Its consumers and their jobs.
    pub consumers: Option<ConsumersReport>,
    /// What is stuck or lost in its groups.
    pub group_problems: Vec<GroupProblem>,
    /// What else needs attention in its groups.
    pub group_warnings: Vec<GroupWarning>,
}

impl Facts {
    /// Nothing is known yet, except for the home.
    pub fn new(home: &Home, overlane: &str) -> Self {
        Self {
            home: home.clone(),
            overlane: overlane.to_owned(),
            now_ms: wall_ms(),
            is_suspended: home.is_suspended(),
            contacts: Arc::default(),
            membership: None,
            overlay: None,
            stopped_queues: None,
            failed_sends: Vec::new(),
            groups: None,
            references: None,
            fatal_calls: Vec::new(),
            running: None,
        }
    }

    /// Whether a check would name references. Listing them takes time, and is rarely needed.
    pub fn needs_references(home: &Home, status: &StatusReport) -> bool {
        status.references.get("unattached") > Some(&0) || home.restore_review().is_some()
    }

    pub(super) fn queues(&self) -> Option<&DeliveryReport> {
        match &self.running {
            Some(running) => running.status.delivery.as_ref(),
            None => self.stopped_queues.as_ref(),
        }
    }

    fn apps(&self) -> &[AppReport] {
        self.queues().map_or(&[], |queues| &queues.apps)
    }

    /// How a suggested command names the account with this DID.
    fn argument(&self, did: &str) -> String {
        let account = did.parse().ok();
        let name = account.and_then(|account| self.contacts.display_name(account));
        name.unwrap_or_else(|| did.to_owned())
    }
}

impl Running {
    fn links_up(&self) -> usize {
        self.status.links.iter().filter(|link| link.up).count()
    }

    /// Whether other nodes depend on this one: it dials no configured peer, or has a public address or a database.
    pub(super) fn is_server(&self, has_public_url: bool) -> bool {
        let is_dialled = self.status.peers.is_empty() || has_public_url;
        self.status.sql.is_some() || is_dialled && self.status.role.leaf.is_none()
    }
}

type Check = fn(&Facts) -> Vec<Step>;

/// The checks in the order of their results, each with what it examines.
const CHECKS: &[(&str, Check)] = &[
    ("membership", |facts| Vec::from_iter(overlay::own(facts))),
    ("suspension", |facts| {
        Vec::from_iter(access::suspension(facts))
    }),
    ("machine", |facts| if_running(facts, machine::steps)),
    ("stores and links", |facts| {
        if_running(facts, running::steps)
    }),
    ("ring", |facts| if_running(facts, leaf::steps)),
    ("mail", |facts| if_running(facts, mail::steps)),
    ("queues", delivery::steps),
    ("consumers", |facts| if_running(facts, consumers::check)),
    ("live messages", |facts| if_running(facts, live::steps)),
    ("groups", |facts| if_running(facts, groups::steps)),
    ("references", |facts| if_running(facts, references::steps)),
    ("SQL functions", |facts| if_running(facts, sql::steps)),
    ("calls", |facts| {
        facts
            .fatal_calls
            .iter()
            .map(references::fatal_call)
            .collect()
    }),
    ("members", fleet::steps),
    ("governance", |facts| if_running(facts, governance::step)),
    ("access", access::steps),
];

fn if_running<Steps: IntoIterator<Item = Step>>(
    facts: &Facts,
    check: fn(&Facts, &Running) -> Steps,
) -> Vec<Step> {
    let running = facts.running.iter();
    running.flat_map(|running| check(facts, running)).collect()
}

/// Runs every check. It reads a few files of the home, so it may block.
pub fn list(facts: &Facts) -> Vec<Step> {
    run(CHECKS, facts)
}

fn run(checks: &[(&str, Check)], facts: &Facts) -> Vec<Step> {
    let steps = checks.iter().flat_map(|(subject, check)| {
        // A check only reads the facts, so a panic leaves them intact for the others.
        catch_unwind(AssertUnwindSafe(|| check(facts))).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let cause = text.or_else(|| panic.downcast_ref::<&str>().copied());
            vec![panicked(
                subject,
                cause.unwrap_or("no message"),
                &facts.overlane,
            )]
        })
    });
    steps.collect()
}

fn panicked(subject: &str, cause: &str, overlane: &str) -> Step {
    let found = format!("the check of the {subject} panicked: {cause}");
    let meaning =
        "this is a bug in Overlane; the problems that this check finds are missing from the list";
    let next =
        format!("report it, with the file that `{overlane} support-bundle bundle.json` writes");
    Step::good("checks", "run every check", found).but(Severity::Bad, meaning, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_panics_says_so_and_the_others_run() {
        let checks: &[(&str, Check)] = &[
            ("queues", |facts| panic!("at {}", facts.overlane)),
            ("ring", |_| panic!("a fixed text")),
            ("mail", |_| vec![Step::good("mail", "look", "all is well")]),
        ];
        let steps = run(checks, &Facts::new(&Home::at("unused"), "overlane"));
        let results = Vec::from_iter(
            steps
                .iter()
                .map(|step| (step.severity, step.found.as_str())),
        );
        let expected = [
            (
                Severity::Bad,
                "the check of the queues panicked: at overlane",
            ),
            (
                Severity::Bad,
                "the check of the ring panicked: a fixed text",
            ),
            (Severity::Good, "all is well"),
        ];
        assert_eq!(results, expected);
    }
}
