//! Measures `Table::get` on a stopped node's home, for `scripts/measurements/tables`.
//!
//! Usage: `table_gets HOME TABLE`. It prints the rates of a first and of a repeated read of up to 10,000 keys.

use std::error::Error;
use std::io::{self, Write};
use std::time::Instant;

use overlane_node::Node;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args = Vec::from_iter(std::env::args().skip(1));
    let [home, name] = args.as_slice() else {
        return Err("usage: table_gets HOME TABLE".into());
    };
    let node = Node::open(home).await?;
    let table = node.find_table(name).await?.ok_or("no such table")?;
    let mut entries = table.list("").await?.entries;
    entries.truncate(10_000);
    for _ in 0..2 {
        let began = Instant::now();
        for entry in &entries {
            if table.get(&entry.key).await?.entry.as_ref() != Some(entry) {
                return Err(format!("{} has another value than in the list", entry.key).into());
            }
        }
        let rate = entries.len() as f64 / began.elapsed().as_secs_f64();
        writeln!(io::stdout(), "{rate}")?;
    }
    node.shutdown().await;
    Ok(())
}
