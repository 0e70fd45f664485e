//! Devices: enrolment at boot, names, confinement, refusals, and a node that is fully detached.

use std::fs;

use serde_json::{Value, json};

use super::{Machine, OWNER};
use crate::support::{Place, Running, eventually, text};

impl Machine {
    fn did(&self) -> Value {
        self.run("id")["did"].clone()
    }

    pub(crate) fn device(ticket: &str, name: &str) -> Self {
        let device = Self::new();
        let answer = device.join(&format!("--leaf --name {name} {ticket}"));
        assert_eq!(answer.code, 0, "{answer:?}");
        device
    }

    /// Runs the node as the packaged unit does, and returns its first report.
    fn boot(&self, variables: &[(&str, &str)]) -> (Running, Value) {
        self.run("init --if-missing --listen 127.0.0.1:0");
        let mut command = self.0.command(["run", "--enrol", "--json"]);
        command.envs(variables.iter().copied());
        let mut running = Running::of(command);
        let report = running.line();
        (running, report)
    }

    fn entry_of(&self, list: &str, other: &Self) -> Value {
        let (report, did) = (self.run("member list"), other.did());
        let mut entries = report[list].as_array().expect("a list").iter();
        entries
            .find(|entry| entry["did"] == did)
            .cloned()
            .unwrap_or_default()
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_confined_device_obeys_only_the_owner_and_administrators() {
    let collector = Machine::new();
    collector.run(OWNER);
    let ticket = collector.invite("--uses 2 --confined");
    let [pump, valve] = ["pump", "valve"].map(|name| Machine::device(&ticket, name));
    assert_eq!(
        collector.run("member list")["invitations"][0]["confined"],
        true
    );
    let send = |body: &str| {
        eventually(|| !pump.entry_of("members", &valve).is_null());
        valve
            .try_run(&format!("send {} {body} --wait 60", text(&pump.did())))
            .json()
    };
    assert_eq!(send("reboot")["problem"], "delivery/refused");
    collector.run("member appoint valve");
    eventually(|| pump.run("member list")["admins"] != json!([]));
    assert_eq!(send("calibrate")["state"], "delivered");
    collector.run("member dismiss valve");
    eventually(|| pump.run("member list")["admins"] == json!([]));
    assert_eq!(send("reboot")["problem"], "delivery/refused");
    collector.run("send pump update");
    for body in ["calibrate", "update"] {
        assert_eq!(pump.run("recv --count 1 --timeout 60")["text"], body);
    }

    // Neither a lost file nor an ordinary ticket lifts it, but leaving the overlay does.
    let ordinary = collector.invite("");
    pump.run("stop");
    assert_eq!(pump.run("member list")["confined"], true);
    fs::remove_file(pump.0.home().join("membership")).expect("removed");
    pump.join(&ordinary);
    assert_eq!(pump.run("member list")["confined"], true);
    pump.run("stop");
    pump.run("member leave");
    pump.join(&ordinary);
    assert_eq!(pump.run("member list")["confined"], false);
}

#[test]
#[ignore = "slow"]
fn cli_a_device_names_itself_once_and_displaces_no_name() {
    let collector = Machine::new();
    collector.run(OWNER);
    let (ticket, for_ann) = (
        collector.invite("--uses 9 --tag sensor"),
        collector.invite("ann"),
    );
    let first = Machine::device(&ticket, "pümp");
    for name in ["PÜMP", "ben", "ann", "self", &text(&first.did())[..6]] {
        let entry = collector.entry_of("members", &Machine::device(&ticket, name));
        assert!(text(&entry["name"]).starts_with("sensor-"), "{entry}");
        assert_eq!(entry["claimed_name"], name);
    }
    first.run("stop");
    first.join(&format!("--name other {ticket}"));
    let entry = collector.entry_of("members", &first);
    assert_eq!(
        (text(&entry["name"]), text(&entry["claimed_name"])),
        ("pümp", "other")
    );
    assert_eq!(entry["tags"], json!(["sensor"]));

    let ann = Machine::device(&for_ann, "laptop");
    assert_eq!(collector.entry_of("members", &ann)["name"], "ann");
    assert_eq!(collector.contacts(), json!([]));
}

#[test]
#[ignore = "slow"]
fn cli_a_node_enrols_at_its_first_boot_and_never_runs_open() {
    let (collector, device) = (Machine::new(), Machine::new());
    let _collector = collector.boot(&[("OVERLANE_PRIVATE", "true"), ("OVERLANE_NAME", "ben")]);
    let ticket = collector.invite("");
    let from_file = [
        ("OVERLANE_TICKET_FILE", "ticket"),
        ("OVERLANE_NAME", "pump"),
    ];
    for (variables, exit) in [
        (&from_file[..], 5),
        (&[("OVERLANE_TICKET", "")][..], 2),
        (&[("OVERLANE_TICKET", &ticket[..60])][..], 2),
        (
            &[("OVERLANE_TICKET", &ticket[..]), ("OVERLANE_PRIVATE", "1")][..],
            2,
        ),
        (&[("OVERLANE_PRIVATE", "ture")][..], 2),
    ] {
        assert_eq!(device.boot(variables).1["exit"], exit, "{variables:?}");
    }
    let file = device.0.dir.path().join("ticket");
    fs::write(&file, format!("\u{feff}{ticket}\r\n")).expect("written");
    for boot in 0..3 {
        let (mut running, report) = device.boot(&from_file);
        assert_eq!(report["up"], true, "{report}");
        device.run("send ben reading");
        assert_eq!(
            collector.run("recv --count 1 --timeout 60")["from_name"],
            "pump"
        );
        running.kill();
        if boot == 1 {
            fs::remove_file(&file).expect("removed");
        }
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_refused_device_is_listed_and_not_called_offline() {
    let collector = Machine(Place::with_node());
    collector.run("config set leaves.max 1");
    collector.run(OWNER);
    let (ticket, expired) = (
        collector.invite("--uses 2"),
        collector.invite("--expires 1ms"),
    );
    let (first, second, late) = (
        Machine::device(&ticket, "first"),
        Machine::new(),
        Machine::new(),
    );
    eventually(|| !first.run("status")["leaf"]["gateway"].is_null());
    second.join(&format!("--leaf --name second {ticket}"));
    let _late = late.boot(&[("OVERLANE_TICKET", &expired), ("OVERLANE_NAME", "late")]);
    for (device, code) in [
        (&second, "leaf/full"),
        (&late, "overlay/invitation_expired"),
    ] {
        eventually(|| collector.entry_of("refused", device)["error"] == code);
    }
    let listed = collector.0.overlane(["member", "list"]).out;
    assert!(
        listed.contains("calls itself late") && !listed.contains("last seen"),
        "{listed}"
    );
    eventually(|| second.run("send ben reading")["problem"] == "leaf/full");
    eventually(|| collector.run("send second command")["problem"] == "leaf/full");
    first.run("stop");
    eventually(|| collector.entry_of("refused", &second).is_null());
}

#[test]
fn cli_start_avoids_the_port_of_a_stopped_home() {
    let data = tempfile::tempdir().expect("a folder");
    let machines = [Machine::new(), Machine::new()];
    let ports = machines.each_ref().map(|machine| {
        let mut command = machine.0.command(["start"]);
        // The node listens elsewhere, so the port that it saves stays free.
        command.env("OVERLANE_LISTEN", "127.0.0.1:0");
        let started = command.env("XDG_DATA_HOME", data.path()).output();
        assert!(started.expect("a process").status.success());
        let settings =
            overlane_node::home::Home::at(machine.0.home()).settings(&Default::default());
        settings.expect("its settings").config.listen.port()
    });
    assert_ne!(ports[0], ports[1]);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs flock"]
fn cli_start_keeps_nothing_of_its_caller() {
    let node = Machine(Place::with_node());
    let shell = |line: &str| {
        let mut command = overlane_os::shell(line);
        command.env("PROGRAM", env!("CARGO_BIN_EXE_overlane"));
        let ran = command
            .current_dir(node.0.dir.path())
            .output()
            .expect("a shell");
        assert!(ran.status.success(), "{line}: {ran:?}");
    };
    shell("flock -n lock \"$PROGRAM\" --home home start && flock -n lock true");
    let pid = node.run("start")["pid"].to_string();
    let directory = fs::read_link(format!("/proc/{pid}/cwd")).expect("a link");
    assert_eq!(directory.to_str(), Some("/"));
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("its state");
    assert_eq!(stat.split(' ').nth(5), Some(&*pid), "it leads a session");
    shell(&format!("kill -HUP {pid}"));
    let log = node.0.home().join("overlane.log");
    eventually(|| fs::read_to_string(&log).expect("a log").contains("SIGHUP"));
    assert_eq!(node.run("start")["was_running"], true);
}

#[test]
#[ignore = "slow"]
fn cli_a_device_that_finds_no_free_link_is_listed() {
    let collector = Machine(Place::with_node());
    collector.run("config set links.max 1");
    collector.run(OWNER);
    let ticket = collector.invite("--uses 2");
    let (first, second) = (Machine::new(), Machine::new());
    assert_eq!(first.join(&ticket).code, 0);
    let _second = second.boot(&[("OVERLANE_TICKET", &ticket), ("OVERLANE_ROLE", "leaf")]);
    eventually(|| collector.entry_of("refused", &second)["error"] == "link/links_full");
}

#[test]
fn cli_a_missing_secret_has_a_supervisor_try_again_at_every_boot() {
    let place = Place::new();
    let secret = place.dir.path().join("secret");
    let exit_code = |args: [&str; 2]| {
        let output = place
            .command(args)
            .env("OVERLANE_KEY_FILE", &secret)
            .output();
        output.expect("the program").status.code()
    };
    assert_eq!(exit_code(["run", "--enrol"]), Some(5));
    fs::write(&secret, Vec::from_iter(0..32)).expect("written");
    fs::set_permissions(&secret, std::os::unix::fs::PermissionsExt::from_mode(0o600))
        .expect("private");
    assert_eq!(exit_code(["init", "--if-missing"]), Some(0));
    fs::remove_file(&secret).expect("removed");
    assert_eq!(exit_code(["run", "--enrol"]), Some(5));
}

#[test]
#[ignore = "slow"]
fn cli_a_rename_and_a_withdrawal_on_an_open_link_survive_a_restore() {
    let (old, new) = (Machine::new(), Machine::new());
    old.run(OWNER);
    let ticket = old.invite("--uses 9 --shared --confined --tag sensor --tag staff");
    let early = Machine::device(&ticket, "pump");
    let backup = old.0.dir.path().join("backup");
    old.run(&format!("backup {}", backup.display()));
    let late = Machine::device(&ticket, "kiosk");
    old.run(&format!("member revoke {ticket}"));
    for (device, name) in [(&early, "retired"), (&late, "counter")] {
        old.run(&format!("member untag {} staff", text(&device.did())));
        old.run(&format!("member rename {} {name}", text(&device.did())));
        let saved = || fs::read(device.0.home().join("membership")).expect("a membership");
        eventually(|| String::from_utf8_lossy(&saved()).contains(name));
    }
    old.run("stop");
    new.run(&format!("restore {}", backup.display()));
    new.run(OWNER);
    let invitation: overlane_node::membership::Invitation =
        new.invite("").parse().expect("a ticket");
    for (device, name) in [(&early, "retired"), (&late, "counter")] {
        device.run(&format!("peer add {}", invitation.ticket().urls[0]));
        eventually(|| new.entry_of("members", device)["name"] == name);
        assert_eq!(new.entry_of("members", device)["tags"], json!(["sensor"]));
    }
}
