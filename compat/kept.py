"""Writes what a team keeps for a later day, and checks that a later program still has it.

hub     was killed with a post, a mail and a share only in its write-ahead logs; keeps the mark of cleo
ann     keeps two messages that expired after the default lifetime, one of which hub had held; killed
ben     is offline
cleo    was reverted to a time before she blocked ben, and has not met hub since
vault   was restored, and is suspended
"""

import shutil
import signal
from pathlib import Path

from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from queues import Json, await_state, send
from teams import admit, init

WORK_DIR = HOMES_DIR.with_name("overlane-compat-kept")
PORTS = {"hub": 14435, "ann": 14436, "ben": 14437, "cleo": 14438, "vault": 14439}
PAST_THE_LIFETIME_SECONDS = 8 * 86_400
LOGGED_STORES = ("groups", "inbox", "references")
SHARED = "only in the log"


def create_expired(hub: Home, ann: Home, ben: Home) -> Json:
    """Returns the final state of each message."""
    send(ann, ben, "hello", until="delivered")
    ben.drain(1)
    ben.stop()
    held = send(ann, ben, "held", until="held")
    hub.stop()
    wait_for("the end of the link", lambda: not any(link["up"] for link in ann("status")["links"]))
    # Without a link, a node holds its own mail.
    unsent = send(ann, ben, "unsent", until="held")
    ann.stop()
    hub.program.advance(PAST_THE_LIFETIME_SECONDS)
    for home in (hub, ann):
        home.start()
    states = {held["id"]: "expired_unconfirmed", unsent["id"]: "expired"}
    for message_id, wanted in states.items():
        await_state(ann, message_id, wanted)
    return states


def create_reverted(hub: Home, ben: Home, cleo: Home) -> None:
    admit(hub, cleo, "cleo")
    cleo.stop()
    shutil.copytree(cleo.name, "snapshot")
    cleo.start()
    cleo.reach(hub)
    cleo("contact", "block", ben.did)
    # The key of the mark's row, as in crates/refs/src/rows.rs.
    row = b"\x82\x64node\x82\x09\x54" + bytes.fromhex(cleo.did.rpartition(":")[2])
    wait_for("the mark", lambda: any(row in path.read_bytes() for path in Path("hub/references").iterdir()))
    cleo.stop()
    shutil.rmtree(cleo.name)
    Path("snapshot").rename(cleo.name)


def create_suspended(vault: Home) -> None:
    init(vault)
    vault.start()
    vault("app", "add", "billing")
    vault("backup", "vault-backup")
    vault.stop()
    shutil.rmtree(vault.name)
    vault("restore", "vault-backup")
    shutil.rmtree("vault-backup")


def create(program: Program, archive: Path) -> None:
    hub, ann, ben, cleo, vault = (Home(program, name) for name in PORTS)
    init(hub, "--team")
    hub.start()
    for member in (ann, ben):
        admit(hub, member, member.name)
    expected = {"expired": create_expired(hub, ann, ben)}
    create_reverted(hub, ben, cleo)
    create_suspended(vault)
    hub("group", "create", "team")
    hub("group", "post", "team", "logged")
    Path("shared.txt").write_text(SHARED)
    ticket = hub.text("share", "shared.txt").split()[0]
    expected["mail"] = send(ann, ben, "mail", until="held")
    for home in (hub, ann):
        home.stop(signal.SIGKILL)
    for store in LOGGED_STORES:
        expect(Path("hub", store, "segment-0").stat().st_size > 0, True, f"the log of {store}")
    pack(program, archive, expected | {"ticket": ticket})


def verify(program: Program, archive: Path) -> None:
    hub, ann, ben, cleo, vault = (Home(program, name) for name in PORTS)
    expected = unpack(archive)
    for home in (hub, ben):
        home.start()
    expect(hub.posts(), ["logged"], "the posts")
    expect(ben.drain(1), [expected["mail"]], "the mail, while its sender is offline")
    ben("fetch", expected["ticket"], "-o", "fetched.txt")
    expect(Path("fetched.txt").read_text(), SHARED, "the share")

    ann.start()
    for message_id, wanted in expected["expired"].items():
        await_state(ann, message_id, wanted)
        ann("outbox", "retry", message_id)
    expect(ben.drain(2), [{"text": "held"}, {"text": "unsent"}], "the kept messages")

    cleo.start()
    wait_for("the returned block", lambda: any(entry["blocked"] for entry in cleo("contact", "list")["contacts"]))

    vault.start()
    expect("restore --confirm" in vault.text("health", exits=(1,)), True, "the suspension")
    vault("restore", "--confirm")
    vault("health")
    for home in (ann, ben, cleo, vault, hub):
        home.stop()
        home.lines("store", "verify")
