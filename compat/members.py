"""Writes the homes of a shared ticket's members with a released program, and checks that a later one carries on.

hub       owns the overlay and the group; has the group's own limits, an ended membership, and a cursor among the
          authors' last posts. Its backup is older than every admission
author    has written a post with the key of an epoch that had ended
late      fetches only a part of the log, and reads that post with the post's own key; killed
pump      only publishes. Its name and tag are private to the hub

Once they are imported, the hub is replaced in each of the three ways of the runbook.
"""

import shutil
import signal
from pathlib import Path

from feeds import group, texts
from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from queues import Json

WORK_DIR = HOMES_DIR.with_name("overlane-compat-members")
PORTS = {"hub": 14441, "author": 14442, "late": 14443, "pump": 14444}
LOG = ("group", "log", "team")
CURSOR = (*LOG, "--cursor-file", "hub.cursor")
# The first bytes of the keys of rows, as in crates/groups/src/rows.rs.
POST_KEY, ENDED_MEMBERSHIPS, PART, RETENTION = 0xA9, 0xAA, 0xB0, 0xB1
# The CBOR of an array of seven that starts with the version 3.
CURSOR_START = "8703"


def nodes(program: Program) -> list[Home]:
    return [Home(program, name) for name in PORTS]


def join_group(member: Home, ticket: str, *part: str) -> None:
    member("group", "join", ticket, *part)
    wait_for(f"the group at {member.name}", lambda: member("group", "sync", "team"))


def await_post(home: Home, text: str) -> None:
    wait_for(f"{text} at {home.name}", lambda: text in (post.get("text") for post in home.lines(*LOG)))


def expect_rows(home: Home, group_id: str, *kinds: int) -> None:
    stored = b"".join(path.read_bytes() for path in Path(home.name).rglob("*") if path.is_file())
    for kind in kinds:
        expect(bytes([kind]) + bytes.fromhex(group_id) in stored, True, f"a row {kind:x} at {home.name}")


def create_overlay(program: Program) -> None:
    hub, *devices = nodes(program)
    for home in (hub, *devices):
        home("init", "--listen", f"127.0.0.1:{program.ports[home.name]}", *(("--private",) if home is hub else ()))
        home("config", "set", "name", home.name)
        home.start()
    ticket = hub.text("invite", "--shared", "--uses", "10", "--tag", "sensors")
    hub("backup", "hub-backup")
    for home in devices:
        home("join", ticket, "--wait", "90")
        home.reach(hub)


def create(program: Program, archive: Path) -> None:
    hub, author, late, pump = nodes(program)
    create_overlay(program)
    group_id = hub("group", "create", "team")["group"]
    join_group(author, hub.text("group", "invite", "team", author.key))
    join_group(pump, hub.text("group", "invite", "team", pump.key), "--publish-only")
    for home in (pump, author):
        home.stop()
    hub("group", "remove", "team", pump.did)
    ticket = hub.text("group", "invite", "team", late.key)
    for text in ("skipped", "fetched"):
        hub("group", "post", "team", text)
    join_group(late, ticket, "--last", "1")
    for home in (late, hub):
        home.stop()

    author.start()
    author("group", "post", "team", "offline")
    for home in (hub, late):
        home.start()
    await_post(late, "offline")
    expect(texts(hub.lines(*CURSOR, "--from", "last", "--count", "1")), ["fetched"], "the first author's last post")
    expected: Json = {
        "retention": hub("group", "retention", "team", "--keep", "30d", "--posts", "5000", "--keep-latest"),
        "posts": late.lines(*LOG),
    }
    late.stop(signal.SIGKILL)
    for home in (author, hub):
        home.stop()
    expect_rows(late, group_id, POST_KEY, PART)
    expect_rows(hub, group_id, ENDED_MEMBERSHIPS, RETENTION)
    expect(Path("hub.cursor").read_text()[: len(CURSOR_START)], CURSOR_START, "the cursor's version")
    pack(program, archive, expected)


def verify_group(program: Program, expected: Json) -> None:
    hub, _, late, _ = nodes(program)
    # No peer runs yet, so none can give the post's key again.
    late.start()
    expect(late.lines(*LOG), expected["posts"], "posts at late")
    hub.start()
    expect(hub("group", "retention", "team"), expected["retention"], "the group's limits")
    hub("group", "post", "team", "new")
    expect(texts(hub.lines(*CURSOR)), ["offline", "new"], "posts after the cursor")
    wait_for("a sync", lambda: late("group", "sync", "team"))
    await_post(late, "new")
    expect(late.posts(), ["fetched", "offline", "new"], "the part of the log")
    for home in (late, hub):
        home.stop()
        home.lines("store", "verify")


def listed(home: Home, other: Home) -> Json:
    return next((member for member in home("member", "list")["members"] if member["did"] == other.did), {})


def await_entry(hub: Home, pump: Home) -> None:
    wait_for(f"the device's entry at {hub.name}", lambda: listed(hub, pump).get("published_name") == "pump")
    expect(listed(hub, pump), {"tags": ["sensors"], "local_tags": []}, "the device's tags")


def await_reading(hub: Home, pump: Home, text: str) -> None:
    wait_for("the collector's name", lambda: pump("peer", "ping", "hub")["did"] == hub.did)
    pump("send", "hub", text, "--wait", "0")
    expect(hub.drain(1), [{"text": text, "from_name": "pump"}], f"a reading at {hub.name}")


def verify_import(hub: Home, pump: Home) -> None:
    hub.start("--enrol", "--private")
    pump.start()
    expect(group(pump), {"fetch": {"publish_only": True}, "posts": 0}, "group at pump")
    await_reading(hub, pump, "upgraded")
    expect(listed(hub, pump), {"published_name": None, "local_tags": ["sensors"]}, "the device before the import")
    expect(b"sensors" in Path("hub/membership").read_bytes(), False, "a published tag")
    expect("member import" in hub.text("health", exits=(0, 1)), True, "the warning of a loss")
    expect(hub("member", "import")["skipped"], [], "the skipped members")
    expect(hub("contact", "list")["contacts"], [], "the contacts after the import")
    expect("member import" in hub.text("health", exits=(0, 1)), False, "the warning after the import")
    await_entry(pump, pump)
    for home in (pump, hub):
        home.stop()


def verify_backup(hub: Home, pump: Home) -> None:
    """The device now offers another name, so only its entry has the right one."""
    pump("config", "set", "name", "renamed")
    shutil.rmtree(hub.name)
    hub("restore", "hub-backup")
    hub.start()
    pump.start()
    wait_for("the returned entry", lambda: listed(hub, pump).get("published_name") == "pump")
    expect(listed(hub, pump)["tags"], ["sensors"], "the returned tags")
    hub("restore", "--confirm")
    await_reading(hub, pump, "restored")


def verify_recovery(hub: Home, standby: Home, pump: Home) -> None:
    hub("member", "recovery-key", "recovery.key")
    standby.start()
    await_entry(standby, pump)
    wait_for("the recovery key", lambda: standby("member", "list")["recovery_key"])
    hub.stop()
    pump("send", "hub", "stranded", "--wait", "0")
    standby("member", "recover", "recovery.key")
    standby.stop()
    standby.start("--name", "hub")
    pump("peer", "add", f"http://127.0.0.1:{standby.program.ports[standby.name]}")
    await_reading(standby, pump, "recovered")
    await_entry(standby, pump)
    pump("outbox", "move", "--from", "hub-old", "--to", "hub", "--unconfirmed")
    expect(standby.receive(), ["stranded"], "the moved backlog")
    standby.stop()


def verify_new_key(founder: Home, pump: Home) -> None:
    pump("send", "hub", "left behind", "--wait", "0")
    pump.stop()
    for home in (founder, pump):
        home("member", "leave")
    founder.start("--enrol", "--private", "--name", "hub")
    pump.start("--name", "pump")
    pump("join", founder.text("invite", "--shared", "--uses", "9", "--confined", "--tag", "sensors"), "--wait", "90")
    await_reading(founder, pump, "enrolled")
    await_entry(founder, pump)
    pump("outbox", "move", "--from", "hub-old", "--to", "hub", "--unconfirmed")
    expect(founder.receive(), ["left behind"], "the moved backlog")


def verify(program: Program, archive: Path) -> None:
    hub, author, late, pump = nodes(program)
    verify_group(program, unpack(archive))
    verify_import(hub, pump)
    verify_backup(hub, pump)
    verify_recovery(hub, author, pump)
    verify_new_key(late, pump)
