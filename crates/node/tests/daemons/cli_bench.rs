//! `overlane bench`, on one machine and against a serving process.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::support::Place;

fn entries(dir: &Path) -> Vec<String> {
    let listed = fs::read_dir(dir).expect("a directory");
    let mut names: Vec<_> = listed
        .map(|it| {
            it.expect("an entry")
                .file_name()
                .to_string_lossy()
                .into_owned()
        })
        .collect();
    names.sort();
    names
}

#[track_caller]
fn assert_complete(report: &Value, body_bytes: u64) {
    assert!(
        report["latency"]["median_ms"].as_f64() > Some(0.0),
        "{report}"
    );
    assert!(report["sync_ms"].as_f64() > Some(0.0), "{report}");
    assert!(report["run_length"].as_f64() >= Some(1.0), "{report}");
    for (name, bytes) in [
        ("admissions", body_bytes),
        ("messages", body_bytes),
        ("throughput", 256 << 10),
    ] {
        let figure = |field: &str| report[name][field].as_f64().expect("a number");
        assert!(figure("count") >= 1.0, "{report}");
        assert!(
            (figure("per_second") * figure("seconds") - figure("count")).abs() < 0.01,
            "{report}"
        );
        assert_eq!(report[name]["body_bytes"], bytes, "{report}");
    }
}

#[test]
#[ignore = "slow"]
fn cli_bench_measures_locally_and_leaves_the_home_as_it_was() {
    let place = Place::with_node();
    let before = entries(&place.home());
    let answer = place.overlane(["bench", "--time", "100ms", "--size", "1KiB", "--json"]);
    assert_eq!(answer.code, 0, "{answer:?}");
    assert_complete(&answer.json(), 1024);
    assert_eq!(answer.json()["remote"], false);
    assert_eq!(entries(&place.home()), before);
}

#[test]
#[ignore = "slow"]
fn cli_bench_runs_against_a_peer_only_while_it_consents() {
    let (here, there) = (Place::new(), Place::with_node());
    let before = entries(&there.home());
    let mut server = there.start(["bench", "--serve", "--listen", "127.0.0.1:0", "--json"]);
    let served = server.line();
    let ticket = served["ticket"].as_str().expect("a ticket");
    for _ in 0..2 {
        let answer = here.overlane([
            "bench",
            &format!("{ticket}\r\n"),
            "--time",
            "100ms",
            "--json",
        ]);
        assert_eq!(answer.code, 0, "{answer:?}");
        assert_complete(&answer.json(), 100);
        assert_eq!(answer.json()["remote"], true);
    }
    for unconsented in [
        "ben",
        &ticket[..ticket.len() - 9],
        &ticket["bench:".len()..],
    ] {
        here.overlane(["bench", unconsented, "--json"])
            .is_refused(2, "bench/bad_ticket");
    }
    there
        .overlane(["join", ticket, "--json"])
        .is_refused(2, "ticket/malformed");
    here.overlane(["bench", "--listen", ":0", "--json"])
        .is_refused(2, "cli/usage");

    let mut client = here.command(["bench", ticket, "--time", "10m"]);
    let mut client = client.stderr(Stdio::piped()).spawn().expect("a process");
    let mut lines = BufReader::new(client.stderr.take().expect("a pipe"))
        .lines()
        .map_while(Result::ok);
    assert_eq!(lines.next().as_deref(), Some("measuring 1/4 latency"));
    assert_eq!(server.terminate(), Some(0));
    let said: String = lines.collect();
    assert!(said.contains("closed during the benchmark"), "{said}");
    assert_eq!(client.wait().expect("an exit").code(), Some(5));
    assert_eq!(entries(&there.home()), before);
    assert_eq!(here.overlane(["bench", ticket]).code, 5);
}
