//! Measures calls to references beside `Node::request`, between two processes with homes on disk.
//!
//! `scripts/measurements/references` runs it, and provides the slow path, the slow disk and the logs of syncs.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use overlane_runtime::delivery::Worker;
use overlane_runtime::objects::{Object, Objects, Remote, Ticket};
use overlane_runtime::{Node, NodeBuilder};
use tokio::task::JoinSet;
use tokio::time::sleep;

const BODY_BYTES: usize = 100;
const IN_FLIGHT: usize = 256;
const LONE_CALLS: u32 = 300;
const DEPARTED_CLIENTS: usize = 1_000;
const CLIENTS_AT_ONCE: usize = 10;

#[derive(Parser)]
struct Args {
    role: Role,
    /// The directory of both homes
    dir: PathBuf,
    /// This process's address
    ip: IpAddr,
    /// The duration of each rate
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The number of one-time clients
    #[arg(long, default_value_t = 10_000)]
    clients: usize,
    /// Make those clients leaves instead of ring nodes
    #[arg(long)]
    leaves: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Role {
    Serve,
    Rate,
    Syncs,
    Chain,
    Clients,
    Departed,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Reference,
    Request,
}

#[derive(Clone)]
struct Client {
    node: Node,
    root: Remote,
    ticket: Ticket,
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    let home = args.dir.join(if args.role == Role::Serve {
        "server"
    } else {
        "client"
    });
    let node = NodeBuilder::open(&home)
        .await?
        .open_network(true)
        .listen((args.ip, 0).into())
        .links_bind(args.ip)
        .spawn()
        .await?;
    let client = async || Client::connect(node.clone(), &args.dir).await;
    match args.role {
        Role::Serve => serve(&node, &args.dir).await?,
        Role::Rate => {
            client()
                .await?
                .rates(Duration::from_secs(args.seconds))
                .await?
        }
        Role::Syncs => client().await?.syncs(&args.dir).await?,
        Role::Chain => client().await?.chains().await?,
        Role::Departed => client().await?.departed(&args).await?,
        Role::Clients => {
            client()
                .await?
                .visits(args.clients, !args.leaves, &args.dir)
                .await?
        }
    }
    node.shutdown().await;
    Ok(())
}

fn object(objects: Objects) -> Object<Objects> {
    Object::new(objects)
        .method("echo", async |_, body: String| Ok(body))
        .method("next", async |objects, ()| {
            Ok(objects.export(object(objects.clone())).await?)
        })
        .method("cpu", async |_, ()| {
            // The user and system times, in ticks of 10 ms.
            let stat = fs::read_to_string("/proc/self/stat")?;
            Ok(stat
                .split(' ')
                .skip(13)
                .take(2)
                .map(str::parse::<f64>)
                .sum::<Result<f64, _>>()?
                / 100.0)
        })
        .method("memory", async |_, ()| {
            let status = fs::read_to_string("/proc/self/status")?;
            Ok(status
                .lines()
                .find_map(|line| line.strip_prefix("RssAnon:"))
                .ok_or("no size")?
                .trim()
                .to_owned())
        })
}

async fn serve(node: &Node, dir: &Path) -> Result<()> {
    // After a revocation, clients also serve as its witnesses.
    node.objects()
        .publish("old", object(node.objects()))
        .await?;
    node.objects().revoke("old", "replaced").await?;
    let ticket = node
        .objects()
        .publish("root", object(node.objects()))
        .await?;
    fs::write(
        dir.join("tickets"),
        format!("{ticket} {}", node.own_ticket()?),
    )?;
    let worker = Worker::new(node.receiver()).concurrency(IN_FLIGHT);
    Ok(worker.run(async |_| Ok("x".repeat(BODY_BYTES))).await?)
}

impl Client {
    async fn connect(node: Node, dir: &Path) -> Result<Self> {
        let tickets = fs::read_to_string(dir.join("tickets"))?;
        let (ticket, join) = tickets
            .split_once(' ')
            .context("the server wrote no tickets")?;
        node.join_ticket(join).await?;
        let ticket = ticket.parse()?;
        Ok(Self {
            root: node.objects().redeem(&ticket).await?,
            node,
            ticket,
        })
    }

    async fn echo(&self, kind: Kind) -> Result<()> {
        let body = "x".repeat(BODY_BYTES);
        match kind {
            Kind::Reference => ensure!(self.root.call::<String>("echo", &body).await? == body),
            Kind::Request => drop(self.node.request(self.ticket.peer, body).await?),
        }
        Ok(())
    }

    async fn rates(&self, duration: Duration) -> Result<()> {
        let (calls, requests) = (
            self.rate(Kind::Reference, duration).await?,
            self.rate(Kind::Request, duration).await?,
        );
        println!(
            "{IN_FLIGHT} in flight: {calls:.0} calls/s, {requests:.0} requests/s, ratio {:.2}",
            calls / requests
        );
        Ok(())
    }

    async fn rate(&self, kind: Kind, duration: Duration) -> Result<f64> {
        let (start, mut callers) = (Instant::now(), JoinSet::new());
        for client in vec![self.clone(); IN_FLIGHT] {
            callers.spawn(async move {
                let mut done = 0.0;
                while start.elapsed() < duration {
                    client.echo(kind).await?;
                    done += 1.0;
                }
                Ok(done)
            });
        }
        Ok(callers.join_all().await.into_iter().sum::<Result<f64>>()?
            / start.elapsed().as_secs_f64())
    }

    async fn departed(&self, args: &Args) -> Result<()> {
        let duration = Duration::from_secs(args.seconds);
        let before = self.server_cpu_us(duration).await?;
        self.visits(DEPARTED_CLIENTS, !args.leaves, &args.dir)
            .await?;
        let after = self.server_cpu_us(duration).await?;
        println!(
            "the server's CPU time for a call: {before:.0} µs, then {after:.0} µs, ratio {:.2}",
            after / before
        );
        Ok(())
    }

    async fn server_cpu_us(&self, duration: Duration) -> Result<f64> {
        let (before, start) = (self.root.call::<f64>("cpu", ()).await?, Instant::now());
        let calls = self.rate(Kind::Reference, duration).await? * start.elapsed().as_secs_f64();
        Ok((self.root.call::<f64>("cpu", ()).await? - before) * 1e6 / calls)
    }

    async fn syncs(&self, dir: &Path) -> Result<()> {
        let logged =
            |name| anyhow::Ok(fs::read_to_string(dir.join(name))?.matches("sync(").count() as f64);
        let both = || anyhow::Ok(logged("server.syncs")? + logged("client.syncs")?);
        for kind in [Kind::Reference, Kind::Request] {
            self.echo(kind).await?;
            sleep(Duration::from_secs(2)).await;
            let before = both()?;
            for _ in 0..LONE_CALLS {
                self.echo(kind).await?;
            }
            println!(
                "{kind:?}, one at a time: {:.2} syncs each",
                (both()? - before) / f64::from(LONE_CALLS)
            );
        }
        Ok(())
    }

    async fn chains(&self) -> Result<()> {
        let (one, ten) = (self.chain(1).await?, self.chain(10).await?);
        println!(
            "one call: {one:.0?}, ten pipelined: {ten:.0?}, ratio {:.2}",
            ten.div_duration_f64(one)
        );
        Ok(())
    }

    /// The median time of this many calls, each to the object that the one before returns.
    async fn chain(&self, calls: usize) -> Result<Duration> {
        let mut times = [Duration::ZERO; 9];
        for time in &mut times {
            sleep(Duration::from_millis(800)).await;
            let (start, mut target) = (Instant::now(), self.root.clone());
            for _ in 1..calls {
                target = target.pipeline("next", ()).await?;
            }
            target.call::<Remote>("next", ()).await?;
            *time = start.elapsed();
        }
        times.sort();
        Ok(times[4])
    }

    async fn visits(&self, clients: usize, in_ring: bool, dir: &Path) -> Result<()> {
        let (mut tickets, mut running) = (
            vec![self.ticket.clone(); clients].into_iter(),
            JoinSet::new(),
        );
        for served in 1..=clients {
            for ticket in tickets.by_ref().take(CLIENTS_AT_ONCE - running.len()) {
                running.spawn(visit(ticket, in_ring));
            }
            running.join_next().await.context("no client runs")???;
            if served % clients.div_ceil(10) == 0 {
                let memory: String = self.root.call("memory", ()).await?;
                let (home, references) = (
                    size(&dir.join("server"))?,
                    size(&dir.join("server/references"))?,
                );
                println!(
                    "{served} clients served: memory {memory}, home {home} bytes, of those references {references}"
                );
            }
        }
        Ok(())
    }
}

/// A client that stores its reference, so that the server must evict it.
async fn visit(ticket: Ticket, in_ring: bool) -> Result<()> {
    let builder = NodeBuilder::in_memory()?.no_listen();
    let node = builder.open_network(true).leaf(!in_ring).spawn().await?;
    let root = node.objects().redeem(&ticket).await?;
    root.reference().token(b"").await?;
    root.call::<String>("echo", "").await?;
    node.shutdown().await;
    Ok(())
}

fn size(path: &Path) -> Result<u64> {
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| size(&entry?.path())).sum();
    }
    // The running server may just have deleted it.
    Ok(path.metadata().map_or(0, |file| file.len()))
}
