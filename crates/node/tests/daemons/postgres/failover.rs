//! Takeovers, and a server that fails under a running daemon.

use overlane_storage_postgres::testkit::{TestDatabase, TestServer};

use super::*;

fn count(place: &Place, counter: &str) -> Value {
    ok(place, "status --json").json()["replay"][counter].clone()
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_standby_takes_over_after_a_pause_or_kill() {
    let database = TestDatabase::create();
    let (first, peer) = (home_on(&database.url()), Place::with_node());
    let second = standby_of(&first);
    let (mut one, other) = (active(&first), peer.daemon());
    let (did, peer_did) = (one.did().to_owned(), other.did());
    let mut two = start(&second);
    becomes(&mut two, "standby");
    for (place, mode) in [(&first, "active"), (&second, "standby")] {
        assert_eq!(ok(place, "status --json").json()["mode"], mode);
        assert_eq!(ok(place, "health --json").json()["mode"], mode);
        ok(place, "config check");
    }
    assert_eq!(run(&second, "health --active").code, 1);
    assert!(ok(&second, "metrics").out.contains("\noverlane_active 0"));
    assert_eq!(
        error(&second, &format!("send {peer_did} early")),
        "api/standby"
    );
    assert!(ok(&second, "doctor").out.contains("standby"));

    // The peer knows only the first daemon's address.
    ok(&peer, &format!("peer add {}", one.url()));
    ok(&first, &format!("contact add friend {peer_did}"));
    enqueue(&peer, &did, 0..200);
    receives(&first, 0..200);
    eventually(|| first.home().join("neighbours").exists());

    enqueue(&peer, &did, 200..400);
    enqueue(&first, peer_did, 0..200);
    one.running.signal("-STOP");
    enqueue(&peer, &did, 400..600);
    becomes(&mut two, "active");
    assert!(ok(&second, "metrics").out.contains("\noverlane_active 1"));
    assert!(ok(&second, "contact list").out.contains("friend"));
    enqueue(&second, peer_did, 200..400);
    one.running.signal("-CONT");
    becomes(&mut one.running, "standby");
    receives(&second, 200..600);

    ok(&second, "contact remove friend");
    enqueue(&peer, &did, 600..800);
    enqueue(&second, peer_did, 400..600);
    two.kill();
    becomes(&mut one.running, "active");
    assert!(!ok(&first, "contact list").out.contains("friend"));
    receives(&first, 600..800);
    receives(&peer, 0..600);
    assert_eq!(
        (count(&first, "fork"), count(&peer, "fork")),
        (0.into(), 0.into())
    );

    assert_eq!(one.running.terminate(), Some(0));
    let inspected = overlane_node::home::Home::at(second.home()).stopped_postgres();
    let status = inspected.expect("the home").expect("a database").inspect();
    let status = status.expect("its status").expect("a schema");
    assert_eq!(status.holder, None, "a shutdown releases the lease");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_daemon_survives_a_database_crash() {
    let server = TestServer::create();
    let database = server.database();
    let (place, peer) = (home_on(&database.url()), Place::with_node());
    let other = peer.daemon();
    ok(&place, &format!("peer add {}", other.url()));
    server.crash();
    let mut running = start(&place);
    let problem = becomes(&mut running, "standby")["problem"]["error"].clone();
    assert_eq!(problem, "postgres/unreachable");
    assert_eq!(run(&place, "health").code, 1);
    server.restart();
    let up = becomes(&mut running, "active");
    let did = up["did"].as_str().expect("a DID");

    // First a short outage, then one that outlasts the lease.
    enqueue(&peer, did, 0..3_000);
    enqueue(&place, other.did(), 0..1_000);
    server.crash();
    server.restart();
    enqueue(&peer, did, 3_000..6_000);
    server.crash();
    eventually(|| run(&place, "health").out.contains("(standby)"));
    server.restart();
    ok(&place, "health --active --wait 90");
    receives(&place, 0..6_000);
    receives(&peer, 0..1_000);
    assert_eq!(count(&peer, "fork"), 0);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_full_database_fails_closed_and_recovers() {
    let database = TestDatabase::create();
    let (place, peer) = (home_on(&database.url()), Place::with_node());
    let (daemon, _other) = (active(&place), peer.daemon());
    ok(&peer, &format!("peer add {}", daemon.url()));
    let fill = "CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN RAISE disk_full; END $$;
        CREATE TRIGGER fill BEFORE INSERT ON overlane_node.replay EXECUTE FUNCTION fill();
        CREATE TRIGGER fill BEFORE INSERT ON overlane_node.queues EXECUTE FUNCTION fill()";
    database.session().batch(fill).expect("triggers");
    enqueue(&peer, daemon.did(), 0..100);
    eventually(|| run(&place, "health").out.contains("no space left"));
    let free = "DROP FUNCTION fill CASCADE";
    database.session().batch(free).expect("dropped");
    ok(&place, "health --wait 90");
    receives(&place, 0..100);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_standby_has_the_active_nodes_state() {
    let database = TestDatabase::create();
    let first = Place::new();
    ok(&first, "init --private --listen 127.0.0.1:0");
    configure(&first, &database.url());
    let (second, mut one) = (standby_of(&first), active(&first));
    let mut two = start(&second);
    becomes(&mut two, "standby");
    let member = Place::with_node();
    let _member = member.daemon();
    let invitation = ok(&first, "invite --json").json();
    ok(
        &member,
        &format!("join {}", invitation["ticket"].as_str().expect("a ticket")),
    );
    fs::write(first.dir.path().join("file"), "shared").expect("written");
    let share = ok(&first, "share file --json").json();
    ok(&first, "group create team");
    ok(&first, "group post team hello");
    eventually(|| first.home().join("neighbours").exists());
    // Whether a member is online changes with the takeover.
    let roster = |place: &Place| {
        let mut list = ok(place, "member list --json").json();
        let members = list["members"].as_array().expect("members").iter();
        let members = members.map(|it| ["did", "state", "since_ms"].map(|key| it[key].clone()));
        let members: Vec<_> = members.collect();
        (list["owner"].take(), members, list["invitations"].take())
    };
    let before = roster(&first);
    assert_eq!(before.1.len(), 1);

    assert_eq!(one.running.terminate(), Some(0));
    becomes(&mut two, "active");
    assert_eq!(roster(&second), before);
    assert!(ok(&second, "group log team").out.contains("hello"));
    ok(&second, "health --links 1 --wait 90");
    let ticket = share["ticket"].as_str().expect("a ticket");
    ok(&member, &format!("fetch {ticket}"));
    let fetched = fs::read_to_string(member.dir.path().join("file"));
    assert_eq!(fetched.expect("the file"), "shared");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_standby_completes_a_send_to_many() {
    let (database, first) = (TestDatabase::create(), Place::new());
    ok(&first, "init --private --listen 127.0.0.1:0");
    configure(&first, &database.url());
    let (second, mut one) = (standby_of(&first), active(&first));
    let mut two = start(&second);
    becomes(&mut two, "standby");
    let members = [Place::with_node(), Place::with_node()];
    let [_online, mut offline] = members.each_ref().map(Place::daemon);
    for member in &members {
        let invitation = ok(&first, "invite --tag pumps --json").json();
        let ticket = invitation["ticket"].as_str().expect("a ticket");
        ok(member, &format!("join {ticket} --wait 90"));
    }
    assert_eq!(offline.running.terminate(), Some(0));
    // Too large to be mailed, so only the database has the body.
    let body = "x".repeat(20_000);
    let send = format!("send --tag pumps {body} --id one --wait 0 --json");
    let sent = ok(&first, &send).json();
    let receive = "recv --count 1 --timeout 90s";
    assert_eq!(ok(&members[0], receive).out.trim_end(), body);

    one.running.kill();
    let url = becomes(&mut two, "active")["url"].take();
    let repeat = ok(&second, &send).json();
    assert!(repeat["duplicate"] == true && repeat["id"] == sent["id"]);
    let _returned = members[1].daemon();
    for member in &members {
        ok(
            member,
            &format!("peer add {}", url.as_str().expect("a URL")),
        );
    }
    assert_eq!(ok(&members[1], receive).out.trim_end(), body);
    let id = sent["id"].as_str().expect("an id");
    let shown = ok(&second, &format!("outbox show {id} --wait 90 --json"));
    assert_eq!(shown.json()["state"], "delivered");
    for member in &members {
        assert_eq!(ok(member, "recv --timeout 0").out, "");
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_standby_takes_over_with_the_latest_delegation() {
    let database = TestDatabase::create();
    let (account, first) = (Place::new(), Place::new());
    let field = |answer: Answer, name: &str| answer.json()[name].as_str().expect(name).to_owned();
    let key = field(ok(&account, "init --kind secp256k1 --json"), "did_key");
    ok(
        &first,
        &format!("init --delegated-by {key} --listen 127.0.0.1:0"),
    );
    configure(&first, &database.url());
    let delegate = |days: u32| {
        let request = field(
            ok(&first, &format!("key request --days {days} --json")),
            "request",
        );
        let granted = ok(&account, &format!("key delegate {request} --json"));
        let accept = format!("key accept {} --json", field(granted, "delegation"));
        ok(&first, &accept).json()["ends_ms"].clone()
    };
    delegate(1);
    let (second, mut one) = (standby_of(&first), active(&first));
    let ends_ms = delegate(7);
    assert_eq!(one.running.terminate(), Some(0));
    let _two = active(&second);
    assert_eq!(
        ok(&second, "status --json").json()["delegation_ends_ms"],
        ends_ms
    );
}
