//! A group for a fleet: invitations by tag and with history, confined devices, and health.

use serde_json::{Value, json};

use crate::cli_start::{Machine, OWNER};
use crate::support::{eventually, host, lines, text};

impl Machine {
    /// The message with which `health` reports a kind of problem, or null.
    fn problem(&self, kind: &str) -> Value {
        let health = self.try_run("health").json();
        let mut problems = health["group_problems"].as_array().into_iter().flatten();
        problems
            .find(|problem| problem["kind"] == kind)
            .map_or(Value::Null, |problem| problem["message"].clone())
    }

    /// The text of each post, or null where this node cannot read it.
    fn posts(&self) -> Value {
        let log = lines(&self.try_run("group log team"));
        log.iter().map(|post| post["text"].clone()).collect()
    }
}

#[test]
#[ignore = "slow"]
fn cli_tagged_devices_join_a_group_with_its_history() {
    let collector = Machine::new();
    collector.run(OWNER);
    let ticket = collector.invite("--uses 2 --confined --tag sensor");
    let [pump, valve] = ["pump", "valve"].map(|name| Machine::device(&ticket, name));
    collector.run("group create team");
    collector.run("group post team early");
    collector.run("group invite team pump");
    collector.run("group remove team pump");

    let unknown = collector.try_run("group invite team --tag nobody");
    unknown.is_refused(2, "api/bad_request");
    valve.run("config set groups.confined off");
    valve.run("stop");
    let invited = collector.run("group invite team --tag sensor --history");
    assert_eq!(invited["account"], "tag:sensor");
    assert_eq!(invited["invited"].as_array().map(Vec::len), Some(1));
    let skipped = collector.try_run("group invite team --all");
    assert_eq!((skipped.code, &skipped.json()["invited"]), (0, &json!([])));
    assert_eq!(skipped.json()["former"], invited["former"]);
    let readmitted = collector.run("group invite team pump --history");
    assert_eq!(readmitted["readmitted"].as_array().map(Vec::len), Some(1));
    assert_eq!(readmitted["readmitted"], invited["former"]);
    let again = collector.run("group invite team --tag sensor");
    assert_eq!(again["already"].as_array().map(Vec::len), Some(2));

    valve.run("start");
    for device in [&pump, &valve] {
        device.run(&format!("group join {}", text(&invited["ticket"])));
        assert_eq!(device.posts(), json!(["early"]));
    }
    pump.run("group post team pressure");
    eventually(|| valve.posts() == json!(["early", "pressure"]));
    valve.run("group post team open");
    eventually(|| pump.posts() == json!(["early", "pressure", null]));
    assert_eq!(
        pump.problem("confined"),
        "group team: this node is confined, and hides the posts of 1 member"
    );
    assert!(
        pump.try_run("doctor")
            .out
            .contains("config set groups.confined off")
    );
    assert_eq!(valve.problem("confined"), Value::Null);
}

#[test]
#[ignore = "slow"]
fn cli_health_and_doctor_report_what_is_stuck_in_a_group() {
    let collector = Machine::new();
    let started = collector.run(OWNER);
    let pump = Machine::device(&collector.invite("pump"), "pump");
    collector.run("group create team");
    let invited = collector.run("group invite team pump");
    pump.run(&format!("group join {}", text(&invited["ticket"])));
    pump.run("group subscribe team feed");
    let has = |kind: &str| {
        let health = pump.try_run("health").json();
        health["group_problems"][0]["kind"] == kind && health["healthy"] == true
    };
    let doctor_finds = |found: &str| {
        let steps = lines(&pump.try_run("doctor"));
        let mut steps = steps.iter().filter(|step| step["step"] == "groups");
        steps.any(|step| text(&step["found"]).contains(found) && step["next"].is_string())
    };
    eventually(|| pump.run("group list")["groups"][0]["member"] == true);

    pump.run("stop");
    collector.run("group remove team pump");
    collector.run("stop");
    pump.run("start");
    pump.run("group post team pressure");
    eventually(|| has("hosts_gone"));
    assert!(text(&pump.run("health")["why"]).contains("1 unsent post"));

    collector.run(&format!("start --listen {}", host(text(&started["url"]))));
    eventually(|| has("removed"));
    assert!(doctor_finds("this node was removed, with 1 unsent post"));

    pump.run("group leave team --yes");
    eventually(|| has("subscription_stuck"));
    assert!(doctor_finds("subscription feed is stuck"));
    pump.run("group unsubscribe feed");
    assert_eq!(pump.run("health")["group_problems"], Value::Null);
}

#[test]
#[ignore = "slow"]
fn cli_every_stop_names_a_removal_until_another_host_has_it() {
    let server = Machine::new();
    let started = server.run(OWNER);
    let [ann, cat] = ["ann", "cat"].map(|name| Machine::device(&server.invite(name), name));
    let cats = cat.run("id");
    ann.run("group create team");
    let key = text(&server.run("id")["did_key"]).to_owned();
    let invited = ann.run(&format!("group invite team {key} --host"));
    server.run(&format!("group join {}", text(&invited["ticket"])));
    let invited = ann.run(&format!("group invite team {}", text(&cats["did_key"])));
    cat.run(&format!("group join {}", text(&invited["ticket"])));
    eventually(|| ann.run("group list")["groups"][0]["unshared"].is_null());

    server.run("stop");
    let removed = ann.run(&format!("group remove team {}", text(&cats["did"])));
    assert_eq!(removed["pending"], true);
    ann.run("group post team offline");
    eventually(|| ann.try_run("health").out.contains("group/unshared"));
    for _ in 0..2 {
        let left = &ann.run("stop")["left"];
        assert_eq!(left["posts"], 1);
        assert_eq!(left["groups"][0]["removals"], json!([cats["did"]]));
        ann.run("start");
    }

    ann.run("stop");
    server.run(&format!("start --listen {}", host(text(&started["url"]))));
    ann.run("start");
    assert_eq!(ann.run("stop")["left"], Value::Null);
    assert_eq!(server.posts(), json!(["offline"]));
    let members = &server.run("group list")["groups"][0]["members"];
    assert!(!members.as_array().expect("a list").contains(&cats["did"]));
}

#[test]
#[ignore = "slow"]
fn cli_group_log_accounts_for_unsent_posts() {
    let collector = Machine::new();
    collector.run(OWNER);
    let pump = Machine::device(&collector.invite("pump"), "pump");
    collector.run("group create team");
    let invited = collector.run("group invite team pump");
    pump.run(&format!("group join {}", text(&invited["ticket"])));
    assert!(!pump.try_run("group log team").err.contains("unsent"));

    collector.run("stop");
    pump.run("group post team pressure");
    let log = pump.try_run("group log team");
    assert!(
        log.out.is_empty() && log.err.contains("1 unsent post"),
        "{log:?}"
    );
    let unsent = pump.run("group log team --unsent");
    assert_eq!(unsent["text"], "pressure");
}
