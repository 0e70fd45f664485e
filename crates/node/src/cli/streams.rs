//! `expose`, `unexpose` and `connect`.

use std::io::{self, IsTerminal, Read, Write};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use overlane_core::Fault;
use overlane_daemon::api::{
    Client, ExposeRequest, TunnelFrame, TunnelReader, TunnelWriter, UnexposeRequest,
    operations as op,
};
use overlane_node::home::Home;
use overlane_runtime::streams::splice::{Broken, CHUNK_BYTES, reset_on_close};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::args::{Connect, Expose};
use super::explain::CliCode;
use super::output::{Done, Failure, Output, Text, names, notice};
use super::{ask, ask_unwatched, request};

/// The pause after a failure to accept, as when the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn expose(home: &Home, args: Expose, output: &Output) -> Result<Done, Failure> {
    let asked = ExposeRequest {
        port: args.port,
        to: args.to,
        tags: args.tags,
        admins: args.admins,
        target: args.target.map(|target| target.to_string()),
    };
    let report = request::send(home, op::EXPOSE_PORT.with(&asked))?;
    output.answer(&report, |report| {
        let mut text = Text::new(report.describe());
        text.line("Callers appear to the target as local to this machine, so it must not trust such connections blindly.")
            .line(format_args!("To close it: {} unexpose {}", output.overlane, report.port));
        text
    })?;
    Ok(Done::Yes)
}

pub(super) fn unexpose(home: &Home, port: u16, output: &Output) -> Result<Done, Failure> {
    let report = request::send(home, op::UNEXPOSE_PORT.with(&UnexposeRequest { port }))?;
    output.answer(&report, |report| {
        let state = if report.changed {
            "is closed"
        } else {
            "was not exposed"
        };
        format!("port {port} {state}")
    })?;
    Ok(Done::Yes)
}

pub(super) fn connect(home: &Home, args: &Connect, output: &Output) -> Result<Done, Failure> {
    match args.listen {
        Some(address) => listen(home, args, address, output)?,
        None => ask(join_standard_streams(&Client::of(home), args))?,
    }
    Ok(Done::Yes)
}

async fn open(
    client: &Client,
    peer: &str,
    port: u16,
) -> Result<(TunnelReader, TunnelWriter), Failure> {
    let opened = client.open_stream(peer, port).await;
    opened.map_err(|error| Failure::of_daemon(&error))
}

/// The next bytes from the member, or `None` at their end.
async fn next_data(reader: &mut TunnelReader) -> Result<Option<Vec<u8>>, Failure> {
    match reader.next().await {
        Ok(TunnelFrame::Data(bytes)) => Ok(Some(bytes)),
        Ok(TunnelFrame::End | TunnelFrame::Done) => Ok(None),
        Ok(TunnelFrame::Error(refusal)) => Err(Failure::of_refusal(&refusal)),
        Err(_) => {
            let message = "the stream was lost: this machine's node has stopped";
            Err(Failure::new("stream/lost", Fault::Unreachable, message))
        }
    }
}

fn local_failure(error: io::Error) -> Failure {
    Failure::of(
        CliCode::ConnectLocal,
        format!("the local end of the stream has failed: {error}"),
    )
}

/// Sends `source` to the member until `receiving` has ended.
async fn exchange(
    mut writer: TunnelWriter,
    source: impl AsyncRead + Unpin,
    receiving: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    tokio::select! {
        received = receiving => received,
        // If the daemon takes no more, the receiving side gets the reason.
        Err(Broken::Read(error)) = writer.send_all(source) => Err(local_failure(error)),
    }
}

async fn join_standard_streams(client: &Client, args: &Connect) -> Result<(), Failure> {
    let (mut reader, writer) = open(client, &args.peer, args.port).await?;
    let receiving = async {
        while let Some(bytes) = next_data(&mut reader).await? {
            // A full pipe must not stop the other direction.
            let print = move || {
                io::stdout()
                    .write_all(&bytes)
                    .and_then(|()| io::stdout().flush())
            };
            let printed = tokio::task::spawn_blocking(print).await;
            printed
                .map_err(io::Error::other)
                .flatten()
                .map_err(local_failure)?;
        }
        // A person would not know that only their own end of input is missing.
        if io::stdin().is_terminal() {
            return Ok(());
        }
        close_stdout().map_err(local_failure)?;
        next_data(&mut reader).await.map(drop)
    };
    exchange(writer, Stdin::spawn(), receiving).await
}

/// Passes the member's half-close on to the reader of standard output.
fn close_stdout() -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd;
        // A socket may be standard input too, and would stay open. On anything else this fails.
        let socket =
            std::os::unix::net::UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
        let _ = socket.shutdown(std::net::Shutdown::Write);
        rustix::stdio::dup2_stdout(std::fs::File::options().write(true).open("/dev/null")?)?;
    }
    Ok(())
}

/// Standard input, which a thread reads so that the command can end while a read is blocked.
///
/// Each read must have room for [`CHUNK_BYTES`].
struct Stdin(mpsc::Receiver<io::Result<Vec<u8>>>);

impl Stdin {
    fn spawn() -> Self {
        let (chunks, received) = mpsc::channel(4);
        std::thread::spawn(move || {
            let mut buffer = vec![0; CHUNK_BYTES];
            loop {
                let chunk = match io::stdin().read(&mut buffer) {
                    Ok(0) => return,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    read => read.map(|count| buffer.get(..count).unwrap_or_default().to_vec()),
                };
                if chunks.blocking_send(chunk).is_err() {
                    return;
                }
            }
        });
        Self(received)
    }
}

impl AsyncRead for Stdin {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(chunk) = ready!(self.0.poll_recv(context)) {
            buffer.put_slice(&chunk?);
        }
        Poll::Ready(Ok(()))
    }
}

fn listen(
    home: &Home,
    args: &Connect,
    address: SocketAddr,
    output: &Output,
) -> Result<(), Failure> {
    let port = args.port;
    // This finds a stopped node or a wrong name. The member itself may come online later.
    request::send(
        home,
        op::OPEN_STREAM
            .call()
            .param("peer", &args.peer)
            .param("port", port),
    )?;
    let cannot_listen = |error| {
        Failure::of(
            CliCode::ConnectLocal,
            format!("cannot listen on {address}: {error}"),
        )
    };
    ask_unwatched(async {
        let listener = TcpListener::bind(address).await.map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        let report = json!({"listen": address.to_string(), "peer": args.peer, "port": port});
        output.answer(&report, |_| {
            let users = if address.ip().is_loopback() {
                "Every local user"
            } else {
                "Everyone who reaches that address"
            };
            let mut text = Text::new(format_args!(
                "forwarding {address} to port {port} of {}",
                args.peer
            ));
            text.line(format_args!(
                "{users} can connect, with this node's access. Press Ctrl-C to stop."
            ));
            text
        })?;
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let client = Client::of(home);
            let peer = args.peer.clone();
            tokio::spawn(async move {
                if let Err(failure) = forward(&client, &peer, port, socket).await {
                    notice(format_args!(
                        "{} ({})",
                        names::in_message(failure.message()),
                        failure.code()
                    ));
                }
            });
        }
    })
}

async fn forward(
    client: &Client,
    peer: &str,
    port: u16,
    mut socket: TcpStream,
) -> Result<(), Failure> {
    reset_on_close(&socket, true);
    socket.set_nodelay(true).map_err(local_failure)?;
    let (mut reader, writer) = open(client, peer, port).await?;
    let (from_socket, mut to_socket) = socket.split();
    let receiving = async {
        while let Some(bytes) = next_data(&mut reader).await? {
            to_socket.write_all(&bytes).await.map_err(local_failure)?;
        }
        // A reset would now discard the bytes that the kernel has yet to send.
        reset_on_close(to_socket.as_ref(), false);
        // This fails only if the client has closed, which its other direction shows.
        let _ = to_socket.shutdown().await;
        next_data(&mut reader).await.map(drop)
    };
    exchange(writer, from_socket, receiving).await
}
