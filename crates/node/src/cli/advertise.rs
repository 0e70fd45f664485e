//! The advertised address that `invite --url` implies.

use overlane_daemon::api::{Client, PeerRequest, operations as op};

use super::output::notice;
use super::request;

/// Has the daemon advertise the URL's host. A failure is only a warning, because the ticket is valid
/// either way.
pub(super) fn advertise(client: &Client, url: &str) {
    let request = PeerRequest {
        url: url.to_owned(),
    };
    let report = request::wait_for(client.send(op::ADVERTISE.with(&request)));
    let warnings = match report {
        Ok(report) => report.warnings,
        Err(failure) => vec![format!("cannot advertise {url}: {}", failure.message())],
    };
    for warning in warnings {
        notice(format_args!("warning: {warning}"));
    }
}
