//! The advice of `doctor` about a full disk, followed as printed.

use std::os::unix::fs::symlink;

use super::Disk;
use crate::advice::User;
use crate::support::Place;

/// The home is a link, because a working directory in another mount namespace has no path.
fn user_on(disk: &Disk) -> User {
    let place = Place::new();
    symlink(&disk.root, place.home()).expect("a link");
    User(place)
}

#[test]
#[ignore = "slow"]
fn cli_the_advised_limit_or_leaving_gives_a_full_disk_room_for_posts() {
    let hub = User::hub();
    for (group, remedy) in [("small", "group retention"), ("left", "group leave")] {
        let Some(disk) = Disk::of("60m") else { return };
        let pump = user_on(&disk).start(&hub.ticket(""));
        pump.ok("send self kept");
        pump.room("own", &[]);
        hub.room(group, &[&pump]);
        let lines = format!("{}\n", "x".repeat(50_000)).repeat(400);
        assert_eq!(
            hub.0
                .overlane_reading(["group", "post", group, "--lines"], lines.as_bytes())
                .code,
            0
        );
        pump.paste(&pump.prescribed(remedy).replace("SIZE", "1MiB"));
        pump.sees("group post own hello", "posted");
        pump.gets(&pump, &["kept"]);
    }
}

#[test]
#[ignore = "slow"]
fn cli_the_advised_commands_drain_the_queues_of_a_full_disk() {
    let Some(disk) = Disk::small() else { return };
    let pump = user_on(&disk).start("");
    let absent = "7".repeat(40);
    let send = format!("send {absent} {} --wait 0", "x".repeat(100_000));
    pump.ok("send self kept");
    pump.ok(&send);
    disk.fill();
    pump.sees(&send, "error");
    let recv = pump.prescribed("recv");
    pump.paste(&pump.prescribed("outbox cancel").replace("PEER", &absent));
    let saved = pump.paste(&(recv + " --count 1"));
    let body = std::fs::read(pump.0.dir.path().join(saved.trim_end()));
    assert_eq!(body.expect("the saved body"), b"kept");
    pump.sees("outbox list --json", "\"messages\":[]");
}
