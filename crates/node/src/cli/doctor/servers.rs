//! Whether members can use this node as a server, and whether its spare servers answer.

use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use overlane_daemon::api::{ServersReport, SpareReport, StatusReport, operations as op};
use overlane_link::http::NodeUrl;
use overlane_node::home::Home;

use super::super::output::{Output, notice};
use super::super::request::send_if_running;
use super::super::shell_word;
use super::{Severity, Step};

const TEST_SPARE: &str = "ask each spare server for its identity";

/// The timeout for connecting to the node from this machine.
const KNOCK_WITHIN: Duration = Duration::from_secs(2);

/// Checks that the node's offer port is reachable, at least from this machine.
pub(super) fn listens(status: &StatusReport) -> Option<Step> {
    let url = status.url.as_ref()?;
    let tried = format!("connect to {url} from this machine");
    let place = url.trim_start_matches("http://").to_owned();
    let connected = place.to_socket_addrs().and_then(|mut addresses| {
        let address = addresses.next().ok_or(std::io::ErrorKind::NotFound)?;
        TcpStream::connect_timeout(&address, KNOCK_WITHIN)
    });
    Some(match connected {
        Ok(_) => Step::good("signalling", tried, format!("listening on {url}")),
        Err(cause) => Step::good(
            "signalling",
            tried,
            format!("cannot connect to {url}: {cause}"),
        )
        .but(
            Severity::Bad,
            "no node can connect to this one, even from this machine",
            "check this machine's firewall for that port".to_owned(),
        ),
    })
}

pub(super) fn steps(home: &Home, status: &StatusReport, output: &Output) -> Vec<Step> {
    let Some(report) = report(home) else {
        return Vec::new();
    };
    let mut steps = Vec::from_iter(own(&report, status.url.as_deref(), output));
    if status.peers.is_empty()
        && report.reachability == "not_listening"
        && let Some(server) = report.spares.iter().find(|spare| spare.error.is_none())
    {
        let next = format!(
            "run `{} peer add {}`",
            output.overlane,
            shell_word(&server.url)
        );
        let step = Step::good("spare", TEST_SPARE, "this node has no configured peer");
        return vec![step.but(Severity::Warning, "it learns of no new spare server", next)];
    }
    // A server cannot take over from itself.
    let is_only_server = |spare: &SpareReport| {
        let mut peers = status.peers.iter();
        !status.peers.is_empty()
            && peers.all(|peer| peer.url == spare.url || peer.did.as_ref() == Some(&spare.did))
    };
    steps.extend(
        report
            .spares
            .chunk_by(|one, other| one.did == other.did)
            .filter(|urls| !urls.iter().any(is_only_server))
            .filter_map(spare),
    );
    let is_remote = |urls: &str| {
        NodeUrl::parse_list(urls).is_ok_and(|urls| !urls.iter().all(NodeUrl::is_local))
    };
    if steps.is_empty() && matches!(status.peers.as_slice(), [only] if is_remote(&only.url)) {
        steps.push(Step::good(
            "spare",
            TEST_SPARE,
            "this node knows of no tested spare server",
        ));
    }
    steps
}

/// Says what to set if other machines cannot learn the address of a node that has just started to listen at `url`.
pub(in crate::cli) fn advise_server(home: &Home, url: Option<&str>, output: &Output) {
    if let Some(step) = report(home).and_then(|report| own(&report, url, output))
        && let Some(next) = &step.next
    {
        let kind = if step.severity == Severity::Good {
            "note"
        } else {
            "warning"
        };
        notice(format_args!("{kind}: {}; {next}", step.found));
    }
}

fn report(home: &Home) -> Option<ServersReport> {
    send_if_running(home, op::SERVERS).ok()?
}

fn own(report: &ServersReport, listens_at: Option<&str>, output: &Output) -> Option<Step> {
    let step = |found: String| {
        Step::good(
            "server",
            "ask the configured peers whether this node answers",
            found,
        )
    };
    let listens_at = NodeUrl::parse(listens_at?).ok()?;
    let (overlane, port) = (&output.overlane, listens_at.port());
    let set_url = format!(
        "run `{overlane} config set public_url http://PUBLIC_HOST:{port}` and restart the node"
    );
    let (url, stated) = (
        report.url.as_deref().unwrap_or_default(),
        report.stated_urls.join(", "),
    );
    let found = match report.reachability.as_str() {
        "reachable" => {
            return Some(step(format!(
                "members learn of this node as a spare server at {url}"
            )));
        }
        "testing" => {
            return Some(step(
                "a configured peer is still testing this node's address".to_owned(),
            ));
        }
        "untested" if stated.is_empty() && listens_at.is_private() => {
            let next = Some(format!(
                "for members on other networks, pass --url to `invite`, or {set_url}"
            ));
            return Some(Step {
                next,
                ..step(format!(
                    "this node knows only its private address {listens_at}"
                ))
            });
        }
        "private_only" => format!("this node answers its server only at the private address {url}"),
        "unreachable" => "this node listens, but its server cannot reach it".to_owned(),
        _ => return None,
    };
    let next = match stated.is_empty() {
        true => format!("if it is meant to be a server, open TCP port {port}, {set_url}"),
        false => format!(
            "open the port of {stated}, which is tested again within five minutes, or {set_url}"
        ),
    };
    let meaning =
        "it works as a member, but members on other networks cannot use it as a spare server";
    Some(step(found).but(Severity::Warning, meaning, next))
}

/// One step for all URLs of one spare.
fn spare(urls: &[SpareReport]) -> Option<Step> {
    let SpareReport {
        did, url, error, ..
    } = urls.iter().min_by_key(|report| report.error.is_some())?;
    let Some(cause) = error else {
        return Some(Step::good(
            "spare",
            TEST_SPARE,
            format!("the spare server {did} answers at {url}"),
        ));
    };
    let found = format!("the spare server {did} does not answer: {}", cause.message);
    let next = "start that node, and run `overlane doctor` there; one that stays away is forgotten after a week";
    let meaning = "it cannot take over if this node's server fails";
    Some(Step::good("spare", TEST_SPARE, found).but(Severity::Warning, meaning, next.to_owned()))
}
