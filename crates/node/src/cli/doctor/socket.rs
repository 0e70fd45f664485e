//! The UDP port of links, and whether the system limits its receive buffer.

use overlane_node::api::{Client, FullStatusReport};
use overlane_node::home::Home;
use overlane_node::link::socket::{RECEIVE_BUFFER_WANTED_BYTES, granted_receive_buffer_bytes};

use super::super::output::{Failure, Output, size};
use super::super::{ask, only_if_running};
use super::{Finding, Step};

/// The setting that limits `SO_RCVBUF`.
const SETTING: &str = match cfg!(target_os = "linux") {
    true => "net.core.rmem_max",
    false => "kern.ipc.maxsockbuf",
};

/// The port on which the running daemon accepts links.
pub(super) fn port(home: &Home, output: &Output) -> Result<Option<Step>, Failure> {
    let client = Client::of(home);
    let status =
        ask(async { only_if_running(client.get::<FullStatusReport>("/v1/status").await) })?;
    let tried = "find the UDP port for incoming links";
    Ok(status.and_then(|status| match status.udp_port_failed {
        Some(cause) => Some(Step::good("ports", tried, cause).but(
            Finding::Bad,
            "other nodes can link to this one only over WebSockets",
            format!("{} config explain links.ports", output.overlane),
        )),
        None => (status.udp_port).map(|port| Step::good("ports", tried, to_open(port))),
    }))
}

pub(super) fn to_open(port: u16) -> String {
    format!("incoming links use UDP port {port}; open it if other machines dial this node")
}

/// A warning if the system grants less than a link asks for.
pub(super) fn receive_buffer() -> Option<Step> {
    limited(granted_receive_buffer_bytes().ok()?)
}

fn limited(granted_bytes: usize) -> Option<Step> {
    let wanted = RECEIVE_BUFFER_WANTED_BYTES;
    let tried = format!("request a UDP receive buffer of {}", size(wanted as u64));
    let found = format!(
        "{SETTING} limits UDP receive buffers to {}",
        size(granted_bytes as u64)
    );
    let meaning =
        "fast transfers can lose packets here, and browsers and older nodes send more slowly";
    // The BSDs count their own overhead against the limit.
    let value = if cfg!(target_os = "linux") {
        wanted
    } else {
        2 * wanted
    };
    let next = format!("as root, run `sysctl -w {SETTING}={value}`; then restart the node");
    let step = Step::good("socket", tried, found).but(Finding::Warning, meaning, next);
    (granted_bytes < wanted).then_some(step)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_named_only_when_it_limits() {
        assert_eq!(limited(RECEIVE_BUFFER_WANTED_BYTES), None);
        let step = limited(212_992).unwrap();
        assert_eq!(step.finding, Finding::Warning);
        assert!(step.found.contains("net.core.rmem_max") && step.found.contains("208"));
        assert!(
            step.next
                .unwrap()
                .contains("sysctl -w net.core.rmem_max=4194304")
        );
    }
}
