//! Tests an application in the simulator.
//!
//! Eight banks pay each other coins while their nodes crash, lose power, are partitioned and see
//! replayed messages. A duplicate delivery would create a coin, so the total must never grow. Banks
//! that credit each payment ten times must fail that check.
//!
//! Run it with `cargo run --example simulated --features testkit`.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;

use overlane_node::Did;
use overlane_node::testkit::{Application, Faults, Outbox, Report, Sim, SimConfig};

const COINS: u64 = 1_000;
const BANKS: usize = 8;

/// Totals over all banks.
#[derive(Default)]
struct Ledger {
    held: u64,
    paid: u64,
    got: u64,
}

/// A bank that pays one coin on every tick.
struct Bank {
    coins: u64,
    turn: usize,
    /// How many coins it credits for each one received.
    books: u64,
    ledger: Rc<RefCell<Ledger>>,
}

impl Application for Bank {
    fn handle_time(&mut self, outbox: &mut Outbox) {
        self.turn += 1;
        let (own, banks) = (outbox.own(), outbox.nodes());
        let to = banks.get(self.turn % banks.len()).copied();
        let Some(to) = to.filter(|&to| to != own && self.coins > 0) else {
            return;
        };
        self.coins -= 1;
        let mut ledger = self.ledger.borrow_mut();
        ledger.held -= 1;
        ledger.paid += 1;
        outbox.send(to, "a coin");
    }

    fn handle_message(&mut self, _from: Did, _body: &[u8], _outbox: &mut Outbox) {
        self.coins += self.books;
        let mut ledger = self.ledger.borrow_mut();
        ledger.held += self.books;
        ledger.got += self.books;
    }
}

/// Simulates one minute with all faults, then the recovery, and returns the totals.
fn run(seed: u64, books: u64) -> Result<(Report, Ledger), Box<dyn Error>> {
    let config = SimConfig {
        nodes: BANKS,
        minutes: 1,
        seed,
        faults: Faults::all(),
        // Turn off the simulator's mail, group and reference traffic.
        mails_per_minute: 0,
        groups: 0,
        references_per_minute: 0,
        ..SimConfig::default()
    };
    let ledger = Rc::new(RefCell::new(Ledger::default()));
    let simulation = Sim::new(config)?.with_applications(|_| {
        ledger.borrow_mut().held += COINS;
        Box::new(Bank {
            coins: COINS,
            turn: 0,
            books,
            ledger: Rc::clone(&ledger),
        })
    });
    let report = simulation.run(|_| ());
    let ledger = ledger.take();
    Ok((report, ledger))
}

fn main() -> Result<(), Box<dyn Error>> {
    let (report, ledger) = run(7, 1)?;
    let counts = &report.counts;
    println!(
        "{} crashes, {} replayed messages, {} violations: {} coins paid, {} received",
        counts.kills + counts.power_cuts,
        counts.offered_again,
        report.violations,
        ledger.paid,
        ledger.got
    );
    if report.violations > 0 || ledger.got > ledger.paid || ledger.got == 0 {
        return Err(format!("the check failed with seed 7: {:?}", report.first).into());
    }
    let (_, ledger) = run(7, 10)?;
    println!(
        "with the tenfold bug: {} coins paid, {} received",
        ledger.paid, ledger.got
    );
    if ledger.got <= ledger.paid {
        return Err("the check missed the tenfold bug".into());
    }
    Ok(())
}
