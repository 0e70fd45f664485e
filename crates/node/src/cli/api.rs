//! `api`: prints the local API's address or its OpenAPI document.

use overlane_daemon::api::{Client, PublishedOpenApi, operations as op};
use overlane_node::home::Home;
use serde_json::json;

use super::ask;
use super::config::config;
use super::explain::CliCode;
use super::output::{Done, Failure, Output, Text};

/// Prints the OpenAPI document, which needs no node.
pub(super) fn document(output: &Output) -> Result<Done, Failure> {
    let text = if output.json {
        serde_json::to_string(&PublishedOpenApi)
    } else {
        serde_json::to_string_pretty(&PublishedOpenApi)
    };
    let unwritten = |cause: serde_json::Error| Failure::of(CliCode::Openapi, cause.to_string());
    output.page(&text.map_err(unwritten)?)?;
    Ok(Done::Yes)
}

/// Shows where the API is. A running node is asked, because its flags override the configuration.
pub(super) fn api(home: &Home, output: &Output) -> Result<Done, Failure> {
    let client = Client::of(home);
    let url = match ask(async { Ok(client.send(op::STATUS).await) })? {
        Ok(status) => status.api,
        Err(_) => config(home)?
            .api
            .listen
            .map(|address| format!("http://{address}")),
    };
    let socket = home.socket_path().display().to_string();
    let token = home.token_path().display().to_string();
    let answer = json!({"socket": socket, "url": url, "token_file": token});
    output.answer(&answer, |_| {
        let mut text = Text::default();
        text.field("socket", &socket);
        match &url {
            Some(url) => text.field("url", url).field("token file", &token),
            None => text.field("url", "none; to serve the API over TCP, set `api.listen`"),
        };
        text
    })?;
    Ok(Done::Yes)
}
