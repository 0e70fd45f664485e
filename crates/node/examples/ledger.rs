//! Exactly-once effects: a consumer books payments in SQLite while it is killed again and again.
//!
//! A consumer that dies before its acknowledgement gets the message again. So it commits each message
//! id in the same transaction as the payment, and skips ids that it already has.
//!
//! Run it with `cargo run --example ledger`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use overlane_node::Node;
use overlane_node::delivery::{NewMessage, QueuedMessage};
use rusqlite::{Connection, Transaction};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const PAYMENTS: u32 = 200;

/// Where the consumer's successive processes are killed.
const CRASHES: [&str; 4] = [
    "before committing payment 40",
    "before acknowledging payment 80",
    "after acknowledging payment 120",
    "before acknowledging payment 160",
];

const SCHEMA: &str = "
    PRAGMA journal_mode = WAL;
    CREATE TABLE processed (id TEXT PRIMARY KEY);
    CREATE TABLE account (payments INTEGER NOT NULL, balance INTEGER NOT NULL);
    INSERT INTO account VALUES (0, 0);";

/// Books a payment, unless an earlier attempt did.
fn book(transaction: &Transaction<'_>, message: &QueuedMessage, amount: u32) -> Result {
    let id = message.id.to_string();
    if transaction.execute("INSERT OR IGNORE INTO processed VALUES (?1)", [id])? == 1 {
        transaction.execute(
            "UPDATE account SET payments = payments + 1, balance = balance + ?1",
            [amount],
        )?;
    } else {
        println!(
            "payment {amount} came again (attempt {}) and is already booked",
            message.attempt
        );
    }
    Ok(())
}

/// The receiving program, with its own node. At `crash` it stops and waits to be killed.
async fn consume(dir: &Path, crash: &str) -> Result {
    let mut database = Connection::open(dir.join("ledger.db"))?;
    // The commit must be on disk before the acknowledgement deletes the message.
    database.pragma_update(None, "synchronous", "FULL")?;
    let node = Node::open(dir.join("bank")).await?;
    let mut receiver = node.receiver();
    loop {
        let message = receiver.recv().await?;
        let amount = message.text().ok_or("a payment must be text")?.parse()?;
        let checkpoint = |stage| {
            while crash == format!("{stage} payment {amount}") {
                println!("{crash}");
                std::thread::park();
            }
        };

        let transaction = database.transaction()?;
        book(&transaction, &message, amount)?;
        checkpoint("before committing");
        transaction.commit()?;
        checkpoint("before acknowledging");
        message.ack().await?;
        checkpoint("after acknowledging");

        if amount == PAYMENTS {
            node.shutdown().await;
            return Ok(());
        }
    }
}

/// Runs the consumer as a child process, and sends it SIGKILL when it reaches `crash`.
fn run_consumer(dir: &Path, crash: &str) -> Result {
    let mut command = Command::new(std::env::current_exe()?);
    let mut child = command.arg(dir).arg(crash).stdout(Stdio::piped()).spawn()?;
    for line in BufReader::new(child.stdout.take().ok_or("no pipe")?).lines() {
        let line = line?;
        if line == crash {
            child.kill()?;
            println!("consumer killed {crash}: {}", child.wait()?);
            return Ok(());
        }
        println!("{line}");
    }
    match child.wait()? {
        status if status.success() => Ok(()),
        status => Err(format!("the consumer failed: {status}").into()),
    }
}

#[tokio::main]
async fn main() -> Result {
    if let [_, dir, crash] = &std::env::args().collect::<Vec<_>>()[..] {
        return consume(Path::new(dir), crash).await;
    }
    let dir = tempfile::tempdir()?;
    let database = Connection::open(dir.path().join("ledger.db"))?;
    database.execute_batch(SCHEMA)?;
    let bank = Node::open(dir.path().join("bank")).await?;
    let shop = Node::open(dir.path().join("shop")).await?;
    let ticket = shop.invite(Default::default()).await?;
    bank.join_ticket(&ticket.to_string()).await?;
    bank.shutdown().await;

    let payments = (1..=PAYMENTS).map(|amount| NewMessage::new(amount.to_string()));
    shop.outbox().send(bank.did(), payments.collect()).await?;
    let total: u32 = (1..=PAYMENTS).sum();
    println!("sent {PAYMENTS} payments, total {total}");

    for crash in CRASHES.into_iter().chain(["never"]) {
        run_consumer(dir.path(), crash)?;
    }
    shop.shutdown().await;

    let (payments, balance): (u32, u32) =
        database.query_row("SELECT payments, balance FROM account", [], |row| {
            row.try_into()
        })?;
    println!("booked {payments} payments, total {balance}");
    assert_eq!((payments, balance), (PAYMENTS, total));
    Ok(())
}
