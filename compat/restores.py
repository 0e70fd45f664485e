"""Writes the homes around a restored hub with a released program, and checks that a later one carries on.

hub       was restored; saves changes beside a read-only configuration
pump      has evicted own posts that the hub has lost, and has yet to audit them
valve     has an obsolete certificate with a later name and a withdrawn tag, and has not met the restored hub

Each group store also has the row of its clock. Up to 0.11.0, a restore suspended nothing, and was left unconfirmed.
"""

import shutil
from pathlib import Path

from feeds import group
from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from members import expect_rows, join_group

WORK_DIR = HOMES_DIR.with_name("overlane-compat-restores")
PORTS = {"hub": 14431, "pump": 14432, "valve": 14433}
# The first byte of the key of a row, as in crates/groups/src/rows.rs.
AWAITS_AUDIT = 0xB3
KEPT_POSTS, WRITTEN_POSTS, BATCH_POSTS = 256, 300, 100


def sync(home: Home) -> None:
    wait_for(f"a sync of {home.name}", lambda: home("group", "sync", "team"))


def post_numbers(author: Home) -> None:
    lines = Path("posts.log")
    for first in range(0, WRITTEN_POSTS, BATCH_POSTS):
        lines.write_text("".join(f"{number}\n" for number in range(first, first + BATCH_POSTS)))
        with lines.open() as source:
            expect(author.run("group", "post", "team", "--lines", stdin=source.fileno()).returncode, 0, "posting")
        sync(author)


def create(program: Program, archive: Path) -> None:
    hub, pump, valve = (Home(program, name) for name in PORTS)
    for home in (hub, pump, valve):
        home("init", "--listen", f"127.0.0.1:{program.ports[home.name]}", *(("--private",) if home is hub else ()))
        home.start("--name", home.name)
    ticket = hub.text("invite", "--shared", "--uses", "10", "--tag", "sensors", "--tag", "trial")
    for home in (pump, valve):
        home("join", ticket, "--wait", "90")
        home.reach(hub)
    group_id = hub("group", "create", "team")["group"]
    join_group(pump, hub.text("group", "invite", "team", pump.key))
    pump("group", "retention", "team", "--posts", str(KEPT_POSTS))
    hub("backup", "hub-backup")

    hub("contact", "untag", "valve", "trial")
    hub("contact", "add", "outlet", valve.did)
    wait_for("the new certificate", lambda: b"outlet" in Path("valve/membership").read_bytes())
    post_numbers(pump)
    for home in (valve, hub):
        home.stop()
    shutil.rmtree(hub.name)
    hub("restore", "hub-backup")
    hub("restore", "--confirm")
    shutil.rmtree("hub-backup")
    Path("hub/config.toml").chmod(0o400)
    hub("config", "set", "inbox.mails", "128")
    hub.start()
    pump.reach(hub)
    pump("group", "post", "team", "after the restore")
    wait_for("the kept posts", lambda: pump("group", "sync", "team") and group(hub)["posts"] >= KEPT_POSTS)
    expected = {"posts": group(hub)["posts"], "is_confirmed": True}
    for home in (pump, hub):
        home.stop()
    expect_rows(pump, group_id, AWAITS_AUDIT)
    expect(Path("hub/config-changes.json").exists(), True, "the saved changes")
    pack(program, archive, expected)


def verify(program: Program, archive: Path) -> None:
    hub, pump, valve = (Home(program, name) for name in PORTS)
    expected = unpack(archive)
    settings = {entry["key"]: entry["value"] for entry in hub.lines("config", "show")}
    expect(settings["inbox.mails"], "128", "a saved change")
    for home in (hub, pump, valve):
        home.start()
    expect(group(hub)["posts"], expected["posts"], "posts at hub")

    def tags() -> dict[str, list[str]]:
        return {contact["name"]: contact["tags"] for contact in hub("contact", "list")["contacts"]}

    valve.reach(hub)
    expect(tags(), {"pump": ["sensors", "trial"], "valve": ["sensors", "trial"]}, "the contacts of the backup")
    sync(pump)
    lost = WRITTEN_POSTS + 1 - expected["posts"]
    wait_for("the audit", lambda: len(pump("group", "refused", "team", exits=(0, 1))["posts"]) == lost)
    if "is_confirmed" not in expected:
        hub("restore", "--confirm")
    for home in (valve, pump, hub):
        home.stop()
        home.lines("store", "verify")
