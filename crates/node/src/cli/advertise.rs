//! The advertised address that `invite --url` implies.

use axum::http::Method;
use overlane_daemon::api::{AdvertisedReport, Client, PeerRequest};

use super::output::notice;
use super::request;

/// Has the daemon advertise the URL's host. A failure is only a warning, because the ticket is valid
/// either way.
pub(super) fn advertise(client: &Client, url: &str) {
    let request = PeerRequest {
        url: url.to_owned(),
    };
    let report: Result<AdvertisedReport, _> =
        request::wait_for(client.call(Method::POST, "/v1/advertised", &request));
    let warnings = match report {
        Ok(report) => report.warnings,
        Err(failure) => vec![format!("cannot advertise {url}: {}", failure.message())],
    };
    for warning in warnings {
        notice(format_args!("warning: {warning}"));
    }
}
