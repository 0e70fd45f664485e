"""Writes the homes of a group's readers with a released program, and checks that a later program carries on with them.

hub       hosts the group, and has subscriptions, a cursor file, a shared page and fork evidence; was once replaced by a
          copy, so its reading numbers differ from those in its log; killed
author    a service with recorded settings, idempotency keys, and unsent posts from two starts; killed
"""

import re
import shutil
import signal
import time
from pathlib import Path

from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from queues import Json

WORK_DIR = HOMES_DIR.with_name("overlane-compat-feeds")
# Below the ports of scripts/postgres.
PORTS = {"hub": 14491, "author": 14492}
POSTS = [f"post {number}" for number in range(10)]
# How many of the posts were acknowledged in `archive`, read with the cursor, at the host, and written.
ACKNOWLEDGED, READ, SENT, WRITTEN = 2, 3, 5, 9
SINGLES = [f"single {number}" for number in range(6)]
# This many are acknowledged. The last of them shares its page with the next.
SINGLES_TAKEN = 3
# The first boot records one value, and a later start displaces it.
OWN_TTL_MS, OVERRIDDEN_TTL_MS = 3_600_000, 7_200_000
CURSOR = ("group", "log", "team", "--cursor-file")
# The CBOR of a proof's share in a signed run: [1, sides, siblings, signature].
RUN_SHARE = re.compile(rb"\x84\x01[\x00-\x17]\x58(?:\x20.{32}|\x40.{64}|\x60.{96}|\x80.{128})\x58\x40", re.DOTALL)
# Only in a shared page is a body followed by the next [source, namespace, body].
SHARED_MEMBER = re.compile(rb"(single \d)\x83[\x80-\x97]")


def nodes(program: Program) -> list[Home]:
    return [Home(program, name) for name in PORTS]


def texts(messages: list[Json]) -> list[str]:
    return [message["text"] for message in messages]


def post_up_to(author: Home, count: int) -> None:
    """Repeats the earlier lines, so only their idempotency keys prevent duplicates."""
    Path("posts.txt").write_text("".join(f"{text}\n" for text in POSTS[:count]))
    author.lines("group", "post", "team", "--lines", "--file", "posts.txt", "--id", "import")


def await_posts(home: Home, count: int) -> None:
    found = home.lines("group", "log", "team", "--follow", "--count", str(count))
    expect(texts(found), POSTS[:count], f"posts at {home.name}")


def group(home: Home) -> Json:
    return dict(home("group", "list")["groups"][0])


def expect_settings(author: Home, ttl_ms: int) -> None:
    settings = {entry["key"]: str(entry["value"]).strip('"') for entry in author.lines("config", "show")}
    expect(settings, {"name": "author", "outbox.ttl_ms": str(ttl_ms)}, "recorded settings")


def create_fork(hub: Home) -> None:
    """Two copies of one home start under the same frozen clock, and so sign the same sequences."""
    frozen = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(hub.program.now()))
    twins = [Home(hub.program, name, FAKETIME=frozen, TZ="UTC") for name in ("twin", "other-twin")]
    twins[0]("init", "--listen", "127.0.0.1:0", "--open")
    shutil.copytree(twins[0].name, twins[1].name)
    for twin in twins:
        twin.start("--leaf")
        twin("join", hub.text("invite"), "--wait", "90")
        twin("send", hub.key, twin.name)
        twin.stop()
        shutil.rmtree(twin.name)
    hub.drain(1)


def export_forks(hub: Home) -> list[Json]:
    """In at least one fork, both transactions must have been signed in runs."""
    forks = hub.lines("replay", "forks", "--export", "evidence")
    found = [fork for fork in forks if len(RUN_SHARE.findall(Path(fork["file"]).read_bytes())) == 2]
    expect(bool(found), True, f"a fork of two signed runs among {forks}")
    return forks


def create_shared_page(hub: Home, author: Home) -> None:
    """The receiver is paused, so that the transactions arrive together. One of them is then acknowledged."""
    daemon, key = hub.program.daemons[hub.name], hub.key

    def attempt() -> bool:
        hub.lines("recv", "--timeout", "0")
        daemon.send_signal(signal.SIGSTOP)
        for text in SINGLES:
            author("transaction", key, text, "--no-hold", "--plain", "--keep", "signed.log")
        daemon.send_signal(signal.SIGCONT)
        wait_for("the messages", lambda: len(hub("queue", "list", "--namespace", "text")["messages"]) == len(SINGLES))
        log = b"".join(path.read_bytes() for path in sorted(Path("hub/queues").glob("segment-*")))
        return SINGLES[SINGLES_TAKEN - 1].encode() in SHARED_MEMBER.findall(log)

    wait_for("a shared page", attempt)
    expect(texts(hub.lines("recv", "--count", str(SINGLES_TAKEN))), SINGLES[:SINGLES_TAKEN], "first transactions")


def create(program: Program, archive: Path) -> None:
    hub, author = nodes(program)
    hub("init", "--listen", f"127.0.0.1:{program.ports['hub']}", "--open")
    hub.start()
    create_fork(hub)
    address = f"127.0.0.1:{program.ports['author']}"
    own_settings = ("--name", "author", "--set", f"outbox.ttl_ms={OWN_TTL_MS}")
    author.start("--enrol", "--open", "--listen", address, *own_settings)
    author("join", hub.text("invite"), "--wait", "90")
    hub("group", "create", "team")
    author("group", "join", hub.text("group", "invite", "team", author.key))
    wait_for("the group key", lambda: author("group", "sync", "team"))
    hub("group", "subscribe", "team", "archive")
    post_up_to(author, READ)
    await_posts(hub, READ)
    hub.lines("recv", "--namespace", "archive", "--count", str(ACKNOWLEDGED))
    hub.lines(*CURSOR, "hub.cursor")
    hub("group", "subscribe", "team", "alerts", "--from", "now")
    hub("app", "add", "feed", "--group", "team")
    hub.stop()
    expected: Json = {"forks": export_forks(hub)}

    shutil.copytree(Path("hub").rename("original"), "hub")
    shutil.rmtree("original")
    hub.start()
    author.reach(hub)
    post_up_to(author, SENT)
    for home in (hub, author):
        await_posts(home, SENT)
        expected[home.name] = home.lines("group", "log", "team")
    expect(expected["hub"][-1]["seq"] > 10**15, True, "shifted numbers in a copy")
    create_shared_page(hub, author)
    expected |= {
        "leased": hub("recv", "--namespace", "archive", "--no-ack", "--count", "1", "--lease", "1h")["id"],
        "subscriptions": hub.lines("group", "subscriptions"),
        "apps": hub("app", "list")["apps"],
        "singles": [message["id"] for message in hub("queue", "list", "--namespace", "text")["messages"]],
    }
    hub.stop(signal.SIGKILL)

    post_up_to(author, (SENT + WRITTEN) // 2)
    author.stop()
    author.start("--enrol", "--set", f"outbox.ttl_ms={OVERRIDDEN_TTL_MS}")
    post_up_to(author, WRITTEN)
    author.stop(signal.SIGKILL)
    pack(program, archive, expected)


def verify_forks(hub: Home, forks: list[Json]) -> None:
    """Listing verifies the signatures. The exported files are the release's until the last step replaces them."""
    for fork in forks:
        facts = {name: value for name, value in fork.items() if name not in ("record", "file")}
        expect(hub("replay", "forks", "verify", fork["file"]), facts, "exported fork evidence")
    expect(export_forks(hub), forks, "stored fork evidence")


def verify_author_alone(author: Home, expected: Json) -> None:
    expect_settings(author, OVERRIDDEN_TTL_MS)
    author.start("--enrol")
    expect_settings(author, OWN_TTL_MS)
    expect(author.lines("group", "log", "team"), expected["author"], "posts at author")
    expect(group(author)["waiting"], WRITTEN - SENT, "unsent posts")
    shutil.copy("hub.cursor", "moved.cursor")
    expect(texts(author.lines(*CURSOR, "moved.cursor")), POSTS[READ:SENT], "posts after another node's cursor")
    post_up_to(author, len(POSTS))
    expect(group(author)["waiting"], len(POSTS) - SENT, "unsent posts after a repeated import")
    author.stop()


def verify_hub_alone(hub: Home, expected: Json) -> None:
    """No peer runs, so synchronisation cannot hide lost data."""
    hub.start()
    expect(hub.lines("group", "log", "team"), expected["hub"], "posts at hub")
    expect(texts(hub.lines(*CURSOR, "hub.cursor")), POSTS[READ:SENT], "posts after the cursor")
    expect(hub.lines("group", "subscriptions"), expected["subscriptions"], "subscriptions")
    expect(hub("app", "list")["apps"], expected["apps"], "applications")
    # An ack by id needs the page's index row.
    expect(hub("ack", expected["singles"][0])["settled"], 1, "acknowledged members of the shared page")
    singles = zip(expected["singles"], SINGLES[SINGLES_TAKEN:], strict=True)
    _, *rest = ({"id": message_id, "text": text} for message_id, text in singles)
    expect(hub.drain(len(rest)), rest, "rest of the shared page")


def verify(program: Program, archive: Path) -> None:
    expected = unpack(archive)
    hub, author = nodes(program)
    verify_forks(hub, expected["forks"])
    verify_author_alone(author, expected)
    verify_hub_alone(hub, expected)
    author.start()
    for home in (hub, author):
        await_posts(home, len(POSTS))
        expect(group(home), {"waiting": 0, "held": 0, "gaps": []}, f"group at {home.name}")
    log = hub.lines("group", "log", "team")
    expect(hub.lines(*CURSOR, "hub.cursor"), log[SENT:], "new posts after the cursor")
    messages = [{"text": post["text"], "headers": {"post": post["id"]}} for post in log]
    messages[ACKNOWLEDGED]["id"] = expected["leased"]
    for name, first in (("archive", ACKNOWLEDGED), ("alerts", READ)):
        expect(hub.drain(len(POSTS) - first, "--namespace", name), messages[first:], f"subscription {name}")
    for home in (author, hub):
        home.stop()
        home.lines("store", "verify")
