//! Memory, descriptors and admission rate of one daemon with many links and origins.
//!
//! The links end at nodes in this process. They forward transactions that were signed in advance
//! for the origins, and `overlane recv` consumes them. Linux only: it reads `/proc`.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use overlane_core::identity::{Account, Delegatee, Delegation, Life, Signer, VerifyContext};
use overlane_core::replay::SLOTS;
use overlane_core::transaction::{
    Draft, Message, Namespace, PROOF_TTL_DEFAULT_MS, Payload, RelayFields, Transaction,
};
use overlane_core::{Did, NetworkId, TxId};
use overlane_node::Node;
use serde_json::Value;
use tokio::task::JoinSet;
use zeroize::Zeroizing;

const NETWORK: NetworkId = NetworkId(1);
const IN_FLIGHT_PER_LINK: usize = 8;

#[derive(Parser)]
struct Args {
    /// The absolute path of the `overlane` program
    program: PathBuf,
    #[arg(long, default_value_t = 300)]
    links: usize,
    #[arg(long, default_value_t = 4_000)]
    origins: usize,
    /// Transactions from each origin in each round
    #[arg(long, default_value_t = 10)]
    each: u64,
    #[arg(long, default_value_t = 3)]
    rounds: u64,
    /// Passed by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

/// A child that is killed when this is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Process {
    fn proc(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.0.id()).into()
    }

    fn cpu_seconds(&self) -> Result<f64> {
        let stat = std::fs::read_to_string(self.proc("stat"))?;
        let fields = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace();
        let ticks: u64 = fields.skip(11).take(2).flat_map(str::parse::<u64>).sum();
        Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
    }

    fn report(&self, state: &str) -> Result<()> {
        let status = std::fs::read_to_string(self.proc("status"))?;
        let field = |name: &str| -> Result<u64> {
            let value = status.lines().find_map(|line| line.strip_prefix(name));
            Ok(value
                .context("no such field")?
                .trim()
                .trim_end_matches(" kB")
                .parse()?)
        };
        let (now, peak) = (field("VmRSS:")? / 1024, field("VmHWM:")? / 1024);
        let (descriptors, threads) = (
            std::fs::read_dir(self.proc("fd"))?.count(),
            field("Threads:")?,
        );
        println!("{state}: {now} MiB (peak {peak}), {descriptors} descriptors, {threads} threads");
        Ok(())
    }
}

fn overlane(program: &Path, home: &Path, args: &str) -> Command {
    let mut command = Command::new(program);
    command
        .arg("--home")
        .arg(home)
        .args(args.split(' '))
        .stdin(Stdio::null());
    command
}

fn seed(purpose: &str, index: usize) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(blake3::derive_key(purpose, &index.to_le_bytes()))
}

fn life() -> Result<Life> {
    Ok(Life {
        issued_ms: SystemTime::now()
            .duration_since(UNIX_EPOCH)?
            .as_millis()
            .try_into()?,
        ttl_ms: PROOF_TTL_DEFAULT_MS,
    })
}

fn origin(index: usize) -> Result<Signer> {
    let (account, life) = (Account::ed25519(seed("origin", index))?, life()?);
    let delegatee = Delegatee::from_seed(seed("delegatee", index));
    let delegation = Delegation::issue(&account, &delegatee, NETWORK, life)?;
    let context = VerifyContext {
        network: NETWORK,
        now_ms: life.issued_ms,
    };
    Ok(Signer::new(delegatee, delegation.verify(&context)?)?)
}

fn sign(origin: &Signer, destination: Did, sequence: u64, life: Life) -> Result<Vec<u8>> {
    let draft = Draft {
        destination,
        tx_id: TxId(u128::from(sequence).to_le_bytes()),
        sequence,
        message: Message::Application {
            namespace: Namespace::default(),
            body: &[b'x'; 100],
        },
        life,
    };
    let transaction = Transaction::sign(&draft, origin)?;
    let payload = Payload::carry(transaction, RelayFields::direct(destination), origin, life)?;
    Ok(payload.to_frame(|_| false))
}

async fn forward(node: Node, daemon: Did, frames: Vec<Vec<u8>>) -> Result<()> {
    for frames in frames.chunks(IN_FLIGHT_PER_LINK) {
        let mut sends = Vec::new();
        for frame in frames {
            sends.push(node.presigned(frame.clone()).via(daemon).start().await?);
        }
        for send in sends {
            send.await?;
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let (args, folder) = (Args::parse(), tempfile::tempdir()?);
    ensure!(args.links > 0, "--links must be at least 1");
    let command = |words: &str| overlane(&args.program, &folder.path().join("home"), words);
    let output = |words: &str| -> Result<String> {
        let output = command(words).output()?;
        ensure!(output.status.success(), "{words}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    output("init --listen 127.0.0.1:0")?;
    let run = format!("run --set profile=server --set links.max={SLOTS}");
    let daemon = Process(command(&run).stdout(Stdio::null()).spawn()?);
    output("health --wait 60")?;
    let status: Value = serde_json::from_str(&output("status --json")?)?;
    let text = |name: &str| {
        status
            .get(name)
            .and_then(Value::as_str)
            .context("an incomplete status")
    };
    let (url, did) = (text("url")?, text("did")?.parse::<Did>()?);
    daemon.report("started")?;

    // Without a replay store these nodes take no part in the ring, so they link only to the daemon.
    let mut nodes = Vec::new();
    for index in 0..args.links {
        let builder = Node::builder().account(Account::ed25519(seed("link", index))?);
        let node = builder.no_listen().spawn().await?;
        node.connect(url)
            .await
            .with_context(|| format!("link {index}"))?;
        nodes.push(node);
    }
    let (began, cpu) = (Instant::now(), daemon.cpu_seconds()?);
    tokio::time::sleep(Duration::from_secs(5)).await;
    let idle = (daemon.cpu_seconds()? - cpu) / began.elapsed().as_secs_f64() * 100.0;
    daemon.report(&format!("{} idle links, {idle:.1} % of a core", args.links))?;

    let origins = (0..args.origins).map(origin).collect::<Result<Vec<_>>>()?;
    let count = args.origins as u64 * args.each;
    for round in 0..args.rounds {
        let (mut frames, life) = (vec![Vec::new(); args.links], life()?);
        for sequence in round * args.each..(round + 1) * args.each {
            for group in origins.chunks(args.links) {
                for (origin, frames) in group.iter().zip(&mut frames) {
                    frames.push(sign(origin, did, sequence, life)?);
                }
            }
        }
        let mut consumer = command(&format!("recv --count {count} --timeout 20s"));
        let mut consumer = Process(consumer.stdout(Stdio::null()).spawn()?);
        let (began, cpu) = (Instant::now(), daemon.cpu_seconds()?);
        let links = nodes.iter().cloned().zip(frames);
        let forwards: JoinSet<_> = links
            .map(|(node, frames)| forward(node, did, frames))
            .collect();
        forwards
            .join_all()
            .await
            .into_iter()
            .collect::<Result<()>>()?;
        let consumed = tokio::task::block_in_place(|| consumer.0.wait())?.success();
        let linked = nodes.iter().filter(|node| !node.links().is_empty()).count();
        ensure!(linked == args.links, "only {linked} links stayed up");
        if !consumed {
            // Single transactions are not retried, so each refusal is a missing message.
            let metrics = output("metrics")?;
            let refusals = metrics.lines().filter(|it| it.contains("_refused_total{"));
            let refusals = Vec::from_iter(refusals).join("\n");
            bail!(
                "not every message arrived:\n{refusals}\n{}",
                output("bounds")?
            );
        }
        let rate = count as f64 / began.elapsed().as_secs_f64();
        let micros = (daemon.cpu_seconds()? - cpu) / count as f64 * 1e6;
        daemon.report(&format!(
            "{} origins, {rate:.0} admissions/s, {micros:.0} us of CPU each",
            args.origins
        ))?;
    }
    println!("\n{}", output("bounds")?);
    Ok(())
}
