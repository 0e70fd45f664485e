"""Runs a new program and its clients beside a release's daemons, and that release on the new program's homes."""

import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import overlane

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
NEW, OLD = (str(Path(program).resolve()) for program in sys.argv[1:3])
TIMEOUT_SECONDS = 120
# A fetch that does not wait gives up within this time.
ABSENCE_SECONDS = 15


def run(program: str, home: str, *words: str) -> subprocess.CompletedProcess[str]:
    command = [program, "--home", home, *words]
    return subprocess.run(command, input="", capture_output=True, text=True, timeout=TIMEOUT_SECONDS)


def must(program: str, home: str, *words: str) -> subprocess.CompletedProcess[str]:
    done = run(program, home, *words)
    assert done.returncode == 0, done
    return done


def ask(program: str, home: str, *words: str) -> list[Any]:
    return [json.loads(line) for line in must(program, home, "--json", *words).stdout.splitlines()]


def texts(program: str, home: str, *words: str) -> list[str]:
    return [line["text"] for line in ask(program, home, *words)]


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.2)


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


def start(program: str, home: str, *words: str) -> None:
    must(program, home, "start", "--listen", free_address(), *words)


def invite(program: str, home: str, *words: str) -> str:
    return str(ask(program, home, "invite", *words)[0]["ticket"])


def release_of(program: str) -> str:
    return subprocess.check_output([program, "--version"], text=True).split()[1]


def is_before(*release: int) -> bool:
    return tuple(map(int, release_of(OLD).split("."))) < release


@contextmanager
def folder() -> Iterator[None]:
    """Enters an empty folder, and stops the nodes of its homes afterwards."""
    with tempfile.TemporaryDirectory() as path, chdir(path):
        try:
            yield
        finally:
            for config in Path().glob("*/config.toml"):
                run(NEW, config.parent.name, "stop")


def old_team() -> None:
    """Starts `hub` and `ann` of the release. Ann has joined the hub's group `lunch` as `food`."""
    start(OLD, "hub", "--team", "--name", "hub")
    start(OLD, "ann", invite(OLD, "hub", "ann"))
    must(OLD, "hub", "group", "create", "lunch")
    must(OLD, "hub", "group", "invite", "lunch", "ann")
    must(OLD, "ann", "group", "join", "lunch", "--name", "food")
    must(OLD, "hub", "group", "post", "lunch", "noon?")


def ticket_of_a_replaced_node() -> str:
    """Starts `lone`, and returns a ticket at whose address another node answers."""
    address = free_address()
    must(OLD, "gone", "start", "--listen", address)
    ticket = invite(OLD, "gone")
    must(OLD, "gone", "stop")
    must(OLD, "other", "start", "--listen", address)
    start(OLD, "lone")
    return ticket


def commands() -> None:
    old_team()
    start(OLD, "ben")
    must(NEW, "ben", "join", invite(NEW, "hub", "ben"))
    sent = must(NEW, "ben", "send", "ann", "hello")
    assert ("is older" in sent.stderr) == is_before(0, 10, 0), sent
    received = must(NEW, "ann", "recv", "--count", "1", "--timeout", "60s", "--response-timeout", "never")
    assert received.stdout == "hello\n" and ("is older" in received.stderr) == is_before(0, 11, 0), received
    must(NEW, "ann", "send", "--all", "to all")
    assert texts(NEW, "ben", "recv", "--count", "1") == ["to all"]
    must(NEW, "ann", "group", "post", "food", "yes")
    assert sorted(texts(NEW, "hub", "group", "log", "lunch", "--follow", "--count", "2")) == ["noon?", "yes"]
    reports = "health", "metrics", "bounds", "peer list", "member list", "contact list", "outbox list", "queue list"
    for line in *reports, "inbox list", "group list", "ref list", "app list", "backup copy":
        must(NEW, "ann", *line.split())

    release = release_of(OLD)
    assert ask(NEW, "ann", "status")[0]["version"] == release
    assert re.search(rf"^ +release +{release}$", must(NEW, "ann", "status").stdout, re.MULTILINE)
    assert f'overlane_build_info{{version="{release}"}} 1' in must(NEW, "ann", "metrics").stdout
    [warning] = [step for step in ask(NEW, "ann", "doctor") if step.get("step") == "release"]
    assert warning["finding"] == "warning" and release in warning["found"], warning
    must(NEW, "ann", "support-bundle", "bundle.json")
    assert json.loads(Path("bundle.json").read_text())["running_version"] == release
    assert "is older" in must(NEW, "ann", "start").stderr
    removed = must(NEW, "hub", "member", "remove", "ben")
    assert ("is older" in removed.stderr) == is_before(0, 10, 0), removed
    stopped = must(NEW, "ann", "stop")
    assert ("is older" in stopped.stderr) == is_before(0, 11, 0), stopped

    assert "is older" not in must(NEW, "ann", "start").stderr
    assert ask(NEW, "ann", "status")[0]["version"] == release_of(NEW)
    assert all(step.get("step") != "release" for step in ask(NEW, "ann", "doctor"))


@contextmanager
def fails(code: str) -> Iterator[None]:
    try:
        yield
    except overlane.OverlaneError as error:
        assert error.code == code, error
    else:
        raise AssertionError(f"expected {code}")


def python() -> None:
    old_team()
    ticket = ticket_of_a_replaced_node()
    with overlane.Node("lone", program=NEW, start=False) as lone, fails("link/other_signer"):
        lone.join(ticket)
    with overlane.Node("ann", program=NEW, start=False) as ann:
        with overlane.Node("hub", program=NEW, start=False) as hub:
            assert ann.send("hub", "hello", wait=60).state == "delivered"
            hub.ack(*(messages := hub.receive(sender="ann", wait=60)))
            assert [message.text for message in messages] == ["hello"]
            with hub.consume(lambda request: request.body.upper(), idle_timeout=60):
                assert ann.request("hub", "ping", timeout=60).text == "PING"
            Path("menu").write_text("soup")
            share = hub.share("menu")
        assert ann.join_group("lunch", name="food").read_after(wait=60).posts[0].text == "noon?"
        if is_before(0, 11, 0):
            with fails("api/no_such_request"):
                ann.ready()

        must(OLD, "hub", "stop")
        with ThreadPoolExecutor() as pool:
            fetch = pool.submit(ann.fetch, share.ticket, "fetched", timeout=TIMEOUT_SECONDS, wait=True)
            time.sleep(ABSENCE_SECONDS)
            must(OLD, "hub", "start")
            fetch.result()
        assert Path("fetched").read_text() == "soup"


def node() -> None:
    tarball = subprocess.check_output([ROOT / "scripts/wasm", "node-package"], cwd=ROOT, text=True).split()[-1]
    subprocess.run(["tar", "-xzf", tarball], check=True)
    Path("package/entry.mjs").write_text('export * from "overlane/node";')
    old_team()
    arguments = [os.path.abspath("package/entry.mjs"), NEW, ticket_of_a_replaced_node()]
    subprocess.run(["node", HERE / "client.mjs", *arguments], check=True, timeout=3 * TIMEOUT_SECONDS)


def live() -> None:
    """The release forwards live messages, gets none itself, and is reported as older."""
    if not is_before(0, 11, 0):
        return
    start(OLD, "hub", "--team", "--name", "hub")
    # With one link each, the leaves cannot link to each other, so their gateway must forward.
    with patch.dict(os.environ, OVERLANE_LINKS_MAX="1"):
        for home in "ann", "ben":
            start(NEW, home, "--leaf", invite(OLD, "hub", home))
    with overlane.Node("ann", program=NEW, start=False) as ann, overlane.Node("ben", program=NEW, start=False) as ben:
        with ben.live("text").listen() as listener:
            until("Ben's answer", lambda: run(NEW, "ann", "send", "ben", "--live", "0").returncode == 0)
            for number in range(20):
                message = listener.receive(wait=TIMEOUT_SECONDS)
                assert message and (message.sender, message.text) == (ann.did, str(number)), message
                ann.live("text").send("ben", str(number + 1))
        assert ben.did not in [link["peer"] for link in ann.status()["links"]]
        with fails("live/unsupported"):
            ann.live("text").reach("hub")
        with fails("live/unsupported"):
            ann.live("text").send("hub", "unread")
    for option in "unread", "--lines":
        refused = run(NEW, "ann", "send", "hub", "--live", option)
        assert refused.returncode != 0 and "live/unsupported" in refused.stderr, refused
    assert "live/unsupported" in must(NEW, "ann", "health").stdout
    assert texts(OLD, "hub", "recv", "--timeout", "1s") == []

    for words in ("send", "ann", "--live", "unsent"), ("recv", "--live"):
        refused = run(NEW, "hub", *words)
        assert refused.returncode == 2 and f"runs {release_of(OLD)}, and is older" in refused.stderr, refused
    with overlane.Node("hub", program=NEW, start=False) as hub:
        with fails("api/no_such_request"):
            hub.live("text").listen()
        with fails("api/no_such_request"):
            hub.live("text").send("ann", "unsent")


def rollback() -> None:
    """The release opens the homes in place, and loses nothing that the new program has stored."""
    old_team()
    start(OLD, "ben", invite(OLD, "hub", "ben"))
    for home in "ben", "ann", "hub":
        must(OLD, home, "stop")
    for home in "hub", "ann", "ben":
        must(NEW, home, "start")
    start(NEW, "cat", invite(NEW, "hub", "cat"))
    must(NEW, "ann", "send", "cat", "unread", "--id", "unread", "--wait", "60")
    must(NEW, "cat", "group", "create", "notes")
    must(NEW, "cat", "group", "post", "notes", "draft")
    must(NEW, "ann", "group", "subscribe", "food", "feed", "--from", "beginning")
    must(NEW, "ben", "stop")
    assert ask(NEW, "ann", "send", "ben", "held", "--wait", "60")[0]["state"] == "held"
    cancelled = ask(NEW, "ann", "send", "ben", "cancelled", "--wait", "60")[0]
    run(NEW, "ann", "outbox", "cancel", cancelled["id"])
    must(NEW, "hub", "group", "post", "lunch", "or later?")
    must(NEW, "hub", "stop")
    must(NEW, "ann", "send", "ben", "unsent", "--wait", "0")
    must(NEW, "ann", "group", "post", "food", "offline")
    for home in "ann", "cat":
        must(NEW, home, "stop")

    homes = "hub", "ann", "ben", "cat"
    for home in homes:
        must(OLD, home, "store", "verify")
        must(OLD, home, "start")
    assert ask(OLD, "ann", "send", "cat", "unread", "--id", "unread")[0]["duplicate"]
    assert texts(OLD, "cat", "recv", "--timeout", "0") == ["unread"]
    assert texts(OLD, "cat", "group", "log", "notes") == ["draft"]
    posts = ["noon?", "offline", "or later?"]
    assert sorted(texts(OLD, "hub", "group", "log", "lunch", "--follow", "--count", "3")) == posts
    assert sorted(texts(OLD, "ann", "recv", "--namespace", "feed", "--count", "3", "--timeout", "90s")) == posts
    until("an empty outbox", lambda: not ask(OLD, "ann", "outbox", "list")[0]["messages"])
    # A cancelled message that had left may still arrive.
    assert [text for text in texts(OLD, "ben", "recv", "--timeout", "0") if text != "cancelled"] == ["held", "unsent"]

    for home in reversed(homes):
        must(OLD, home, "stop")
    for home in homes:
        must(NEW, home, "start")
    must(NEW, "ann", "send", "ben", "again")
    assert texts(NEW, "ben", "recv", "--count", "1", "--timeout", "90s") == ["again"]
    for home in homes:
        must(NEW, home, "health", "--wait", "60")


PARTS = {part.__name__: part for part in (commands, python, node, live, rollback)}


def main() -> None:
    names = sys.argv[3:] or list(PARTS)
    if unknown := set(names) - PARTS.keys():
        sys.exit(f"upgrades: unknown part {unknown.pop()}; use {', '.join(PARTS)}")
    for name in [name for name in os.environ if name.startswith("OVERLANE")]:
        del os.environ[name]
    for name in names:
        with folder():
            PARTS[name]()
        print(f"upgrades: {name} passed with {release_of(OLD)}", flush=True)


if __name__ == "__main__":
    main()
