"""Writes homes with a released program, and checks that a later program can use all of their data.

journal     journal store with a checkpoint, killed; hosts a group, shares files, holds mail
files       files store, shut down gracefully; group member, has references, holds mail
sealed      key sealed with a passphrase; offline, with mail and a group invitation waiting
delegated   delegatee of `account`; sent one message each to `journal` and `files`
account     secp256k1 key sealed with a key file; never runs
"""

import os
import shutil
import signal
from pathlib import Path
from typing import Any

from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for

WORK_DIR = HOMES_DIR
PORTS = {"journal": 17431, "files": 17432, "sealed": 17433, "delegated": 17434}
PASSPHRASE = ("--passphrase-file", "passphrase")
FILE_TEXT = "a shared file\n" * 10_000


def nodes(program: Program) -> list[Home]:
    return [Home(program, name) for name in PORTS]


def records(home: Home) -> list[Any]:
    expect(home("replay", "verify")["bad"], [], f"{home.name}: corrupt records")
    return home.lines("replay", "list")


def contents(home: Home) -> dict[str, Any]:
    inbox = home("inbox", "list")
    return {
        "posts": home.lines("group", "log", "team"),
        "references": home.lines("ref", "list"),
        "held_mail": inbox["inboxes"],
        "sent_mail": [mail["digest"] for mail in inbox["held"]],
    }


def restored_records(home: Home) -> list[Any]:
    restored = Home(home.program, "restored")
    expect(restored("restore", f"{home.name}.backup")["did"], home.did, "restored account")
    found = records(restored)
    shutil.rmtree(restored.name)
    # A restore moves sender records and the floor to the current time.
    return [record for record in found if record["table"] == "receiver"]


def fetch(home: Home, ticket: str) -> None:
    home("fetch", ticket, "-o", "fetched")
    expect(Path("fetched").read_text(), FILE_TEXT, "fetched file")
    Path("fetched").unlink()


def delegate(program: Program) -> None:
    account, delegated = Home(program, "account"), Home(program, "delegated")
    program.env["OVERLANE_KEY_FILE"] = str(Path("key-file").resolve())
    delegation = account("key", "delegate", delegated("key", "request")["request"])["delegation"]
    del program.env["OVERLANE_KEY_FILE"]
    delegated("key", "accept", delegation)


def create_keys(program: Program) -> None:
    Path("passphrase").write_text("public test passphrase\n")
    Path("key-file").write_bytes(bytes(range(32)))
    account = Home(program, "account")
    account("init", "--kind", "secp256k1", "--key-file", "key-file")
    key_flags = {"sealed": PASSPHRASE, "delegated": ("--delegated-by", account.key)}
    for home in nodes(program):
        store = "journal" if home.name == "journal" else "files"
        address = f"127.0.0.1:{program.ports[home.name]}"
        home("init", "--listen", address, "--store", store, "--open", *key_flags.get(home.name, ()))
    delegate(program)
    Home(program, "journal")("key", "export", "exported.key", *PASSPHRASE)


def force_checkpoint(journal: Home) -> None:
    """Each start takes a new segment, and the daemon writes a snapshot when none is free."""
    store = Path(journal.name, "replay")
    before = set(store.glob("snapshot-*"))

    def restart() -> set[Path]:
        journal.stop()
        journal.start()
        return set(store.glob("snapshot-*")) - before

    wait_for("a checkpoint", restart)


def create(program: Program, archive: Path) -> None:
    create_keys(program)
    journal, files, sealed, delegated = nodes(program)
    holders = (journal, files)
    for home in holders:
        home.start()
    tickets = {"ring": journal.text("invite")}
    files("join", tickets["ring"])
    files.reach(journal)

    journal("group", "create", "team")
    files("group", "join", journal.text("group", "invite", "team", files.key))
    wait_for("the group key", lambda: files("group", "sync", "team"))
    tickets["group"] = journal.text("group", "invite", "team", sealed.key)
    for home in holders:
        home("group", "post", "team", f"from {home.name}")
    wait_for("both posts", lambda: all(len(home.posts()) == 2 for home in holders))

    for name in ("shared", "revoked"):
        Path(name).write_text(FILE_TEXT)
        # A reference records the modification time, of which tar keeps whole seconds.
        os.utime(name, (program.now(), program.now()))
        offer = journal("share", name)
        tickets[name] = offer["ticket"]
        fetch(files, offer["ticket"])
    journal("ref", "revoke", str(offer["number"]), "--reason", "outdated")
    wait_for("the revocation", lambda: "outdated" in files.text("ref", "list", "--json"))

    journal("send", sealed.key, "held mail")
    wait_for("both mail replicas", lambda: all(contents(home)["held_mail"] for home in holders))

    # This sender has no other traffic, so only a stored replay window can reject its duplicates.
    delegated.start()
    delegated("join", tickets["ring"])
    for home in holders:
        delegated.reach(home)
        delegated("transaction", home.key, "once", "--keep", f"{home.name}.signed", f"--receipt={home.name}.receipt")
        expect(home.receive(), ["once"], "message")
        home("backup", f"{home.name}.backup")
    delegated.stop()
    force_checkpoint(journal)
    files.reach(journal)
    files("send", journal.key, "after the checkpoint")
    expect(journal.receive(), ["after the checkpoint"], "message")

    expected: dict[str, Any] = {home.name: {"id": home("id")} for home in nodes(program)}
    for home in holders:
        expected[home.name]["contents"] = contents(home)
    journal.stop(signal.SIGKILL)
    files.stop()
    for home in holders:
        # Read a copy, to leave crash recovery to the program under test.
        shutil.copytree(home.name, "copy", ignore=shutil.ignore_patterns("*.sock"))
        expected[home.name] |= {
            "records": records(Home(program, "copy")),
            "backup": restored_records(home),
            "receipt": home("receipt", "verify", f"{home.name}.receipt"),
        }
        shutil.rmtree("copy")
        expect([name for name, value in expected[home.name].items() if not value], [], "empty fixtures")
    pack(program, archive, expected | {"tickets": tickets})


def verify(program: Program, archive: Path) -> None:
    expected = unpack(archive)
    for home in nodes(program):
        if not home.text("--version").endswith(archive.parent.name):
            verify_doctor(home)
        expect(home("id"), expected[home.name]["id"], f"{home.name}: identity")
        home("config", "check")
    journal, files, _, _ = nodes(program)
    for home in (journal, files):
        verify_alone(home, expected[home.name])
    imported = Home(program, "imported")("key", "import", "exported.key", *PASSPHRASE)
    expect(imported["did"], journal.did, "imported key")
    verify_together(program, expected["tickets"])


def verify_doctor(home: Home) -> None:
    """The release that wrote the home must still be able to run it after a check."""

    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in Path(home.name).rglob("*") if path.is_file()}

    before = files()
    home.text("doctor", exits=(0, 1))
    changed = {str(path) for path, _ in before.items() ^ files().items()}
    expect(sorted(changed), [], f"{home.name}: the files that doctor has changed")


def verify_alone(home: Home, expected: dict[str, Any]) -> None:
    """No peer runs, so synchronisation cannot hide lost data."""
    expect(records(home), expected["records"], f"{home.name}: records")
    expect(restored_records(home), expected["backup"], f"{home.name}: backup")
    expect(home("receipt", "verify", f"{home.name}.receipt"), expected["receipt"], f"{home.name}: receipt")
    home.start()
    found = contents(home)
    if home.name == "journal":
        # It has also sent the mail. If that is a single transaction, it leaves a bundle beside it.
        found["held_mail"][0]["mails"] = min(found["held_mail"][0]["mails"], 1)
        found["sent_mail"] = [digest for digest in found["sent_mail"] if digest in expected["contents"]["sent_mail"]]
    expect(found, expected["contents"], home.name)
    home.stop()


def verify_window(home: Home, carrier: Home) -> None:
    """The duplicate's origin is still off. Its answer to a report of revocations would move the window on."""

    def replays() -> int:
        return int(home("status")["verdicts"]["application"]["replay"])

    carrier.reach(home)
    before = replays()
    carrier("transaction", "--signed", f"{home.name}.signed")
    wait_for(f"{home.name} to reject a replay", lambda: replays() > before)


def verify_together(program: Program, tickets: dict[str, str]) -> None:
    journal, files, sealed, delegated = nodes(program)
    journal.start()
    files.start()
    verify_window(journal, files)
    verify_window(files, journal)
    delegated.start()
    for home in (journal, files):
        delegated.reach(home)
        delegated("transaction", "--signed", f"{home.name}.signed")
        delegated("send", home.key, "after the duplicate")
        expect(home.receive(), ["after the duplicate"], f"{home.name}: next message")
    delegate(program)
    delegated.stop()

    files.reach(journal)
    fetch(files, tickets["shared"])
    refusal = files("fetch", tickets["revoked"], "-o", "never", exits=(1,))
    expect("outdated" in refusal["message"], True, "revocation reason")

    sealed.start("--set", f"key.passphrase_file={Path('passphrase').resolve()}")
    sealed("join", tickets["ring"])
    sealed.reach(journal)
    expect(sealed.receive(), ["held mail"], "mail")
    sealed("group", "join", tickets["group"])
    files("group", "post", "team", "new post")
    wait_for("the new post", lambda: "new post" in sealed.posts() and len(journal.posts()) == 3)
