"""Writes homes with contested names and unfinished procedures, and checks that a later program carries on.

server      publishes the names `cleo` and `dora`, and has removed cleo as a host of its group
ann         has contacts of those names for other accounts: `cleo` from a backup, and `dora` by choice
restoring   is in the middle of a restore
recovering  is in the middle of a recovery of the whole home
"""

import json
import shutil
from pathlib import Path

from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from members import await_post, expect_rows, join_group
from restores import sync
from teams import admit, has_moved, init, names

WORK_DIR = HOMES_DIR.with_name("overlane-compat-origins")
PORTS = {"server": 14411, "ann": 14412, "restoring": 14413, "recovering": 14414}
# The first byte of the key of a row, as in crates/groups/src/rows.rs.
AUDIT_START = 0xB6
NAME_WITH_VIRAMA = "लक्ष्मी"


def pending(home: Home) -> list[str]:
    return sorted(path.name for path in Path(home.name).glob("*.pending"))


def interrupt(home: Home, *command: str) -> None:
    """Makes a procedure fail after its first steps, with a directory in place of a file that it writes."""
    obstacle = Path(home.name, "restore-review.json")
    obstacle.mkdir(parents=True)
    expect(home.run(*command).returncode != 0, True, f"the interruption at {home.name}")
    obstacle.rmdir()


def create_unfinished(restoring: Home, recovering: Home) -> None:
    restoring("backup", "backup")
    shutil.rmtree(restoring.name)
    interrupt(restoring, "restore", "backup")
    expect("restore-1.pending" in pending(restoring), True, "the unfinished restore")
    interrupt(recovering, "replay", "recover", "--whole-home")
    expect(pending(recovering), ["fence-1.pending", "marks-1.pending"], "the recovery")


def verify_unfinished(restoring: Home, recovering: Home) -> None:
    expect(restoring.run("init").returncode != 0, True, "the refusal of a new account during a restore")
    restoring("restore", "backup")
    expect(recovering.run("run").returncode != 0, True, "the refusal to start during a recovery")
    recovering("replay", "recover")
    for home in (restoring, recovering):
        expect(pending(home), [], f"the unfinished procedures at {home.name}")
        expect(Path(home.name, "restore-review.json").exists(), True, f"the review of all of {home.name}")
        home.start()
        expect(home.posts(), ["kept"], f"the posts at {home.name}")
        home.stop()


def create_team(server: Home, ann: Home, derived: str, chosen: str) -> None:
    cleo, dora = (Home(server.program, name) for name in ("cleo", "dora"))
    init(server, "--private")
    server("config", "set", "overlay.names", "true")
    server.start()
    admit(server, ann, "ann")
    ann("contact", "add", "cleo", derived)
    ann.stop()
    ann("backup", "ann-backup")
    shutil.rmtree(ann.name)
    ann("restore", "ann-backup")
    ann.start()
    ann("restore", "--confirm")
    for member in (cleo, dora):
        admit(server, member, member.name, role="ring")
    wait_for("the names", lambda: "dora" in names(ann) and has_moved(ann, "cleo"))
    ann("contact", "add", "dora", chosen)
    ann("contact", "add", NAME_WITH_VIRAMA, dora.did)

    group_id = server("group", "create", "team")["group"]
    join_group(cleo, server.text("group", "invite", "team", cleo.key, "--host"))
    join_group(ann, server.text("group", "invite", "team", ann.key))
    ann("group", "post", "team", "before")
    await_post(server, "before")
    server("group", "remove", "team", cleo.did)
    sync(ann)
    for home in (cleo, dora, ann, server):
        home.stop()
    for folder in (cleo.name, dora.name, "ann-backup"):
        shutil.rmtree(folder)
    expect_rows(ann, group_id, AUDIT_START)
    origins = json.loads(Path("ann/contacts.json").read_text())["origins"]
    expect(origins, {derived: "derived", chosen: "chosen"}, "the origins")


def verify_team(server: Home, ann: Home, chosen: str) -> None:
    for home in (server, ann):
        home.start()
    expect(has_moved(ann, "cleo"), True, "the refusal of a derived contact")
    expect(has_moved(ann, "dora"), False, "the refusal of a chosen contact")
    contacts = {contact["name"]: contact["did"] for contact in ann("contact", "list")["contacts"]}
    expect(contacts, {"dora": chosen, NAME_WITH_VIRAMA: names(server)["dora"]}, "the contacts")
    ann("group", "post", "team", "after")
    await_post(server, "after")
    expect(ann.posts(), ["before", "after"], "the posts around the removal of a host")
    for home in (ann, server):
        home.stop()


def create(program: Program, archive: Path) -> None:
    server, ann, restoring, recovering = (Home(program, name) for name in PORTS)
    for home in (restoring, recovering):
        init(home, "--open")
        home.start()
        home("group", "create", "team")
        home("group", "post", "team", "kept")
        home.stop()
    accounts = {home.name: home.did for home in (restoring, recovering)}
    create_team(server, ann, derived=restoring.did, chosen=recovering.did)
    create_unfinished(restoring, recovering)
    pack(program, archive, accounts)


def verify(program: Program, archive: Path) -> None:
    server, ann, restoring, recovering = (Home(program, name) for name in PORTS)
    accounts = unpack(archive)
    verify_unfinished(restoring, recovering)
    expect({home.name: home.did for home in (restoring, recovering)}, accounts, "the accounts")
    verify_team(server, ann, chosen=recovering.did)
    for name in PORTS:
        Home(program, name).lines("store", "verify")
