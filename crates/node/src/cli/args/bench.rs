//! Arguments of `bench`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use overlane_runtime::input::{parse_duration, parse_listen_address, parse_size};

const TIME_MAX: Duration = Duration::from_secs(600);
const SIZE_MAX_BYTES: usize = 1 << 20;

#[derive(Debug, Args)]
pub(in crate::cli) struct Bench {
    /// The ticket that `overlane bench --serve` printed on the other machine, or - for standard input
    #[arg(value_name = "PEER", conflicts_with = "serve")]
    pub(in crate::cli) peer: Option<String>,
    /// Let another machine measure against this one: print a ticket and answer until Ctrl-C
    #[arg(long)]
    pub(in crate::cli) serve: bool,
    /// With --serve, the TCP address that the other machine dials [default: 0.0.0.0:7429]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_listen_address)]
    pub(in crate::cli) listen: Option<SocketAddr>,
    /// With --serve, the URL for the ticket, if the other machine reaches this one at another address
    #[arg(long, value_name = "URL")]
    pub(in crate::cli) url: Vec<String>,
    /// How long each of the four measurements sends
    #[arg(long, value_name = "DURATION", value_parser = time, default_value = "3s", conflicts_with = "serve")]
    pub(in crate::cli) time: Duration,
    /// The body size for latency, admissions and messages
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "100", conflicts_with = "serve")]
    pub(in crate::cli) size: usize,
    /// Where to put the temporary stores [default: the home, if it exists; else the temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(in crate::cli) dir: Option<PathBuf>,
}

fn time(text: &str) -> Result<Duration, String> {
    let time = Some(parse_duration(text)?).filter(|it| !it.is_zero() && *it <= TIME_MAX);
    time.ok_or_else(|| "expected a duration above 0 and up to 10m, such as 5s".to_owned())
}

fn size(text: &str) -> Result<usize, String> {
    let size = usize::try_from(parse_size(text)?).ok();
    size.filter(|it| *it <= SIZE_MAX_BYTES)
        .ok_or_else(|| "the limit is 1MiB".to_owned())
}
