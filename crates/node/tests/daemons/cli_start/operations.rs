//! Unattended nodes: their settings, their pipes, their ring after a power cut, and what their collector reports.

use std::fs;
use std::io::Write;
use std::process::Stdio;

use serde_json::Value;

use super::{Machine, OWNER};
use crate::support::{Place, Running, eventually, lines, run_text, text};

impl Machine {
    /// Runs the unit's only command with these `NAME=VALUE` words, and returns its first report.
    fn serve(&self, flags: &[&str], variables: &str) -> (Running, Value) {
        let mut command = self
            .0
            .command(["run", "--enrol", "--json"].iter().chain(flags));
        command.env("OVERLANE_LISTEN", "127.0.0.1:0");
        command.envs(variables.split(' ').filter_map(|word| word.split_once('=')));
        let mut running = Running::of(command);
        let report = running.line();
        (running, report)
    }

    fn setting(&self, key: &str) -> String {
        let all = lines(&self.try_run("config show"));
        let found = all.iter().find(|line| line["key"] == key).unwrap();
        found["value"].as_str().unwrap_or_default().replace('"', "")
    }

    fn warning(&self, step: &str) -> Option<String> {
        let steps = lines(&self.try_run("doctor"));
        let found = steps
            .iter()
            .find(|line| line["step"] == step && line["finding"] == "warning")?;
        Some(text(&found["found"]).to_owned())
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_home_keeps_its_first_settings_and_mirrors_later_overrides() {
    let node = Machine::new();
    let boot =
        |variables: &str| assert_eq!(node.serve(&[], variables).1["up"], true, "{variables}");
    let settings = || {
        ["name", "profile", "links.metered", "inbox.hold"]
            .map(|key| node.setting(key))
            .join(" ")
    };
    boot("OVERLANE_NAME=first OVERLANE_PROFILE=server");
    let file = || fs::read_to_string(node.0.home().join("config.toml")).unwrap();
    let before = file();
    boot("OVERLANE_NAME=first OVERLANE_PROFILE=server");
    assert_eq!(file(), before);

    let turn =
        r#"OVERLANE_ICE_SERVERS=[{url="turn:127.0.0.1:9",username="u",credential="hunter2"}]"#;
    boot(&format!(
        "OVERLANE_NAME=second OVERLANE_LINKS_METERED=True OVERLANE_INBOX_HOLD=no {turn}"
    ));
    assert_eq!(settings(), "second server true off");
    let record = fs::read_to_string(node.0.home().join("overrides.json")).unwrap();
    assert!(!(file() + &record).contains("hunter2"));
    assert!(
        node.try_run("config set name third")
            .err
            .contains("OVERLANE_NAME")
    );
    assert_eq!(
        node.serve(&[], "OVERLANE_NAME=bad OVERLANE_ROLE=laef").1["exit"],
        2
    );
    boot("OVERLANE_NAME=second");
    boot("");
    assert_eq!(settings(), "third server false on");

    let names = [7, 8].map(|number| {
        boot(&format!(
            "OVERLANE_NAME=pump-station-north-east-building-00{number}"
        ));
        node.setting("name")
    });
    assert!(
        names[0].starts_with("pump-station-north-east") && names[0] != names[1],
        "{names:?}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_no_slip_in_the_environment_gives_an_open_node() {
    let node = Machine::new();
    for name in [
        "OVERLANE_PRIVAT",
        "\u{feff}OVERLANE_PRIVATE",
        "overlane_private",
        "OVERLAN_TICKET",
        "OVERLANE_TICKETFILE",
    ] {
        let report = node.serve(&[], &format!("{name}=true")).1;
        assert!(
            report["exit"] == 2 && text(&report["message"]).contains("did you mean"),
            "{name}: {report}"
        );
    }
    for variables in ["", "OVERLANE_PRIVATE=off"] {
        assert_eq!(node.serve(&["--require-private"], variables).1["exit"], 2);
    }
    for variables in ["OVERLANE_PRIVATE=On", ""] {
        assert_eq!(node.serve(&["--require-private"], variables).1["up"], true);
    }
}

#[cfg(unix)]
#[test]
fn cli_a_first_boot_waits_for_its_key_file_and_never_replaces_a_lost_key() {
    let node = Machine::new();
    assert_eq!(node.serve(&[], "OVERLANE_KEY_FILE=secret").1["exit"], 5);
    let secret = node.0.dir.path().join("secret");
    overlane_os::create_private(&secret)
        .unwrap()
        .write_all(&Vec::from_iter(0..32))
        .unwrap();
    assert_eq!(node.serve(&[], "OVERLANE_KEY_FILE=secret").1["up"], true);
    let home = overlane_node::home::Home::at(node.0.home());
    assert_eq!(home.account_key().unwrap().1, "a key file");
    fs::remove_file(home.key_path()).unwrap();
    assert_eq!(node.serve(&[], "").1["exit"], 2);
}

#[test]
#[ignore = "slow"]
fn cli_a_pipe_outlasts_kills_of_its_node_or_says_where_it_ended() {
    let place = Place::with_node();
    let pipe = |reconnect: &str| {
        let mut command = place.command([
            "send",
            "self",
            "--lines",
            "--json",
            "--reconnect",
            reconnect,
        ]);
        command.stdin(Stdio::piped());
        let mut sending = Running::of(command);
        let mut input = sending.child.stdin.take().unwrap();
        input.write_all(b"first\n").unwrap();
        assert_eq!(run_text(&place, &["recv", "--count", "1"]), "first\n");
        (sending, input)
    };
    place
        .overlane(["send", "self", "--lines", "--json"])
        .is_refused(5, "api/not_running");
    let mut daemon = place.daemon();
    let ((mut sending, mut input), mut written) = (pipe("10m"), String::new());
    for round in 0..6 {
        let chunk =
            String::from_iter((0..9_000).map(|number| format!("line {number} of round {round}\n")));
        input.write_all(chunk.as_bytes()).unwrap();
        written += &chunk;
        daemon.running.signal(["-KILL", "-TERM"][round % 2]);
        daemon.running.child.wait().unwrap();
        daemon = place.daemon();
    }
    drop(input);
    assert_eq!(sending.line()["accepted"], 54_001);
    assert!(run_text(&place, &["recv", "--count", "54000"]) == written);

    let (mut sending, mut input) = pipe("200ms");
    daemon.running.terminate();
    input.write_all(b"second\n").unwrap();
    let failure = sending.line();
    assert!(
        failure["exit"] == 5 && text(&failure["message"]).contains("nothing from line 2 on"),
        "{failure}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_both_ends_report_a_refusal_once_and_an_extension_ends_it() {
    let (collector, device) = (Machine::new(), Machine::new());
    collector.run(OWNER);
    let ticket = collector.invite("--uses 9 --shared --tag sensor --expires 1ms");
    let (mut running, _) =
        device.serve(&[], &format!("OVERLANE_TICKET={ticket} OVERLANE_NAME=pump"));
    eventually(|| {
        collector.run("status")["offers_refused"]["overlay/invitation_expired"].as_u64() > Some(1)
    });
    assert!(
        collector
            .warning("refused")
            .unwrap()
            .contains("calls itself pump")
    );
    assert!(collector.warning("ticket").unwrap().contains("expired"));
    assert_eq!(
        ["doctor", "health"].map(|command| collector.try_run(command).code),
        [0, 0]
    );
    device.try_run("send ben old --ttl 1ms --wait 0");

    collector.run(&format!("member extend {ticket} --expires 365d"));
    device.run("send ben new");
    assert_eq!(collector.run("recv --count 1 --timeout 90")["text"], "new");
    assert_eq!(
        ["refused", "ticket"].map(|step| collector.warning(step)),
        [None, None]
    );
    assert!(
        collector
            .warning("skipped")
            .unwrap()
            .starts_with("up to 1 message from")
    );
    running.terminate();
    for log in [
        running.log(),
        fs::read_to_string(collector.0.home().join("overlane.log")).unwrap(),
    ] {
        let warnings = log
            .lines()
            .filter(|line| line.contains("WARN") && line.contains("invitation_expired"));
        assert_eq!(warnings.count(), 1, "{log}");
    }
}

#[test]
#[ignore = "slow"]
fn cli_two_rings_merge_through_one_saved_neighbour() {
    let [ann, ben, cat, dan] = [(); 4].map(|()| Machine(Place::with_fixed_port()));
    let ann_did = ann.run("start")["did"].clone();
    let of_cat = cat.run("start");
    cat.run("stop");
    let did = text(&of_cat["did"]).parse().unwrap();
    let at = crate::support::host(text(&of_cat["url"])).parse().unwrap();
    let home = overlane_node::home::Home::at(ben.0.home());
    home.keep_neighbours(&[overlane_node::Neighbour { did, at }])
        .unwrap();
    assert_eq!(ben.join(&ann.invite("")).code, 0);
    cat.run("start");
    assert_eq!(dan.join(&cat.invite("")).code, 0);
    eventually(|| dan.try_run(&format!("peer ping {}", text(&ann_did))).code == 0);
}
