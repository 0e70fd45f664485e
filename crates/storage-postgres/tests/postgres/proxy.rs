//! A TCP proxy in front of a test server that loses or withholds one COMMIT, or is slow.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The simple query that ends a pipelined transaction.
const COMMIT: &[u8] = b"Q\0\0\0\x0bCOMMIT\0";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trap {
    /// The server commits, and the client loses the connection instead of getting the answer.
    LoseAnswer,
    /// The client loses the connection, while the server keeps waiting for the COMMIT.
    LoseCommit,
    /// From the COMMIT on, no connection carries anything, as if the client had been paused.
    Freeze,
}

#[derive(Default)]
struct State {
    trap: Mutex<Option<Trap>>,
    frozen: AtomicBool,
    /// In each direction of each connection; zero for no limit.
    bytes_per_s: AtomicU32,
}

impl State {
    fn pace(&self, bytes: usize) {
        let rate = self.bytes_per_s.load(Ordering::SeqCst);
        let pause = Duration::from_secs(bytes as u64).checked_div(rate);
        std::thread::sleep(pause.unwrap_or_default());
    }
}

pub(crate) struct Proxy {
    pub(crate) url: String,
    state: Arc<State>,
}

impl Proxy {
    pub(crate) fn before(url: &str) -> Self {
        let server = url.split(['@', '/']).nth(3).unwrap().to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = url.replace(&server, &listener.local_addr().unwrap().to_string());
        let state = Arc::<State>::default();
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let (state, server) = (Arc::clone(&shared), TcpStream::connect(&server).unwrap());
                std::thread::spawn(move || forward(client.unwrap(), server, &state));
            }
        });
        let url = format!("{url}?sslmode=disable");
        Self { url, state }
    }

    pub(crate) fn arm(&self, trap: Trap) {
        *self.state.trap.lock().unwrap() = Some(trap);
    }

    pub(crate) fn has_sprung(&self) -> bool {
        self.state.trap.lock().unwrap().is_none()
    }

    pub(crate) fn throttle(&self, bytes_per_s: u32) {
        self.state.bytes_per_s.store(bytes_per_s, Ordering::SeqCst);
    }

    pub(crate) fn thaw(&self) {
        self.state.frozen.store(false, Ordering::SeqCst);
    }
}

fn forward(
    mut client: TcpStream,
    mut server: TcpStream,
    state: &Arc<State>,
) -> std::io::Result<()> {
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    to.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let shared = Arc::clone(state);
    let answers = std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let _ = to.write_all(&buffer[..count]);
            shared.pace(count);
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    let mut buffer = [0; 65_536];
    while let count @ 1.. = client.read(&mut buffer)? {
        let mut bytes = &buffer[..count];
        let trap = bytes.ends_with(COMMIT);
        match trap.then(|| state.trap.lock().unwrap().take()).flatten() {
            Some(Trap::Freeze) => {
                state.frozen.store(true, Ordering::SeqCst);
                server.write_all(&bytes[..count - COMMIT.len()])?;
                bytes = COMMIT;
            }
            Some(trap) => {
                let lost = usize::from(trap == Trap::LoseCommit) * COMMIT.len();
                client.shutdown(Shutdown::Write)?;
                server.write_all(&bytes[..count - lost])?;
                answers.join().unwrap();
                return Ok(());
            }
            None => {}
        }
        while state.frozen.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(10));
        }
        server.write_all(bytes)?;
        state.pace(count);
    }
    server.shutdown(Shutdown::Both)
}
