//! `dashboard`: prints or opens the address of the running node's dashboard.

use std::process::{Command, Stdio};

use overlane_daemon::api::{Client, Nothing, operations as op};
use overlane_node::home::Home;
use serde_json::json;
use zeroize::Zeroizing;

use super::ask;
use super::explain::CliCode;
use super::output::{Done, Failure, Output};

/// The program that opens a page in the user's browser.
const OPENER: &str = if cfg!(target_os = "macos") {
    "open"
} else if cfg!(windows) {
    "explorer"
} else {
    "xdg-open"
};

/// Prints the page's address, and opens it if that is asked for.
pub(super) fn dashboard(home: &Home, open: bool, output: &Output) -> Result<Done, Failure> {
    let url = Zeroizing::new(ask(address(home))?);
    if open {
        open_page(home, &url)?;
    }
    output.answer(&json!({ "url": *url, "opened": open }), |_| (*url).clone())?;
    Ok(Done::Yes)
}

async fn address(home: &Home) -> Result<String, Failure> {
    let client = Client::of(home);
    let report = client.send(op::OPEN_DASHBOARD.with(&Nothing {})).await;
    Ok(report.map_err(|error| Failure::of_daemon(&error))?.url)
}

/// Command-line arguments are visible to all local users, so the browser gets the address from a
/// private file that redirects to it.
fn open_page(home: &Home, url: &str) -> Result<(), Failure> {
    // The address contains no character that needs HTML escaping.
    let page = Zeroizing::new(format!(
        "<!doctype html><meta charset=\"utf-8\"><meta name=\"referrer\" content=\"no-referrer\">\
         <meta http-equiv=\"refresh\" content=\"0; url={url}\"><title>Overlane</title>\n"
    ));
    let failed = |cause: String| {
        let message = format!("{OPENER} could not open the page: {cause}");
        Failure::of(CliCode::NoBrowser, message)
    };
    // A home may share its directory with a project that has a page of this name.
    let path = home.dashboard_path();
    let is_foreign = |old: Vec<u8>| !old.ends_with(b"<title>Overlane</title>\n");
    if !home.owns_directory() && std::fs::read(&path).is_ok_and(is_foreign) {
        return Err(failed(format!(
            "{} is not Overlane's, and will not be overwritten",
            path.display()
        )));
    }
    home.write_dashboard(&page)?;
    let opener = Command::new(OPENER)
        .arg(path)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    let status = opener.map_err(|cause| failed(cause.to_string()))?;
    // Explorer exits with 1 even if it succeeds.
    match status.success() || cfg!(windows) {
        true => Ok(()),
        false => Err(failed(status.to_string())),
    }
}
