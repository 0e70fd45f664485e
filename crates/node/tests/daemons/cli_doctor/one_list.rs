//! `health`, `doctor`, the dashboard and the metrics show one list, and probes and proxies can use the API.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::Value;

use super::doctor;
use crate::support::Place;

/// The response's head in lower case, and its unread body.
fn request(place: &Place, path: &str) -> (String, BufReader<UnixStream>) {
    let mut socket = UnixStream::connect(place.home().join("overlane.sock")).expect("a daemon");
    write!(socket, "GET {path} HTTP/1.0\r\n\r\n").expect("sent");
    let mut reader = BufReader::new(socket);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).expect("a line") > 0, "{head}");
    }
    (head.to_lowercase(), reader)
}

fn get(place: &Place, path: &str) -> (u16, Value) {
    let (head, body) = request(place, path);
    let status = head[9..12].parse().expect("a status");
    (status, serde_json::from_reader(body).expect("JSON"))
}

fn names<'a>(steps: impl IntoIterator<Item = &'a Value>) -> BTreeSet<(String, String)> {
    let word = |value: &Value| value.as_str().expect("a word").to_owned();
    let steps = steps.into_iter().filter(|step| step["finding"] != "good");
    steps
        .map(|step| (word(&step["step"]), word(&step["finding"])))
        .collect()
}

#[test]
fn every_interface_lists_a_problem_and_only_a_strict_probe_gets_503() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    assert_eq!(place.overlane(["send", "self", "hello"]).code, 0);
    assert_eq!(get(&place, "/v1/health?strict=true").0, 200);
    assert!(
        place
            .overlane(["metrics"])
            .out
            .contains("\noverlane_healthy 1")
    );

    assert_eq!(place.overlane(["group", "create", "team"]).code, 0);
    assert_eq!(
        place.overlane(["group", "subscribe", "team", "feed"]).code,
        0
    );
    assert_eq!(place.overlane(["group", "leave", "team", "--yes"]).code, 0);
    crate::support::eventually(|| {
        place
            .overlane(["health"])
            .out
            .contains("subscription feed is stuck")
    });
    // The node still serves everybody else.
    assert_eq!(get(&place, "/v1/health?strict=true").0, 200);
    assert_eq!(doctor(&place, &[]).2, 1);

    let store = overlane_node::home::Home::at(place.home()).references_path();
    fs::remove_dir_all(store).expect("a store");

    let (status, health) = get(&place, "/v1/health");
    assert_eq!((status, &health["healthy"]), (200, &Value::Bool(false)));
    let (status, strict) = get(&place, "/v1/health?strict=true");
    assert_eq!((status, &strict["error"]), (503, &"api/unhealthy".into()));
    assert_eq!(strict["why"], health["why"]);

    let listed = names(health["problems"].as_array().expect("a list"));
    assert!(
        listed.contains(&("groups".into(), "bad".into())),
        "{listed:?}"
    );
    let (steps, _, code) = doctor(&place, &[]);
    assert!(code == 1 && names(&steps).is_superset(&listed), "{steps:?}");
    let metrics = place.overlane(["metrics"]).out;
    assert!(metrics.contains("\noverlane_healthy 0"), "{metrics}");
    for (check, severity) in &listed {
        let series = format!("overlane_problems{{check=\"{check}\",severity=\"{severity}\"");
        assert!(metrics.contains(&series), "{series}: {metrics}");
    }
    let (_, report) = get(&place, "/v1/checks");
    let checks = report["checks"].as_array().expect("a list");
    assert!(names(checks).is_superset(&listed), "{checks:?}");
    assert_eq!(health["problems"][0]["severity"], "unhealthy", "{health}");
}

#[test]
fn a_consumer_gets_heartbeats_only_on_request() {
    let place = Place::with_node();
    let mut daemon = place.daemon();
    let (head, mut silent) = request(&place, "/v1/consumer");
    assert!(head.contains("x-accel-buffering: no"), "{head}");
    let (_, beating) = request(&place, "/v1/consumer?heartbeat=1s");
    let mut lines = beating.lines().map(|line| line.expect("a line"));
    let first = lines.next().expect("a line");
    assert_eq!(lines.next(), Some(first));
    for interval in ["0", "2h", "soon"] {
        assert_eq!(
            get(&place, &format!("/v1/consumer?heartbeat={interval}")).0,
            400
        );
    }

    // The consumer ends with its connection.
    drop(lines);
    while get(&place, "/v1/consumers").1["total_consumers"] != 1 {}
    assert_eq!(daemon.running.terminate(), Some(0));
    let mut body = String::new();
    silent.read_to_string(&mut body).expect("a body");
    assert_eq!(body.lines().count(), 1, "{body}");
}

#[test]
fn the_rules_exempt_the_bounds_that_refuse_nothing() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let (_, report) = get(&place, "/v1/bounds");
    let harmless = report["harmless"].as_array().expect("a list").iter();
    let harmless = BTreeSet::from_iter(harmless.filter_map(Value::as_str));
    assert!(harmless.contains("links.max"), "{harmless:?}");
    let metrics = place.overlane(["metrics"]).out;
    for bound in harmless {
        let series = format!("overlane_bound_refuses{{bound=\"{bound}\"}} 0");
        assert!(metrics.contains(&series), "{series}: {metrics}");
    }
    let rules = crate::support::workspace().join("ops/alerts.yml");
    let rules = fs::read_to_string(rules).expect("the rules");
    assert!(rules.contains("unless overlane_bound_refuses == 0"));
}
