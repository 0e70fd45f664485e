//! Staggered connection attempts (Happy Eyeballs, RFC 8305).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long an attempt runs alone before the next one starts (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The most addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

/// Connects to the first address that accepts. `addresses` are in the resolver's order.
pub(super) async fn connect(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let attempts = interleave(addresses).into_iter().map(TcpStream::connect);
    let stream = race(attempts.collect()).await.map_err(|mut errors| {
        // An address family without a route fails at once; the last error says more.
        errors
            .pop()
            .unwrap_or_else(|| io::Error::other("the name has no address"))
    })?;
    stream.set_nodelay(true)?;
    crate::websocket::limit_unsent(&stream);
    Ok(stream)
}

/// Alternates address families, starting with the preferred one (RFC 8305, section 4).
fn interleave(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_v6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, other): (Vec<_>, Vec<_>) = addresses
        .into_iter()
        .partition(|it| it.is_ipv6() == prefers_v6);
    let pairs = (0..ADDRESSES_MAX).flat_map(|at| [preferred.get(at), other.get(at)]);
    pairs.flatten().copied().take(ADDRESSES_MAX).collect()
}

/// Returns the first success and cancels the other attempts, or returns all errors. An attempt
/// starts [`ATTEMPT_DELAY`] after the one before it, or as soon as one fails.
pub(super) async fn race<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
) -> Result<T, Vec<E>> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        running.extend(waiting.next());
        match timeout(ATTEMPT_DELAY, running.next()).await {
            Ok(Some(Ok(winner))) => return Ok(winner),
            Ok(Some(Err(error))) => errors.push(error),
            Ok(None) => return Err(errors),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn families_alternate_and_keep_their_order() {
        let [a, b, c, x] =
            ["[::1]:1", "[::1]:2", "[::1]:3", "127.0.0.1:1"].map(|it| it.parse().unwrap());
        assert_eq!(interleave(vec![a, b, c, x]), [a, x, b, c]);
        assert_eq!(interleave(vec![x, x, a]), [x, a, x]);
        assert_eq!(interleave(vec![a; 99]).len(), ADDRESSES_MAX);
    }

    #[tokio::test]
    async fn attempts_start_on_failure_or_after_a_delay() {
        let attempt = async |outcome: Option<Result<u8, u8>>| match outcome {
            Some(outcome) => outcome,
            None => std::future::pending().await,
        };
        let race = |outcomes: [_; 2]| race(outcomes.map(&attempt).into());
        assert_eq!(race([Some(Ok(1)), Some(Ok(2))]).await, Ok(1));
        assert_eq!(
            race([Some(Err(1)), Some(Ok(2))]).now_or_never(),
            Some(Ok(2))
        );
        assert_eq!(race([None, Some(Ok(2))]).await, Ok(2));
        assert_eq!(race([Some(Err(1)), Some(Err(2))]).await, Err(vec![1, 2]));
    }
}
