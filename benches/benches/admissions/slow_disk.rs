//! Nodes on a disk whose syncs are as slow as a laptop's or a network volume's, and the traffic between two of them.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use anyhow::{Context, Result};
use bytes::Bytes;
use overlane_core::identity::Account;
use overlane_node::delivery::{NewMessage, Until};
use overlane_node::groups::{Group, PostOptions};
use overlane_node::{Node, NodeBuilder};
use overlane_storage_native::vfs::{Entry, OpenMode, RealVfs, Vfs, VfsFile};
use overlane_storage_native::{JOURNAL_BUDGET_BYTES, LogsStore, QueuesStore, StoreKind, open_on};
use zeroize::Zeroizing;

use crate::node::{NETWORK, PATIENCE, consume, stream};

/// The time that is added to each sync.
pub(crate) const SYNC_DELAY: Duration = Duration::from_millis(20);

/// Messages and posts are submitted in batches of this many.
const BATCH: usize = 1_024;

/// The batches of messages in flight.
const BATCHES: usize = 4;

#[derive(Debug)]
struct SlowVfs;

impl Vfs for SlowVfs {
    fn create_folder(&self, path: &Path) -> io::Result<()> {
        RealVfs.create_folder(path)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<Entry>> {
        RealVfs.list(folder)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>> {
        Ok(Box::new(SlowFile(RealVfs.open(path, mode)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealVfs.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealVfs.remove(path)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        thread::sleep(SYNC_DELAY);
        RealVfs.flush_folder(folder)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsFile>> {
        Ok(Box::new(SlowFile(RealVfs.lock(path)?)))
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        RealVfs.free_bytes(path)
    }
}

#[derive(Debug)]
struct SlowFile(Box<dyn VfsFile>);

impl VfsFile for SlowFile {
    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(into, offset)
    }

    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(from, offset)
    }

    fn length(&mut self) -> io::Result<u64> {
        self.0.length()
    }

    fn resize(&mut self, bytes: u64) -> io::Result<()> {
        self.0.resize(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        thread::sleep(SYNC_DELAY);
        self.0.flush()
    }

    fn next_extent(&mut self, offset: u64) -> Option<Range<u64>> {
        self.0.next_extent(offset)
    }

    fn punch_hole(&mut self, range: Range<u64>) -> io::Result<()> {
        self.0.punch_hole(range)
    }
}

/// A node with a home's replay store, queues and group store in a new folder, all with slow syncs.
pub(crate) fn builder(folder: &Path) -> Result<NodeBuilder> {
    fs::create_dir(folder)?;
    let seed = blake3::derive_key("account", folder.as_os_str().as_encoded_bytes());
    let (vfs, replay) = (Arc::new(SlowVfs), folder.join("replay"));
    let replay = open_on(
        vfs.clone(),
        &replay,
        StoreKind::Journal,
        JOURNAL_BUDGET_BYTES,
    )?;
    Ok(Node::builder()
        .open_network(true)
        .network(NETWORK)
        .account(Account::ed25519(Zeroizing::new(seed))?)
        .listen(([127, 0, 0, 1], 0).into())
        .store(replay)
        .queue_store(QueuesStore::open_on(vfs.clone(), &folder.join("queues"))?)
        .logs_store(LogsStore::open_on(vfs, &folder.join("groups"))?))
}

/// What one node of a [`Pair`] sends to the other. Each has 100 bytes, and is sealed.
#[derive(Clone, Copy)]
pub(crate) enum Traffic {
    /// Single transactions in signed runs, until a consumer has them.
    Transactions,
    /// Messages through the outbox, until a consumer has them.
    Messages,
    /// A member's posts, until their host has stored them.
    MemberPosts,
    /// A host's posts, until a member has stored and read them.
    HostPosts,
}

/// Two linked nodes. One hosts a group, and the other is its member.
pub(crate) struct Pair {
    member: Node,
    host: Node,
    joined: Group,
    hosted: Group,
    posts: u64,
}

impl Pair {
    pub(crate) async fn start(folder: &Path) -> Result<Self> {
        let member = builder(&folder.join("member"))?.spawn().await?;
        let host = builder(&folder.join("host"))?.spawn().await?;
        let hosted = host.create_group("bench", &[]).await?;
        let ticket = hosted.invite(&member.account(), false).await?;
        let joined = member.join_group(&ticket, None).await?;
        Ok(Self {
            member,
            host,
            joined,
            hosted,
            posts: 0,
        })
    }

    /// The time that `count` of them take, which is a multiple of [`BATCH`].
    pub(crate) async fn carry(&mut self, traffic: Traffic, count: usize) -> Result<Duration> {
        let started = Instant::now();
        let (from, to) = (&self.member, &self.host);
        let finished = match traffic {
            Traffic::Transactions => stream(from, to, count).await?,
            Traffic::Messages => tokio::try_join!(send(from, to, count), consume(to, count))?.1,
            Traffic::MemberPosts | Traffic::HostPosts => {
                let (author, reader) = match traffic {
                    Traffic::MemberPosts => (&self.joined, &self.hosted),
                    _ => (&self.hosted, &self.joined),
                };
                let (bodies, options) = (
                    vec![vec![b'x'; 100]; BATCH],
                    PostOptions::default().wait(PATIENCE),
                );
                for _ in 0..count / BATCH {
                    author.post_with(&bodies, &options).await?;
                }
                self.posts += count as u64;
                reader.follow(self.posts).next().await?;
                Instant::now()
            }
        };
        Ok(finished - started)
    }
}

async fn send(from: &Node, to: &Node, count: usize) -> Result<()> {
    let (outbox, message) = (
        from.outbox(),
        NewMessage::new(Bytes::from_static(&[b'x'; 100])),
    );
    let mut in_flight = VecDeque::new();
    for _ in 0..count / BATCH {
        let accepted = outbox.send(to.did(), vec![message.clone(); BATCH]).await?;
        in_flight.push_back(accepted.last().context("nothing was accepted")?.id);
        if in_flight.len() == BATCHES
            && let Some(oldest) = in_flight.pop_front()
        {
            outbox.status(oldest, Until::Final).await?;
        }
    }
    Ok(())
}
