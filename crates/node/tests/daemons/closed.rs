//! A node is closed unless it is opened. These tests run without the harness's `OVERLANE_OPEN`.

use std::fs;

use overlane_node::objects::Object;
use overlane_node::{Coded, Node, NodeBuilder};
use serde_json::Value;

use crate::ports::reserved_address;
use crate::support::{Daemon, Place, eventually, run_json, run_text, text};

/// A stopped home that `init` has made with these flags.
fn home(flags: &[&str]) -> Place {
    let (place, address) = (Place::by_default(), reserved_address().to_string());
    run_text(&place, &[&["init", "--listen", &address], flags].concat());
    place
}

fn running(flags: &[&str]) -> (Place, Daemon) {
    let place = home(flags);
    let daemon = place.daemon();
    (place, daemon)
}

fn ticket(place: &Place, command: &[&str]) -> String {
    text(&run_json(place, command)["ticket"]).to_owned()
}

fn is_open(place: &Place) -> bool {
    run_json(place, &["status"])["open"] == true
}

/// The lines of `config.toml` that set a key.
fn settings(place: &Place) -> Vec<String> {
    let file = fs::read_to_string(place.home().join("config.toml")).expect("a file");
    let lines = file.lines().filter(|line| !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

fn has_team_settings(place: &Place) -> bool {
    let team = ["lifetime_ms = 604800000", "copies = 4096"];
    let found = team.map(|line| settings(place).iter().any(|set| set == line));
    assert!(found == [true; 2] || found == [false; 2], "{found:?}");
    found == [true; 2]
}

/// Dials `url`, and returns the refusal.
fn refusal(place: &Place, url: &str) -> String {
    let added = run_json(place, &["peer", "add", url, "--wait", "60"]);
    assert_eq!(added["linked"], false, "{added}");
    run_text(place, &["peer", "drop", url]);
    added["failure"].to_string()
}

fn share(place: &Place, bytes: &[u8]) -> String {
    fs::write(place.dir.path().join("shared.bin"), bytes).expect("a file");
    ticket(place, &["share", "shared.bin"])
}

fn fetched(place: &Place, ticket: &str) -> Vec<u8> {
    run_text(place, &["fetch", ticket, "-o", "fetched.bin"]);
    fs::read(place.dir.path().join("fetched.bin")).expect("a file")
}

fn waiting(place: &Place) -> Vec<Value> {
    let read = place.overlane(["recv", "--json", "--timeout", "1"]).out;
    let lines = read.lines().filter(|line| line.contains("\"text\""));
    lines
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON")["text"].clone())
        .collect()
}

#[test]
fn law_a_default_node_takes_messages_only_from_those_it_has_invited() {
    let (shop, daemon) = running(&[]);
    assert!(!is_open(&shop) && has_team_settings(&shop));
    assert!(!run_text(&shop, &["status"]).contains("anyone"));
    let (stranger, _stranger) = running(&["--open"]);
    assert!(refusal(&stranger, daemon.url()).contains("overlay/not_member"));
    run_text(&stranger, &["send", daemon.did(), "no", "--wait", "0"]);

    let (guest, _guest) = running(&[]);
    assert!(refusal(&guest, daemon.url()).contains("overlay/other_overlay"));
    let own = ticket(&guest, &["invite"]);
    run_text(&guest, &["join", &ticket(&shop, &["invite", "guest"])]);
    run_text(&guest, &["send", daemon.did(), "yes", "--wait", "60"]);
    assert_eq!(waiting(&shop), ["yes"]);

    // The guest's own team has ended, and the shop's can no longer.
    assert!(!has_team_settings(&guest));
    let (late, _late) = running(&[]);
    assert_eq!(late.overlane(["join", &own]).code, 1);
    let (third, _third) = running(&[]);
    let other = ticket(&third, &["invite"]);
    shop.overlane(["join", &other, "--json"])
        .is_refused(2, "overlay/already_joined");
}

#[test]
fn a_contact_from_a_ticket_needs_a_join_first() {
    let (ben, _ben) = running(&[]);
    let (hub, _hub) = running(&["--open"]);
    let (invitation, open) = (ticket(&ben, &["invite"]), ticket(&hub, &["invite"]));
    let (ann, _ann) = running(&[]);
    for (place, ticket) in [(&ann, &invitation), (&ann, &open), (&hub, &invitation)] {
        place
            .overlane(["contact", "add", "other", ticket.as_str(), "--json"])
            .is_refused(2, "contact/not_joined");
    }
    run_text(&ann, &["contact", "add", "hub", &open, "--no-join"]);
    run_text(&ann, &["join", &invitation]);
    run_text(&ann, &["contact", "add", "ben", &invitation]);
    run_text(&ann, &["send", "ben", "hello", "--wait", "60"]);
    assert_eq!(waiting(&ben), ["hello"]);
}

#[test]
fn an_open_network_needs_the_setting_and_says_so() {
    let (hub, _hub) = running(&["--open"]);
    assert!(is_open(&hub) && !has_team_settings(&hub));
    for command in ["status", "start"] {
        assert!(run_text(&hub, &[command]).contains("anyone can join"));
    }
    let open = ticket(&hub, &["invite"]);

    let new = Place::by_default();
    new.overlane(["start", &open, "--json"])
        .is_refused(2, "overlay/closed");
    assert!(!new.home().exists());

    let (ann, mut daemon) = running(&[]);
    for command in [
        &["join", &open][..],
        &["join", "--open", &open],
        &["start", "--open"],
    ] {
        ann.overlane(command.iter().chain(&["--json"]))
            .is_refused(2, "overlay/closed");
    }
    hub.overlane(["start", "--private", "--json"])
        .is_refused(2, "overlay/not_private");
    daemon.running.terminate();
    run_text(&ann, &["join", "--open", &open]);
    let _ann = ann.daemon();
    assert!(is_open(&ann) && !has_team_settings(&ann));
    run_text(&ann, &["health", "--links", "1", "--wait", "60"]);
}

#[test]
fn the_environment_opens_a_default_home_but_no_chosen_overlay() {
    for (flags, opens) in [
        (&[][..], true),
        (&["--private"], false),
        (&["--team"], false),
    ] {
        let (place, mut daemon) = running(flags);
        daemon.running.terminate();
        let mut command = place.command(["run", "--json"]);
        command.env("OVERLANE_OPEN", "1");
        let mut daemon = crate::support::Running::of(command);
        assert_eq!(daemon.line()["open"], opens, "{flags:?}");
        daemon.terminate();
        assert_eq!(place.daemon().up["open"], false, "{flags:?}");
    }
}

#[test]
fn a_member_cannot_be_opened_and_stays_closed_when_it_leaves() {
    let (hub, _hub) = running(&[]);
    let (ann, mut daemon) = running(&["--open"]);
    run_text(&ann, &["join", &ticket(&hub, &["invite"])]);
    daemon.running.terminate();
    for command in ["start", "run"] {
        ann.overlane([command, "--open", "--json"])
            .is_refused(2, "overlay/already_joined");
    }
    run_text(&ann, &["member", "leave"]);
    let daemon = ann.daemon();
    let (stranger, _stranger) = running(&["--open"]);
    assert!(refusal(&stranger, daemon.url()).contains("overlay/not_member"));
}

#[test]
fn law_leaving_opens_no_share_of_a_team() {
    let (hub, _hub) = running(&[]);
    let (ann, mut daemon) = running(&[]);
    run_text(&ann, &["join", &ticket(&hub, &["invite"])]);
    let shared = share(&ann, b"payroll");
    daemon.running.terminate();
    assert!(run_text(&ann, &["member", "leave"]).contains("are revoked"));
    let _daemon = ann.daemon();
    let (eve, _eve) = running(&[]);
    let refused = eve.overlane(["fetch", &shared, "-o", "fetched.bin", "--json"]);
    assert!(
        refused.code != 0 && refused.out.contains("has left"),
        "{refused:?}"
    );
    assert_eq!(fetched(&eve, &share(&ann, b"public")), b"public");
}

#[test]
fn a_lone_founder_keeps_its_shares_when_it_leaves() {
    let (ann, mut daemon) = running(&[]);
    let shared = share(&ann, b"public");
    daemon.running.terminate();
    run_text(&ann, &["member", "leave"]);
    let _daemon = ann.daemon();
    let (ben, _ben) = running(&[]);
    assert_eq!(fetched(&ben, &shared), b"public");
}

#[test]
fn a_visit_is_listed_but_counts_as_no_link() {
    let (ann, _ann) = running(&[]);
    let (ben, _ben) = running(&[]);
    assert_eq!(fetched(&ben, &share(&ann, b"notes")), b"notes");
    for place in [&ann, &ben] {
        let status = run_json(place, &["status"]);
        assert!(status["visits"][0]["peer"].is_string(), "{status}");
        assert!(run_text(place, &["status"]).contains("links: 0\n\nvisits: "));
        assert_ne!(place.overlane(["health", "--links", "1"]).code, 0);
        let metrics = run_text(place, &["metrics"]);
        assert!(
            !metrics.contains("overlane_links{state=\"up\"} 1"),
            "{metrics}"
        );
    }
}

#[test]
fn a_node_that_has_left_its_team_is_not_told_to_invite() {
    let (place, mut daemon) = running(&[]);
    daemon.running.terminate();
    run_text(&place, &["member", "leave"]);
    let _daemon = place.daemon();
    let advice = place.overlane(["doctor"]).out;
    assert!(advice.contains("start --team` to found one"), "{advice}");
}

#[test]
fn a_failed_import_leaves_no_home_that_starts_without_the_fence() {
    let original = Place::with_node();
    let place = Place::new();
    let key = original.dir.path().join("key");
    let key = key.to_str().expect("text");
    run_text(&original, &["key", "export", key, "--open"]);
    let mut import = place.command(["key", "import", key]);
    let refused = import.env("OVERLANE_LISTEN", "nonsense").output();
    assert_eq!(refused.expect("a process").status.code(), Some(2));
    assert!(!place.home().join("account.key").exists());

    // This fails the import after it has written the key.
    let obstacle = place.home().join("replay.marker");
    std::fs::create_dir_all(&obstacle).expect("a directory");
    assert_ne!(place.overlane(["key", "import", key]).code, 0);
    std::fs::remove_dir(&obstacle).expect("a removal");
    let started = place.overlane(["run"]);
    assert!(
        started.err.contains("recovery is unfinished"),
        "{started:?}"
    );
}

#[test]
fn an_imported_or_restored_account_founds_no_team() {
    let first = home(&[]);
    let key = first.dir.path().join("exported.key");
    let key = key.to_str().expect("a path");
    run_text(&first, &["key", "export", "--open", key]);
    let imported = Place::by_default();
    run_text(&imported, &["key", "import", key]);
    run_text(&imported, &["config", "set", "listen", "127.0.0.1:0"]);
    let mut daemon = imported.daemon();
    run_text(&imported, &["send", "self", "mine"]);
    assert_eq!(waiting(&imported), ["mine"]);
    daemon.running.terminate();

    let (backup, restored) = (imported.dir.path().join("backup"), Place::by_default());
    let backup = backup.to_str().expect("a path");
    run_text(&imported, &["backup", backup]);
    run_text(&restored, &["restore", backup]);
    for place in [&imported, &restored] {
        let _daemon = place.daemon();
        assert!(!is_open(place) && !has_team_settings(place));
        place
            .overlane(["invite", "--json"])
            .is_refused(2, "overlay/not_private");
        assert!(!place.home().join("membership").exists());
    }
    let ((hub, _hub), _daemon) = (running(&[]), imported.daemon());
    run_text(&imported, &["join", &ticket(&hub, &["invite"])]);
}

#[test]
fn an_open_home_of_an_earlier_release_stays_open() {
    let (place, mut daemon) = running(&["--open"]);
    daemon.running.terminate();
    fs::write(
        place.home().join("config.toml"),
        "listen = \"127.0.0.1:0\"\n",
    )
    .expect("a file");
    for marker in ["closed-1.marker", "founder-1.marker"] {
        fs::remove_file(place.home().join(marker)).expect("a marker");
    }
    assert_eq!(place.daemon().up["open"], true);
    assert!(settings(&place).contains(&"open = true".to_owned()));
}

#[test]
fn law_a_lone_founders_ticket_opens_only_its_file() {
    let bytes = Vec::from_iter((0..3_000_000_u32).map(|number| (number % 251) as u8));
    let (ann, daemon) = running(&[]);
    let shared = share(&ann, &bytes);
    for flags in [&[][..], &["--open"]] {
        let (holder, _holder) = running(flags);
        assert!(fetched(&holder, &shared) == bytes, "{flags:?}");
        let sent = holder.overlane(["send", daemon.did(), "job", "--wait", "1", "--json"]);
        assert_ne!(sent.json()["state"], "delivered", "{sent:?}");
        assert!(!sent.out.contains("\"here\":false"), "{sent:?}");
        assert_ne!(holder.overlane(["peer", "ping", daemon.did()]).code, 0);
        assert!(refusal(&holder, daemon.url()).contains("overlay/"));
        assert!(!holder.home().join("neighbours").exists());
    }
    assert!(waiting(&ann).is_empty());

    // A holder may join later. From then on, the tickets are for members.
    let (ben, _ben) = running(&[]);
    let (cem, _cem) = running(&[]);
    assert!(fetched(&ben, &shared) == bytes && fetched(&cem, &shared) == bytes);
    let joined = run_json(&ben, &["join", &ticket(&ann, &["invite"])]);
    assert_eq!(joined["was_member"], false, "{joined}");
    run_text(&ben, &["send", daemon.did(), "joined", "--wait", "60"]);
    assert_eq!(waiting(&ann), ["joined"]);
    eventually(|| run_json(&cem, &["status"])["visits"][0].is_null());
    let (late, _late) = running(&[]);
    for holder in [&late, &cem] {
        let refused = holder.overlane(["fetch", &shared, "-o", "again.bin", "--json"]);
        assert!(
            refused.code != 0 && refused.out.contains("overlay/"),
            "{refused:?}"
        );
    }
}

#[test]
fn a_closed_node_fetches_from_an_open_one_without_joining_it() {
    let ((hub, _hub), (ann, daemon)) = (running(&["--open"]), running(&[]));
    assert_eq!(fetched(&ann, &share(&hub, b"notes")), b"notes");
    run_text(&hub, &["send", daemon.did(), "job", "--wait", "0"]);
    assert!(waiting(&ann).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_nodes_are_closed_and_still_share_objects() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let ann = Node::open(dir.path().join("ann")).await?;
    let ben = Node::open(dir.path().join("ben")).await?;
    let url = ann.url().expect("a URL").to_owned();
    assert!(
        ann.members()
            .membership()
            .is_some_and(|team| team.is_owner())
    );
    assert_eq!(
        ann.own_ticket().expect_err("closed").code(),
        "overlay/closed"
    );
    assert!(ben.connect(&url).await.is_err());

    let greeter = || Object::new(()).method("greet", async |(), ()| Ok("hello"));
    let ticket = ann.objects().publish("greeter", greeter()).await?;
    let remote = ben.objects().redeem(&ticket).await?;
    assert_eq!(remote.call::<String>("greet", ()).await?, "hello");

    // The holder dials again after the owner's restart.
    ann.shutdown().await;
    let ann = Node::open(dir.path().join("ann")).await?;
    ann.objects().publish("greeter", greeter()).await?;
    assert_eq!(remote.call::<String>("greet", ()).await?, "hello");

    let hub = NodeBuilder::open(dir.path().join("hub")).await?;
    let hub = hub.open_network(true).spawn().await?;
    let refused = ben.join_ticket(&hub.own_ticket()?).await;
    assert_eq!(refused.expect_err("closed").code(), "overlay/closed");
    let homeless = NodeBuilder::in_memory()?.open_network(true).spawn().await?;
    homeless.join_ticket(&hub.own_ticket()?).await?;
    Ok(())
}
