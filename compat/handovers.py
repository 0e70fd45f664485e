"""Writes homes with changes that no other node has, and checks that a later program reports and spreads them.

server    owns a team, and has the removal of cleo
admin     has removed cleo, and then ben and sent a message while the server was off
founder   has removed dora, and left its own overlay
dora      has not learned of her removal
"""

import json
import shutil
from pathlib import Path

from fleet import await_overlay
from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from queues import Json
from teams import admit, init, names

WORK_DIR = HOMES_DIR.with_name("overlane-compat-handovers")
PORTS = {"server": 14415, "admin": 14416, "founder": 14417, "dora": 14418}


def stop_for_leftovers(home: Home) -> Json:
    left: Json = home("stop").get("left", {})
    home.stop()
    return left


def state_of(home: Home, did: str) -> str:
    return str(next(member["state"] for member in home("member", "list")["members"] if member["did"] == did))


def create_team(server: Home, admin: Home) -> str:
    """Returns the account whose removal only the administrator has."""
    ben, cleo = (Home(server.program, name) for name in ("ben", "cleo"))
    init(server, "--team")
    server.start()
    for member in (admin, ben, cleo):
        admit(server, member, member.name)
    server("member", "appoint", "admin")
    await_overlay(admin, {"admins": [admin.did]})
    wait_for("the names", lambda: {"ben", "cleo"} <= names(admin).keys())
    removed = ben.did
    for home in (ben, cleo):
        home.stop()
        shutil.rmtree(home.name)
    admin("member", "remove", "cleo")
    wait_for("the confirmation", Path("admin/membership-shared.json").exists)
    expect(stop_for_leftovers(admin) == {}, True, "the absence of leftovers at a linked node")
    server.stop()
    admin.start()
    admin("member", "remove", "ben")
    admin("send", server.did, "left over", "--wait", "0", exits=(0, 1))
    admin.stop()
    left = json.loads(Path("admin/leftovers.json").read_text())
    expect(left, {"version": 1, "left": {"messages": 1, "removals": [removed]}}, "the saved leftovers")
    return removed


def verify_team(server: Home, admin: Home, removed: str) -> None:
    admin.start()
    # Without the saved mark, the node would name either both removals or neither.
    expect(stop_for_leftovers(admin), {"messages": 1, "membership": True, "removals": [removed]}, "the leftovers")
    server.start()
    expect(state_of(server, removed), "member", "the member before the removal has spread")
    admin.start()
    expect(server.drain(1), [{"text": "left over"}], "the message")
    wait_for("the removal", lambda: state_of(server, removed) == "removed")
    expect(stop_for_leftovers(admin) == {}, True, "the absence of leftovers")
    server.stop()


def create_founder(founder: Home, dora: Home) -> None:
    init(founder, "--private")
    founder.start()
    admit(founder, dora, "dora")
    dora.stop()
    founder("member", "remove", "dora")
    founder.stop()
    founder("member", "leave")
    expect(Path("founder/membership.founded").exists(), True, "the founder's mark")


def verify_founder(founder: Home, dora: Home) -> None:
    founder("config", "set", "overlay.owner", founder.did)
    for home in (founder, dora):
        home.start()
    wait_for("the refusal of the removed member", lambda: "overlay/removed" in dora.run("peer", "list").stdout)
    for home in (dora, founder):
        home.stop()


def create(program: Program, archive: Path) -> None:
    server, admin, founder, dora = (Home(program, name) for name in PORTS)
    create_founder(founder, dora)
    pack(program, archive, {"removed": create_team(server, admin)})


def verify(program: Program, archive: Path) -> None:
    server, admin, founder, dora = (Home(program, name) for name in PORTS)
    expected = unpack(archive)
    verify_team(server, admin, expected["removed"])
    verify_founder(founder, dora)
    for name in PORTS:
        Home(program, name).lines("store", "verify")
