"""Writes the queues of a private overlay with a released program, and checks that a later program drains them.

owner      owns the overlay; has contacts, invitations and an older copy of its replay store
member     has messages of every state in both queues, and a backup; killed
offline    a member that has answered before, with mail waiting for it
guest      has never run, so its key is unknown; blocked by `owner`, with messages waiting in the outbox of `member`
removed    a former member
"""

import shutil
import signal
from pathlib import Path
from typing import Any

from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for

WORK_DIR = HOMES_DIR.with_name("overlane-compat-queues")
PORTS = {"owner": 17441, "member": 17442, "offline": 17443, "guest": 17444, "removed": 17445}
# Four parts, which differ so that their order shows.
LARGE_TEXT = "".join(f"part {part}\n" * 4_000 for part in range(4))
FINAL_STATES = ("delivered", "cancelled", "expired", "rejected", "cancelled_unconfirmed", "expired_unconfirmed")
# What `member list` knows only while the node runs.
LIVE_FIELDS = ("linked", "online", "last_seen_ms", "version", "backlog")

Json = dict[str, Any]


def nodes(program: Program) -> list[Home]:
    return [Home(program, name) for name in PORTS]


def state(home: Home, message_id: str) -> str:
    return str(home("outbox", "show", message_id)["state"])


def await_state(home: Home, message_id: str, wanted: str) -> None:
    def is_reached() -> bool:
        expect(state(home, message_id), wanted, message_id)
        return True

    wait_for(f"a message of {home.name} to be {wanted}", is_reached)


def send(sender: Home, receiver: Home, text: str, *flags: str, until: str) -> Json:
    """Sends under the idempotency key `text`, and returns the message as its receiver will see it."""
    body = ("--file", "large.txt") if text == "large" else (text,)
    message_id = sender("send", receiver.did, *body, "--id", text, "--wait", "0", *flags, exits=(0, 1))["id"]
    await_state(sender, message_id, until)
    content = {"text": LARGE_TEXT, "file_name": "large.txt"} if text == "large" else {"text": text}
    return {"id": message_id, "from": sender.did, "sealed": True} | content


def access(home: Home) -> Json:
    overlay = home("member", "list")
    del overlay["refusal"]
    for member in (*overlay["members"], overlay.get("owner_status") or {}):
        for field in LIVE_FIELDS:
            member.pop(field, None)
    return {"contacts": home.lines("contact", "list"), "overlay": overlay}


def create_overlay(program: Program) -> dict[str, str]:
    owner, member, offline, guest, removed = nodes(program)
    for home in nodes(program):
        address = f"127.0.0.1:{program.ports[home.name]}"
        home("init", "--listen", address, *(["--private"] if home.name == "owner" else []))
    owner.start()
    owner.stop()
    shutil.copytree("owner/replay", "older-replay")
    owner.start()
    tickets = {"used": owner("invite", "--uses", "3")["ticket"]}
    for home in (member, offline, removed):
        home.start()
        home("join", tickets["used"], "--wait", "90")
    tickets["revoked"] = owner("invite")["ticket"]
    owner("member", "revoke", owner("member", "list")["invitations"][-1]["id"])
    tickets["open"] = owner("invite", "--uses", "2")["ticket"]
    for home in (member, offline, guest):
        owner("contact", "add", home.name, home.key)
    owner("contact", "block", "guest")
    member("contact", "add", "owner", owner.key)
    removed("contact", "block", member.did)
    return tickets


def fill_receive_queue(owner: Home, member: Home) -> Json:
    send(owner, member, "acknowledged", until="delivered")
    member.drain(1)
    parked = send(owner, member, "parked", until="delivered")
    member("queue", "park", parked["id"])
    waiting = [send(owner, member, text, until="delivered") for text in ("leased", "waiting", "large")]
    waiting.append(send(owner, member, "labelled", "--namespace", "logs", until="delivered") | {"namespace": "logs"})
    member("recv", "--no-ack", "--count", "1", "--lease", "1h")
    return {"parked": parked, "waiting": waiting}


def fill_outbox(program: Program) -> Json:
    owner, member, offline, guest, removed = nodes(program)
    member.reach(removed)
    final = {"rejected": send(member, removed, "rejected", until="rejected")}
    owner("member", "remove", removed.did)
    removed.stop()
    final["delivered"] = send(member, offline, "delivered", until="delivered")
    offline.stop()
    held = [final["delivered"], *(send(member, offline, f"held {n}", until="held") for n in range(2))]
    # These two may arrive, so their namespace keeps them apart.
    maybe = ("--namespace", "unconfirmed")
    final["cancelled_unconfirmed"] = send(member, offline, "cancelled late", *maybe, until="held")
    final["expired_unconfirmed"] = send(member, offline, "late", *maybe, "--ttl", "8s", until="expired_unconfirmed")
    pending = [send(member, guest, "pending", until="queued")]
    final["cancelled"] = send(member, guest, "cancelled", until="queued")
    final["expired"] = send(member, guest, "expired", "--ttl", "1s", until="expired")
    pending += [send(member, guest, text, until="queued") for text in ("large", "last")]
    for name in ("cancelled", "cancelled_unconfirmed"):
        expect(member("outbox", "cancel", final[name]["id"])["state"], name, "state after a cancel")
    return {"final": final, "held": held, "pending": pending}


def create(program: Program, archive: Path) -> None:
    owner, member, *_ = nodes(program)
    Path("large.txt").write_text(LARGE_TEXT)
    expected: Json = {"tickets": create_overlay(program)} | fill_receive_queue(owner, member) | fill_outbox(program)
    for home in (owner, member):
        expected[home.name] = access(home)
        # A node keeps the accounts that it has refused only in memory.
        expected[home.name]["overlay"].pop("refused", None)
        # Only a running node reports this setting.
        expected[home.name]["overlay"].pop("publishes_names", None)
    member("backup", "member.backup")
    member.stop(signal.SIGKILL)
    owner.stop()
    pack(program, archive, expected)


def verify(program: Program, archive: Path) -> None:
    expected = unpack(archive)
    verify_marker(program)
    owner, member, offline, *_ = nodes(program)
    for home in (owner, offline):
        home.lines("store", "verify")
    verify_messages(program, expected)
    verify_access(program, expected["tickets"])
    member("stop")
    member("backup", "upgraded.backup")
    Home(program, "restored")("restore", "upgraded.backup")


def verify_backup(program: Program, archive: Path) -> None:
    """The same messages must come out of the backup as out of the home."""
    expected = unpack(archive)
    shutil.rmtree("member")
    Home(program, "member")("restore", "member.backup")
    verify_messages(program, expected)


def verify_marker(program: Program) -> None:
    shutil.copytree("owner", "reverted", ignore=shutil.ignore_patterns("replay"))
    shutil.copytree("older-replay", "reverted/replay")
    refusal = Home(program, "reverted")("run", exits=(4,))
    expect(refusal["error"], "store/rolled_back", "start on an older replay store")


def verify_messages(program: Program, expected: Json) -> None:
    owner, member, offline, guest, _ = nodes(program)
    for home in (owner, member):
        # Releases up to 0.12.0 reported doubts, and the ticket in a member's last handshake.
        overlay = expected[home.name]["overlay"]
        for listed in (*overlay["members"], overlay.get("owner_status") or {}):
            expect(listed.pop("name_doubt", None), None, "a recorded doubt")
            listed.pop("ticket", None)
        expect(access(home), expected[home.name], home.name)
    member.start()
    verify_receive_queue(member, expected)
    verify_log(member)
    verify_outbox(program, expected)

    for home in (owner, offline, guest):
        home.start()
    guest("join", expected["tickets"]["open"], "--wait", "90")
    for receiver, messages in ((offline, expected["held"]), (guest, expected["pending"])):
        messages = [*messages, send(member, receiver, "new", until="delivered")]
        expect(receiver.drain(len(messages), "--namespace", "text"), messages, f"messages to {receiver.name}")
        expect({state(member, it["id"]) for it in messages}, {"delivered"}, f"states of those to {receiver.name}")
    expect(member("outbox", "list")["messages"], [], "drained outbox")
    new = send(owner, member, "new", until="delivered")
    expect(member.drain(1), [new | {"from_name": "owner"}], "messages after the drain")


def verify_receive_queue(member: Home, expected: Json) -> None:
    """No peer runs, so a retransmission cannot hide a lost message."""
    parked = expected["parked"]
    expect(member("queue", "list", "--parked")["messages"], [{"id": parked["id"]}], "parked messages")
    expect(member.drain(len(expected["waiting"])), expected["waiting"], "receive queue")
    member("queue", "retry", parked["id"])
    expect(member("recv", "--no-ack", "--count", "1", "--timeout", "90s"), parked, "retried message")
    expect(member("ack", parked["id"])["settled"], 1, "acknowledged messages")


def verify_log(member: Home) -> None:
    """The acks went to the store's log. They survive a kill, and releases without a log refuse the store."""
    member.stop(signal.SIGKILL)
    expect(Path("member/queues/kind").read_text() != "overlane queues\nrows 1\n", True, "a new format version")
    member.start()
    expect(member.lines("recv", "--timeout", "0"), [], "acknowledged messages after a kill")


def verify_outbox(program: Program, expected: Json) -> None:
    _, member, offline, guest, _ = nodes(program)
    for name in FINAL_STATES:
        expect(state(member, expected["final"][name]["id"]), name, "final state")
    listed = sorted(it["id"] for it in member("outbox", "list")["messages"])
    expect(listed, sorted(it["id"] for it in expected["held"][1:] + expected["pending"]), "pending messages")
    first = expected["final"]["delivered"]
    repeat = member("send", offline.key, first["text"], "--id", first["text"])
    expect(repeat, {"id": first["id"], "duplicate": True, "state": "delivered"}, "repeated send")
    refusal = member("send", guest.key, "another body", "--id", "pending", exits=(2,))
    expect(refusal["error"], "delivery/key_reused", "key of a pending message")


def verify_access(program: Program, tickets: dict[str, str]) -> None:
    owner, _, _, guest, removed = nodes(program)
    send(guest, owner, "blocked", until="rejected")
    owner("contact", "unblock", "guest")
    owner("contact", "remove", "offline")
    send(guest, owner, "unblocked", until="delivered")

    removed.start()
    wait_for("the refusal of a former member", lambda: "overlay/removed" in removed.text("peer", "list", "--json"))
    stranger = Home(program, "stranger")
    stranger("init", "--listen", "127.0.0.1:0")
    stranger.start()
    for name in ("used", "revoked"):
        refusal = stranger.text("join", tickets[name], "--wait", "90", "--json", exits=(1,))
        expect("overlay/invitation_" in refusal, True, f"refusal of a {name} invitation in {refusal}")
    owner("member", "remove", guest.did)
