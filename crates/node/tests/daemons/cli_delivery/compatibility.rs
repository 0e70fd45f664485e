//! Programs that were written for release 0.2.0. The compatibility gate upgrades that release's homes.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;

use serde_json::Value;

use super::delivery_http::post;
use super::{daemon_with, object, objects, out, run, text};
use crate::support::{Daemon, Place, Running};

const OLD: &str = "compatibility=0.2.0";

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
    let (place, _daemon) = node("compatibility=current");
    for (coding, start) in [("gzip", "1f8b08"), ("zstd", "28b52ffd"), ("br", "0b")] {
        let body = format!("{start}{}", "ff0a".repeat(100_000));
        let header = format!("Content-Encoding: {coding}");
        send(&place, "messages", &[&header], hex::decode(&body).unwrap());
        let received = post(&place, "/v1/receive?wait=90", &[&header], "").json();
        assert!(received["messages"][0]["hex"] == body, "{coding}");
    }
}

#[test]
fn a_plain_nack_is_retried_at_once() {
    let (place, _daemon) = node(OLD);
    send(&place, "messages/batch", &[], "bad\ngood\n");
    for attempt in 1..=5 {
        let leased = lease(&place);
        assert_eq!(leased["attempt"], attempt);
        post(&place, "/v1/nack", &[], text(&leased["id"]));
    }
    assert_eq!(lease(&place)["text"], "good");
}

#[test]
fn recv_leases_without_a_window_and_dies_of_sigterm() {
    let (place, _daemon) = node(OLD);
    send(&place, "messages/batch", &[], "job\n".repeat(10));
    let mut reader = place.start("recv --no-ack --lease 1h --json".split(' '));
    reader.line();
    assert_eq!(lease(&place), Value::Null);
    assert_eq!(reader.terminate(), None);
}

#[test]
fn keys_and_lines_are_read_as_they_were_stored() {
    let (place, _daemon) = node(OLD);
    let stored = object(&place, r"send self job --id a\\b --wait 90");
    let repeat = send(&place, "messages", &[r#"Idempotency-Key: "a\\b""#], "job");
    assert_eq!(repeat["id"], stored["id"]);
    let lines = "\u{feff}[\n1]\n";
    send(
        &place,
        "messages/batch",
        &["Idempotency-Key: import"],
        lines,
    );
    let command = "send self --lines --id import --json".split(' ');
    let repeat = place.overlane_reading(command, lines.as_bytes());
    assert_eq!(repeat.json()["duplicates"], 2, "{repeat:?}");
    assert_eq!(out(&place, "recv --timeout 0"), format!("job\n{lines}"));
}

#[test]
fn a_filter_is_literal_until_an_application_is_declared() {
    let (place, _daemon) = node(OLD);
    for name in ["tele.a", "tele.*"] {
        out(
            &place,
            &format!("send self {name} --namespace {name} --wait 90"),
        );
    }
    let poll = "recv --namespace tele.* --timeout 0";
    assert_eq!(out(&place, poll), "tele.*\n");
    out(&place, "app add tele");
    assert_eq!(out(&place, poll), "tele.a\n");
}

#[test]
fn the_upper_case_proxy_variable_wins() {
    let (place, proxy) = (
        Place::with_node(),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let mut command = place.command(["run", "--set", OLD, "--set", "peers=peer.invalid:7420"]);
    command.env("HTTP_PROXY", proxy.local_addr().unwrap().to_string());
    command.env("http_proxy", "http://").env("NO_PROXY", "");
    let _daemon = Running::of(command);
    let mut lines = BufReader::new(proxy.accept().unwrap().0).lines();
    assert!(lines.next().unwrap().unwrap().contains("peer.invalid:7420"));
}

#[test]
#[ignore = "slow"]
fn the_backup_of_an_unused_node_is_not_taken_for_an_old_one() {
    let ((place, _daemon), restored) = (node("compatibility=current"), Place::new());
    let backup = restored.dir.path().join("backup");
    out(&place, &format!("backup {}", backup.display()));
    out(&restored, "restore backup");
    assert!(out(&restored, "config show").contains("\"current\""));
}

#[test]
fn the_old_defaults_yield_to_the_configuration() {
    let place = Place::with_node();
    let shown = || {
        let settings = objects(&place, "config show");
        ["compatibility", "queue.retry_ms", "links.ports"].map(|key| {
            let setting = settings.iter().find(|setting| setting["key"] == key);
            setting.unwrap()["value"]
                .to_string()
                .replace(['"', '\\'], "")
        })
    };
    out(&place, "config set profile server");
    std::fs::write(place.home().join("from-0.2.0.marker"), "").unwrap();
    assert_eq!(shown(), ["0.2.0", "0", "any"]);
    out(&place, "config set queue.retry_ms 7");
    assert_eq!(shown(), ["0.2.0", "7", "any"]);
    out(&place, "config set compatibility current");
    assert_eq!(shown(), ["current", "7", "24000-25023"]);
    run(&place, "config set compatibility 0.1.0 --json").is_refused(2, "home/setting");
}
