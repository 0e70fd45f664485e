//! Checks whether the socket of a silent peer still exists.
//!
//! The host of a killed process answers datagrams with ICMP "port unreachable". A connection's own
//! socket is unconnected and never sees that error, but a second socket that is connected to the
//! peer does. A killed peer on a live host is therefore detected as soon as its connection is
//! disturbed, without waiting as for packet loss. The kernel matches the error to the probing
//! socket, which keeps off-path attackers from forging it.
//!
//! A shared port outlives its connections, and a restarted node binds it again. So the probe names
//! the connection, and a shared port replies if it has none of that name. The reply is as long as
//! the probe, so it amplifies nothing.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::socket::IceName;

/// The timeout of a probe, and the interval between probes.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// The first bytes of a probe and of its reply. They start no protocol of the stack, so a
/// connection drops them.
const QUESTION: u8 = 0xff;
const GONE: u8 = 0xfe;

/// How Unix and Windows report ICMP "port unreachable".
const PORT_CLOSED: [ErrorKind; 2] = [ErrorKind::ConnectionRefused, ErrorKind::ConnectionReset];

/// Bounds the process's probing sockets, because an outage silences all peers at once.
static SOCKETS: Semaphore = Semaphore::const_new(64);

/// The connection that a probe names.
pub(super) fn asks_for(datagram: &[u8]) -> Option<IceName> {
    datagram.strip_prefix(&[QUESTION])?.try_into().ok()
}

/// The reply to a probe for a connection that does not exist.
pub(super) fn gone(name: &IceName) -> Vec<u8> {
    [&[GONE][..], name].concat()
}

/// Resolves once the peer's host reports that the port is closed, or the port that the connection
/// `name` is.
pub(super) async fn closed(bind: IpAddr, far: SocketAddr, name: Option<&IceName>) {
    loop {
        let permit = SOCKETS.acquire().await;
        let asked = timeout(ASK_EVERY, is_gone(bind, far, name)).await;
        drop(permit);
        match asked {
            Ok(Ok(true)) => return,
            Ok(Err(error)) if PORT_CLOSED.contains(&error.kind()) => return,
            // Something else replied, or this node could not open a socket for the probe.
            Ok(_) => sleep(ASK_EVERY).await,
            Err(_) => {}
        }
    }
}

async fn is_gone(bind: IpAddr, far: SocketAddr, name: Option<&IceName>) -> io::Result<bool> {
    let socket = UdpSocket::bind((bind, 0)).await?;
    socket.connect(far).await?;
    let mut question = vec![QUESTION];
    question.extend(name.into_iter().flatten());
    socket.send(&question).await?;
    // Wine reports the error as a closed socket without data, on which `recv` spins and never yields.
    let ready = socket.ready(Interest::READABLE | Interest::ERROR).await?;
    if ready.is_read_closed() {
        return Ok(true);
    }
    if let Some(error) = socket.take_error()? {
        return Err(error);
    }
    let mut reply = [0; 32];
    let bytes = socket.try_recv(&mut reply)?;
    Ok(name.is_some_and(|name| reply.get(..bytes) == Some(gone(name).as_slice())))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn the_probe_detects_only_closed_sockets() {
        let here = IpAddr::from(Ipv4Addr::LOCALHOST);
        let open = UdpSocket::bind((here, 0)).await.unwrap();
        let far = open.local_addr().unwrap();
        let mut asking = Box::pin(closed(here, far, None));
        // The probe arrives, and is not refused.
        let mut question = [0; 8];
        tokio::select! {
            () = &mut asking => panic!("an open socket was taken for a closed one"),
            heard = open.recv_from(&mut question) => assert_eq!(heard.unwrap().0, 1),
        }
        drop(open);
        asking.await;
    }
}
