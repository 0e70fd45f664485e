//! Polls of the receive queue, by command and over HTTP.

use serde_json::Value;

use super::delivery_http::post;
use super::{daemon_with, out, text};
use crate::support::{Daemon, Place};

fn node(setting: &str) -> (Place, Daemon) {
    let place = Place::with_node();
    let daemon = daemon_with(&place, setting);
    (place, daemon)
}

fn send(place: &Place, route: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Value {
    let sent = post(
        place,
        &format!("/v1/{route}?to=self&wait=90"),
        headers,
        body,
    )
    .json();
    assert_eq!(sent["state"], "delivered", "{sent}");
    sent
}

fn lease(place: &Place) -> Value {
    post(place, "/v1/receive?wait=0", &[], "").json()["messages"][0].clone()
}

#[test]
fn a_poll_does_not_wait_for_the_retry_of_another_consumer() {
    let (place, _daemon) = node("queue.retry_ms=4m");
    send(&place, "messages", &[], "job");
    out(&place, &format!("nack {}", text(&lease(&place)["id"])));
    for options in ["", " --no-ack", " --exec cat"] {
        assert_eq!(out(&place, &format!("recv --timeout 0{options}")), "");
    }
}

#[test]
#[ignore = "slow"]
fn a_compressed_message_passes_unchanged() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    for (coding, start) in [("gzip", "1f8b08"), ("zstd", "28b52ffd"), ("br", "0b")] {
        let body = format!("{start}{}", "ff0a".repeat(100_000));
        let header = format!("Content-Encoding: {coding}");
        send(&place, "messages", &[&header], hex::decode(&body).unwrap());
        let received = post(&place, "/v1/receive?wait=90", &[&header], "").json();
        assert!(received["messages"][0]["hex"] == body, "{coding}");
    }
}
