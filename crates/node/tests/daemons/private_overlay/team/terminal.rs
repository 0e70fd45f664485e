//! What the members of a team read on their terminals.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::Host;

impl Host {
    /// Runs a command on a pseudo-terminal, and returns what that shows.
    #[track_caller]
    fn screen(&self, arguments: &str) -> String {
        let shown = Command::new("script")
            .args(["-qec", &format!("\"$PROGRAM\" {arguments}"), "/dev/null"])
            .env("PROGRAM", env!("CARGO_BIN_EXE_overlane"))
            .env("OVERLANE_HOME", self.place.home())
            .current_dir(self.place.dir.path())
            .stdin(Stdio::null())
            .output()
            .expect("script");
        assert!(shown.status.success(), "{shown:?}");
        String::from_utf8_lossy(&shown.stdout).replace('\r', "")
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_join_ends_with_the_name_or_the_reason_for_none() {
    let hub = Host::team();
    hub.prints(&["invite"], "works only on this machine");
    let ticket = hub.invite(&["--uses", "9"]);
    for (name, wanted) in [
        ("प्रिया", "You are प्रिया.\nColleagues: hub\n"),
        ("प्रिया", "another member is called प्रिया"),
        ("Edda", "the start of a DID"),
        ("hüb", "looks like"),
    ] {
        let mut host = Host::init(&[]);
        host.ok(&["config", "set", "name", name]);
        host.start(&["--leaf"]);
        host.prints(&["start", &ticket], wanted);
        let started = host.place.overlane(["start"]);
        let is_granted = wanted.starts_with("You");
        assert_eq!(started.out.contains(name), is_granted, "{started:?}");
        assert_eq!(
            started.err.contains(&format!("rename {}", host.did)),
            !is_granted
        );
        assert!(!started.out.contains("--listen"), "{started:?}");
    }
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_recv_on_a_terminal_names_senders_and_keeps_files() {
    let hub = Host::team();
    let ann = Host::colleague(&hub.invite(&["ann"]), &[]);
    let photo = [0xff; 5_120];
    fs::write(ann.place.dir.path().join("photo.jpg"), photo).expect("written");
    ann.ok(&["send", "hub", "--file", "photo.jpg", "--wait", "60s"]);
    ann.ok(&["send", "hub", "look\ncem: \x1b[2J", "--wait", "60s"]);
    let first = hub.screen("recv --count 1");
    let file = "ann: file photo.jpg (5 KiB) stays in the queue\n";
    assert!(
        first.starts_with(file) && first.contains("recv --save"),
        "{first}"
    );
    assert!(
        first.ends_with("ann: look\n  | cem: \\u{1b}[2J\n"),
        "{first}"
    );
    let second = hub.screen("recv --count 1");
    assert!(
        second.starts_with(file) && !second.contains("look"),
        "{second}"
    );

    let saved = hub.ok(&["recv", "--save", "in", "--count", "1"]);
    assert_eq!(saved["attempt"], 1);
    assert_eq!(saved["failures"], Value::Null);
    assert_eq!(
        fs::read(hub.place.dir.path().join("in/photo.jpg")).expect("the photo"),
        photo
    );
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_a_terminal_shows_names_presence_invitations_and_times() {
    let hub = Host::team();
    let [ann, taro] = ["ann", "太郎丸"].map(|name| Host::colleague(&hub.invite(&[name]), &[]));
    ann.prints(&["member", "list"], "太郎丸");
    let tags = ["a", "b", "c"].map(|letter| letter.repeat(32));
    ann.ok(&["contact", "tag", &taro.did, &tags[0], &tags[1], &tags[2]]);
    let list = ann.screen("member list");
    let rows = "hub     owner    online\nann     member   this node\n太郎丸  member   online\n";
    assert!(
        list.contains(rows) && list.lines().all(|line| line.len() <= 80),
        "{list}"
    );
    for command in ["id", "status"] {
        assert!(ann.screen(command).contains("  name       ann\n"));
    }

    hub.ok(&["group", "create", "lunch"]);
    assert!(!hub.screen("group invite lunch --all").contains("group:"));
    ann.prints(&["group", "list"], "hub has invited you to lunch");
    ann.ok(&["group", "join", "lunch"]);
    assert!(!ann.screen("group list").contains("invited"));
    hub.ok(&["group", "post", "lunch", "noon?"]);
    for command in ["group log lunch", "group log lunch --follow --count 1"] {
        assert!(hub.screen(command).ends_with(" GMT  hub  noon?\n"));
    }
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_the_hints_for_a_replaced_laptop_work_when_pasted() {
    let hub = Host::team();
    let [ann, mut old] = ["ann", "cat"].map(|name| Host::colleague(&hub.invite(&[name]), &[]));
    ann.lists(&old, "published_name", "cat");
    old.stop();
    hub.ok(&["send", "cat", "from hub", "--wait", "0"]);
    ann.ok(&["send", "cat", "from ann", "--wait", "0"]);
    let removed = hub.screen("member replace cat");
    let mut words = removed.split_whitespace();
    let ticket = words.find(|word| word.starts_with("invite:"));
    let new = Host::colleague(ticket.expect(&removed), &[]);
    ann.lists(&new, "published_name", "cat");
    ann.prints(&["member", "list"], "cat ");
    let list = ann.screen("member list");
    assert!(list.contains("(was cat)"), "{list}");

    let moved = "`overlane outbox move --from cat-old --to cat --unconfirmed`".to_owned();
    for (sender, shown, text) in [
        (&hub, removed.replace("NEW", "cat"), "from hub"),
        (&ann, moved, "from ann"),
    ] {
        let hint = shown
            .split('`')
            .filter_map(|part| part.strip_prefix("overlane "))
            .find(|hint| hint.starts_with("outbox move"));
        sender.screen(hint.expect(&shown));
        assert_eq!(
            new.ok(&["recv", "--count", "1", "--timeout", "60"])["text"],
            text
        );
    }
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_a_terminal_explains_a_forgotten_file_flag_and_a_send_to_a_group() {
    let hub = Host::team();
    fs::write(hub.place.dir.path().join("plan.txt"), "a plan").expect("written");
    assert!(hub.screen("send self plan.txt").contains("--file plan.txt"));
    assert!(hub.screen("group create lunch").contains("group log lunch"));
    assert!(
        hub.screen("send lunch hi || true")
            .contains("group post lunch")
    );
}
