//! Checks whether the socket of a silent peer still exists.
//!
//! The host of a killed process answers datagrams with ICMP "port unreachable". A connection's own
//! socket is unconnected and never sees that error, but a second socket that is connected to the
//! peer does. A killed peer on a live host is therefore detected as soon as its connection is
//! disturbed, without waiting as for packet loss. The kernel matches the error to the probing
//! socket, which keeps off-path attackers from forging it.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

/// The timeout of a probe, and the interval between probes.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// The probe: one byte that starts no protocol of the stack, so a live peer drops it.
const QUESTION: [u8; 1] = [0xff];

/// Resolves once the peer's host reports that the port is closed.
pub(super) async fn closed(bind: IpAddr, far: SocketAddr) {
    loop {
        match timeout(ASK_EVERY, ask(bind, far)).await {
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return,
            // Something replied, or this node could not open a socket for the probe.
            Ok(_) => sleep(ASK_EVERY).await,
            Err(_) => {}
        }
    }
}

async fn ask(bind: IpAddr, far: SocketAddr) -> io::Result<()> {
    let socket = UdpSocket::bind((bind, 0)).await?;
    socket.connect(far).await?;
    socket.send(&QUESTION).await?;
    socket.recv(&mut [0]).await.map(drop)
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
        let mut asking = Box::pin(closed(here, far));
        // The probe arrives, and is not refused.
        let mut question = [0; 8];
        tokio::select! {
            () = &mut asking => panic!("an open socket was taken for a closed one"),
            heard = open.recv_from(&mut question) => assert_eq!(heard.unwrap().0, QUESTION.len()),
        }
        drop(open);
        asking.await;
    }
}
