//! A yardstick that does only what delivery promises, on one thread for each node.
//!
//! The sender syncs what has arrived, seals each bundle and signs it twice. The receiver verifies
//! twice, opens and syncs. There is no HTTP, index, acknowledgement or link encryption. No sync
//! overlaps other work, so it is not a strict bound.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use ed25519_dalek::{Signature, Signer, SigningKey};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{BATCH_MAX_BYTES, Clients, Figures, Row, Window, run};

const LOG_BYTES: usize = 32 << 20;
const BLOCK_BYTES: usize = 4_096;
const BUNDLE_BYTES: usize = 62 << 10;

/// Either end. Its keys and nonces are fixed, because only their cost matters.
struct End {
    signer: SigningKey,
    cipher: LessSafeKey,
    /// Preallocated, and overwritten in a circle.
    log: File,
    position: usize,
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

fn read_array<const N: usize>(link: &mut impl Read) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    link.read_exact(&mut bytes)?;
    Ok(bytes)
}

impl End {
    fn new() -> Result<Self> {
        let mut log = tempfile::tempfile()?;
        (0..LOG_BYTES / BLOCK_BYTES).try_for_each(|_| log.write_all(&[0; BLOCK_BYTES]))?;
        log.sync_all()?;
        let key = UnboundKey::new(&CHACHA20_POLY1305, &[2; 32]).ok();
        Ok(Self {
            signer: SigningKey::from_bytes(&[1; 32]),
            cipher: LessSafeKey::new(key.context("the key is invalid")?),
            log,
            position: 0,
        })
    }

    fn commit(&mut self, bytes: &[u8]) -> Result<()> {
        if self.position + bytes.len() > LOG_BYTES {
            self.position = 0;
        }
        self.log.write_all_at(bytes, self.position as u64)?;
        self.position += bytes.len().next_multiple_of(BLOCK_BYTES);
        Ok(self.log.sync_data()?)
    }

    fn send(mut self, producer: UnixStream, mut link: TcpStream) -> Result<()> {
        link.set_nodelay(true)?;
        let mut producer = BufReader::with_capacity(BATCH_MAX_BYTES, producer);
        while let batch @ [_, ..] = producer.fill_buf()? {
            self.commit(batch)?;
            for mut bundle in batch.chunks(BUNDLE_BYTES).map(<[u8]>::to_vec) {
                let sealed =
                    self.cipher
                        .seal_in_place_append_tag(nonce(), Aad::empty(), &mut bundle);
                sealed.ok().context("cannot seal")?;
                let origin = self
                    .signer
                    .sign(blake3::hash(&bundle).as_bytes())
                    .to_bytes();
                let hop = self.signer.sign(&origin).to_bytes();
                link.write_all(
                    &[&bundle.len().to_ne_bytes()[..], &origin, &hop, &bundle].concat(),
                )?;
            }
            producer.consume(producer.buffer().len());
        }
        Ok(())
    }

    fn receive(mut self, link: TcpStream, mut consumer: UnixStream) -> Result<()> {
        let mut link = BufReader::with_capacity(BATCH_MAX_BYTES, link);
        let (key, mut batch) = (self.signer.verifying_key(), Vec::new());
        loop {
            let mut bundle = vec![0; usize::from_ne_bytes(read_array(&mut link)?)];
            let (origin, hop) = (read_array(&mut link)?, read_array(&mut link)?);
            link.read_exact(&mut bundle)?;
            key.verify_strict(
                blake3::hash(&bundle).as_bytes(),
                &Signature::from_bytes(&origin),
            )?;
            key.verify_strict(&origin, &Signature::from_bytes(&hop))?;
            let opened = self
                .cipher
                .open_in_place(nonce(), Aad::empty(), &mut bundle);
            batch.extend_from_slice(opened.ok().context("cannot open")?);
            if link.buffer().is_empty() || batch.len() >= BATCH_MAX_BYTES {
                self.commit(&batch)?;
                consumer.write_all(&batch)?;
                batch.clear();
            }
        }
    }
}

/// A client's socket, and the node's end of it.
fn connect() -> Result<(tokio::net::UnixStream, UnixStream)> {
    let (client, node) = UnixStream::pair()?;
    client.set_nonblocking(true)?;
    Ok((client.try_into()?, node))
}

async fn produce(window: Arc<Window>, mut socket: tokio::net::UnixStream) -> Result<()> {
    loop {
        let (body, count) = window.take(window.batch_max()).await?;
        socket.write_all(body.repeat(count).as_bytes()).await?;
    }
}

async fn consume(window: Arc<Window>, mut socket: tokio::net::UnixStream) -> Result<()> {
    let (mut buffer, bytes) = (Vec::with_capacity(BATCH_MAX_BYTES), window.row.bytes);
    while socket.read_buf(&mut buffer).await? > 0 {
        window.received(buffer.chunks_exact(bytes))?;
        buffer.drain(..buffer.len() / bytes * bytes);
    }
    Ok(())
}

pub(crate) fn floor(row: Row, duration: Duration) -> Result<Figures> {
    let (sender, receiver) = (End::new()?, End::new()?);
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (near, (far, _)) = (
        TcpStream::connect(listener.local_addr()?)?,
        listener.accept()?,
    );
    // Both threads end when the clients close their sockets.
    thread::scope(|threads| {
        run(row, duration, async |window: &Arc<Window>| {
            let ((producer, from_producer), (consumer, to_consumer)) = (connect()?, connect()?);
            threads.spawn(move || sender.send(from_producer, near));
            threads.spawn(move || receiver.receive(far, to_consumer));
            let mut clients = Clients::new();
            clients.spawn(produce(Arc::clone(window), producer));
            clients.spawn(consume(Arc::clone(window), consumer));
            Ok(clients)
        })
    })
}
