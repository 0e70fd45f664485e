"""Writes the homes of a team and of a service with a released program, and checks that a later one carries on.

server    publishes the members' names, and has copies of more mail for ben than an inbox holds
ann       has sent that mail, and knew the name `cleo` for another account than the one that has it now
ben       is offline
shop      has failed a call that kept ending its program, and has stored one that a further crash fails
client    has the address of shop, a call that waits for it, and a part of its folder
archive   has a confirmed restore, a jump in its group's numbers, and the URL of an invitation
"""

import json
import shutil
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from feeds import texts
from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from members import expect_rows
from object_session import Session, connect
from queues import Json, await_state

WORK_DIR = HOMES_DIR.with_name("overlane-compat-teams")
PORTS = {"server": 14421, "ann": 14422, "ben": 14423, "shop": 14424, "client": 14425, "archive": 14426}
MEMBERSHIP_VERSION = 5
# The first byte of the key of a row, as in crates/groups/src/rows.rs.
JUMPS = 0xB5
# An inbox holds 64.
MAILS = [f"mail {number}" for number in range(70)]
FATAL_RUNS = 4
# Nothing dials it, because its node has no peer.
STATED_URL = "https://192.0.2.1:8443"
FILES = {"1.txt": "complete", "2.txt": "interrupted" * 20_000, "3.txt": "not begun"}


def api(home: Home, path: str, body: Json | None = None) -> Any:
    with closing(HTTPConnection("overlane")) as connection:
        connection.sock = connect(home)
        if body is None:
            connection.request("GET", path)
        else:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        return json.load(connection.getresponse())


def init(home: Home, *flags: str) -> None:
    home("init", "--listen", f"127.0.0.1:{home.program.ports.get(home.name, 0)}", *flags)


def names(home: Home) -> dict[str, str]:
    members = home("member", "list")["members"]
    return {member["published_name"]: member["did"] for member in members if member.get("published_name")}


def admit(server: Home, member: Home, name: str, role: str = "leaf") -> None:
    init(member)
    member("config", "set", "role", role)
    member.start()
    member("join", server.text("invite", name), "--wait", "90")
    member.reach(server)


def has_moved(home: Home, name: str) -> bool:
    return "contact/name_moved" in home.run("route", name, "--json").stdout


def create_team(server: Home, ann: Home, ben: Home) -> Json:
    former, present = (Home(server.program, name) for name in ("former", "present"))
    init(server, "--private")
    server("config", "set", "overlay.names", "true")
    server("config", "set", "inbox.copies", "256")
    server.start()
    for member, name in ((ann, "ann"), (ben, "ben"), (former, "cleo")):
        admit(server, member, name)
    wait_for("the names", lambda: "cleo" in names(ann) and "ann" in names(ben))
    former.stop()
    server("member", "remove", "cleo")
    admit(server, present, "cleo")
    wait_for("the move", lambda: has_moved(ann, "cleo"))
    expected = {"ben": ben.did, "cleo": present.did}
    for home in (present, ben):
        home.stop()
    for text in MAILS:
        await_state(ann, ann("send", "ben", text, exits=(0, 1))["id"], "held")
    for home in (ann, server):
        home.stop()
    for home in (former, present):
        shutil.rmtree(home.name)
    expect(Path("ann/membership").read_bytes()[1], MEMBERSHIP_VERSION, "the membership's version")
    return expected


def verify_team(server: Home, ann: Home, ben: Home, expected: Json) -> None:
    # Nobody can send the names again, and afterwards nobody can send the mail again.
    ann.start()
    expect(has_moved(ann, "cleo"), True, "the refusal of a moved name")
    ann("member", "accept", "cleo")
    expect(names(ann), expected, "the names at ann")
    ann.stop()
    server.start()
    ben.start()
    expect(ben.drain(len(MAILS)), [{"text": text, "from_published_name": "ann"} for text in MAILS], "the mail")
    for home in (ben, server):
        home.stop()


def crash_in(shop: Home, method: str) -> None:
    with closing(Session(shop)) as session:
        # The name is taken until the daemon has noticed the last crash.
        wait_for("the object's name", lambda: session.publish("till"))
        while session.next_method() != method:
            pass


def failed_methods(shop: Home) -> list[str]:
    return [call["method"] for call in api(shop, "/v1/refs/fatal-calls")["calls"] if call["failed_ms"]]


def create_partial_folder(shop: Home, client: Home) -> str:
    Path("folder").mkdir()
    for name, text in FILES.items():
        Path("folder", name).write_text(text)
    ticket = str(shop("share", "folder")["ticket"])
    limited = Home(client.program, client.name)
    limited.command[:0] = ["prlimit", "--core=0", f"--fsize={len(FILES['2.txt']) // 2}"]
    limited.run("fetch", ticket, "-o", "fetched")
    expect(len(list(Path().glob("fetched.*.part/names-tried-1"))), 1, "partial folders")
    return ticket


def create_service(shop: Home, client: Home) -> str:
    for home in (shop, client):
        init(home, "--open")
        home.start()
    folder_ticket = create_partial_folder(shop, client)
    with closing(Session(client)) as caller:
        with closing(Session(shop)) as owner:
            till = caller.redeem(owner.publish("till"))
            caller.notify(till, "failed")
            expect(owner.next_method(), "failed", "the first call")
        for _ in range(FATAL_RUNS - 1):
            crash_in(shop, "failed")
        wait_for("the failure", lambda: failed_methods(shop))
        caller.notify(till, "suspect")
        for _ in range(FATAL_RUNS - 1):
            crash_in(shop, "suspect")
        wait_for("the suspect", lambda: api(shop, "/v1/refs/fatal-calls")["calls"][-1]["method"] == "suspect")
        shop.stop()
        caller.notify(till, "waiting")
        client.stop()
    # Only the stored address may bring the two together again.
    for home in (shop, client):
        Path(home.name, "neighbours").unlink(missing_ok=True)
    return folder_ticket


def verify_service(shop: Home, client: Home, folder_ticket: str) -> None:
    shop.start()
    expect(failed_methods(shop), ["failed"], "the failed calls")
    crash_in(shop, "suspect")
    wait_for("the last strike", lambda: failed_methods(shop) == ["failed", "suspect"])
    client.start()
    crash_in(shop, "waiting")
    expect(client("fetch", folder_ticket, "-o", "fetched")["resumed_at"] > 0, True, "a resumed fetch")
    expect({path.name: path.read_text() for path in Path("fetched").iterdir()}, FILES, "the folder")
    for home in (client, shop):
        home.stop()


def read_after(home: Home, cursor: str) -> Any:
    return api(home, f"/v1/groups/read?cursor={cursor}", {"group": "team"})


def create_restored(home: Home, member: Home, forgotten: Home) -> str:
    init(home, "--open")
    home.start()
    group_id = home("group", "create", "team")["group"]
    home("group", "invite", "team", member.key)
    home("group", "post", "team", "before")
    cursor = str(read_after(home, "new")["cursor"])
    home("backup", "backup")
    home("group", "invite", "team", forgotten.key)
    home.stop()
    shutil.rmtree(home.name)
    home("restore", "backup")
    shutil.rmtree("backup")
    home.start()
    home("group", "post", "team", "after")
    home("restore", "--confirm")
    home("invite", "--url", STATED_URL)
    home.stop()
    expect_rows(home, group_id, JUMPS)
    expect(STATED_URL.encode() in Path(home.name, "servers").read_bytes(), True, "the saved URL")
    return cursor


def verify_restored(home: Home, forgotten: Home, cursor: str) -> None:
    home.start()
    page = read_after(home, cursor)
    expect([texts(page["posts"]), page["missed"]], [["after"], 0], "the posts across the jump")
    # Only a restored owner can remove an account that it does not list.
    home("group", "remove", "team", forgotten.did)
    expect(api(home, "/v1/servers")["stated_urls"][0].rstrip("/"), STATED_URL, "the stated URL")
    home.stop()


def create(program: Program, archive: Path) -> None:
    server, ann, ben, shop, client, restored = (Home(program, name) for name in PORTS)
    expected = {
        "folder": create_service(shop, client),
        "cursor": create_restored(restored, shop, client),
        "names": create_team(server, ann, ben),
    }
    pack(program, archive, expected)


def verify(program: Program, archive: Path) -> None:
    server, ann, ben, shop, client, restored = (Home(program, name) for name in PORTS)
    expected = unpack(archive)
    verify_team(server, ann, ben, expected["names"])
    verify_service(shop, client, expected["folder"])
    verify_restored(restored, client, expected["cursor"])
    for name in PORTS:
        Home(program, name).lines("store", "verify")
