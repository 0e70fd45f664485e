"""Writes a fleet's homes with a released program, and checks that a later program carries on with them.

hub       owns the overlay, and has a sealed key and so encrypted queues; killed, with its last ack only in a draft
admin     an administrator with an open invitation; holds mail; killed likewise, with plain queues
pump      a tagged member; offline, with mail that is sealed to its daily key
valve     a tagged member; offline. It shares a large body with `pump` in the outbox of `hub`
"""

import shutil
import signal
from http.client import HTTPConnection
from pathlib import Path

from harness import TIMEOUT_SECONDS, Home, Program, expect, pack, unpack, wait_for
from harness import WORK_DIR as HOMES_DIR
from queues import LARGE_TEXT, Json, await_state, send

WORK_DIR = HOMES_DIR.with_name("overlane-compat-fleet")
# Below the ports of scripts/postgres.
PORTS = {"hub": 14461, "admin": 14462, "pump": 14463, "valve": 14464, "api": 14465}
BILLING = ("--namespace", "billing.orders")
UPDATE = ("send", "--tag", "devices", "--file", "large.txt", "--id", "update", "--header", "version=2", "--wait", "0")


def nodes(program: Program) -> list[Home]:
    hub = Home(program, "hub", OVERLANE_KEY_FILE=str(Path("key-file").resolve()))
    return [hub, *(Home(program, name) for name in ("admin", "pump", "valve"))]


def create_overlay(program: Program) -> Json:
    hub, admin, pump, valve = nodes(program)
    Path("key-file").write_bytes(bytes(range(32)))
    for home in (hub, admin, pump, valve):
        flags = ("--private", "--key-file", "key-file") if home is hub else ()
        home("init", "--listen", f"127.0.0.1:{program.ports[home.name]}", *flags)
        home("config", "set", "name", home.name)
        home.start()
    for home in (admin, pump, valve):
        tag = "staff" if home is admin else "devices"
        home("join", hub("invite", home.name, "--tag", tag)["ticket"], "--wait", "90")
        home.reach(hub)
    hub("member", "recovery-key", "recovery.key")
    hub("member", "appoint", "admin")
    for home in (admin, pump, valve):
        await_overlay(home, {"admins": [admin.did]})
    admin("app", "add", "billing")
    token = hub("app", "add", "billing", "--allow", "admin", "--queue-max-bytes", "8MiB")["token"]
    return {"token": token, "ticket": admin("invite", "guest", "--tag", "visitors")["ticket"]}


def await_overlay(home: Home, wanted: Json) -> None:
    wait_for(f"{wanted} at {home.name}", lambda: wanted.items() <= home("member", "list").items())


def fill_receive_queue(admin: Home, hub: Home) -> Json:
    delayed = send(admin, hub, "delayed", *BILLING, "--header", "trace=7", until="delivered")
    lease = hub("recv", *BILLING, "--no-ack", "--count", "1")["lease"]
    hub("nack", lease, "--delay", "1d", "--reason", "rate limited")
    behind = send(admin, hub, "large", *BILLING, until="delivered")
    return {"billing": [delayed | {"headers": {"trace": "7"}, "reason": "rate limited"}, behind]}


def queued(home: Home) -> list[str]:
    listed = home("queue", "list", "--namespace", "local")["messages"]
    return [home.text("queue", "show", message["id"]) for message in listed]


def kill_with_draft(home: Home) -> None:
    """Repeats until an acknowledged message would return without the drafts. Any later commit supersedes them."""

    def attempt() -> bool:
        home.start()
        home.lines("recv", "--namespace", "local", "--timeout", "0")
        for text in ("acknowledged", "kept"):
            await_state(home, home("send", "self", text, "--namespace", "local")["id"], "delivered")
        home("ack", home("recv", "--namespace", "local", "--no-ack", "--count", "1")["id"])
        home.stop(signal.SIGKILL)
        shutil.copytree(home.name, "copy", ignore=shutil.ignore_patterns("*.sock"))
        for draft in Path("copy/queues").glob("draft-*"):
            draft.write_bytes(bytes(draft.stat().st_size))
        copy = Home(home.program, "copy", **home.env)
        copy.start()
        found = queued(copy)
        copy.stop(signal.SIGKILL)
        shutil.rmtree("copy")
        return found == ["acknowledged", "kept"]

    wait_for(f"a draft of {home.name}", attempt)


def create(program: Program, archive: Path) -> None:
    hub, admin, pump, valve = nodes(program)
    Path("large.txt").write_text(LARGE_TEXT)
    expected = create_overlay(program) | fill_receive_queue(admin, hub)
    # The answer gives `hub` the daily key.
    send(hub, pump, "greeting", until="delivered")
    pump.drain(1)
    pump("peer", "add", f"http://127.0.0.1:{program.ports['admin']}")
    for home in (pump, valve):
        home.stop()
    expected["mail"] = send(hub, pump, "mail", until="held")
    wait_for("the mail's replica", lambda: admin("inbox", "list")["inboxes"])
    expected |= {"update": hub(*UPDATE)["id"], "contacts": hub.lines("contact", "list")}
    for home in (hub, admin):
        home.stop()
    for home in (hub, admin):
        kill_with_draft(home)
        is_plain = any(b"acknowledged" in path.read_bytes() for path in Path(home.name, "queues").iterdir())
        expect(is_plain, home is admin, f"plaintext in the queues of {home.name}")
    pack(program, archive, expected)


def status_with_token(hub: Home, token: str, target: str) -> int:
    connection = HTTPConnection("127.0.0.1", hub.program.ports["api"], timeout=TIMEOUT_SECONDS)
    connection.request("GET", target, headers={"Authorization": f"Bearer {token}"})
    return connection.getresponse().status


def verify_hub_alone(hub: Home, expected: Json) -> None:
    hub.start("--set", f"api.listen=127.0.0.1:{hub.program.ports['api']}")
    expect(queued(hub), ["kept"], "messages of hub after its draft")
    expect(hub.lines("contact", "list"), expected["contacts"], "contacts")
    expect(hub("app", "list")["apps"], [{"name": "billing", "queue": {"max_bytes": 8 << 20}}], "applications")
    for namespace, status in (("billing", 200), ("local", 403)):
        found = status_with_token(hub, expected["token"], f"/v1/queue?namespace={namespace}")
        expect(found, status, f"status of the token in {namespace}")
    expect(hub.lines("recv", *BILLING, "--timeout", "0"), [], "messages before their retry")
    hub("queue", "retry", expected["billing"][0]["id"])
    expect(hub.drain(2, "--namespace", "billing.*"), expected["billing"], "messages of the application")
    expect(hub(*UPDATE), {"id": expected["update"], "duplicate": True}, "repeated send to many")
    hub.stop(signal.SIGKILL)


def verify_without_hub(program: Program, expected: Json) -> None:
    """The sender and owner is off, so the mail needs the stored daily key, and the guest needs the administrator."""
    hub, admin, pump, _ = nodes(program)
    admin.start()
    expect(queued(admin), ["kept"], "messages of admin after its draft")
    repeat = admin("send", hub.did, "delayed", "--id", "delayed", *BILLING, "--header", "trace=7")
    expect(repeat, {"id": expected["billing"][0]["id"], "duplicate": True}, "repeated send of the application")
    pump.start()
    expect(pump("recv", "--count", "1", "--timeout", "90s"), expected["mail"], "mail")
    guest = Home(program, "guest")
    guest("init", "--listen", "127.0.0.1:0")
    guest.start()
    guest("join", expected["ticket"], "--wait", "90")
    wait_for("the guest's tag", lambda: "visitors" in admin.text("contact", "list", "--json"))


def verify(program: Program, archive: Path) -> None:
    expected = unpack(archive)
    hub, admin, pump, valve = nodes(program)
    verify_hub_alone(hub, expected)
    verify_without_hub(program, expected)
    for home in (hub, valve):
        home.start()
    for home in (pump, valve):
        expect(home.drain(1), [{"text": LARGE_TEXT, "headers": {"version": "2"}}], f"shared body at {home.name}")
    await_state(hub, expected["update"], "delivered")
    send(valve, hub, "not allowed", *BILLING, until="rejected")
    new = send(admin, hub, "new", *BILLING, until="delivered")
    expect(hub.drain(1, *BILLING), [new], "messages after the drain")
    hub.stop()
    hub.lines("store", "verify")
    admin("member", "recover", "recovery.key")
    await_overlay(pump, {"owner": admin.did})
