"""Stops a team or an open ring in the middle of its work, and checks that a later program finishes that work.

hub     hosts the group and holds mail; has posts that no other host has; killed
box     the group's second host; holds mail; stopped before the last posts
ann     has sent all messages and calls, and has unsent posts; killed
ben     has answered before, so his mail waits as bundles; has calls that his program has not answered
cleo    has never run. Ann's first messages to her are pending, and the ring holds them as mail
dora    has fetched Ann's first messages while Ann was off, and has read one of them; killed

Release 0.11.0 left such first messages as single transactions without terms, and each one with headers twice.
"""

import signal
from contextlib import closing
from functools import partial
from pathlib import Path

from devices import group_state
from feeds import group
from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack, wait_for
from members import join_group
from object_session import Session
from queues import LARGE_TEXT, Json, await_state, send

NAMES = ("hub", "box", "ann", "ben", "cleo", "dora")
TEAM_DIR = HOMES_DIR.with_name("overlane-compat-midwork-team")
RING_DIR = HOMES_DIR.with_name("overlane-compat-midwork-ring")
TEAM_PORTS = {name: 14401 + index for index, name in enumerate(NAMES)}
RING_PORTS = {name: 14481 + index for index, name in enumerate(NAMES)}
# Ben's node has the first two calls, and only Ann's has the others.
CALLS = ["stored 0", "stored 1", "unsent 0", "unsent 1"]
POSTS = {"hub": 4, "box": 1, "ann": 4}


def nodes(program: Program) -> list[Home]:
    return [Home(program, name) for name in NAMES]


def holds(home: Home, marker: bytes) -> bool:
    return any(marker in path.read_bytes() for path in Path(home.name).rglob("*") if path.is_file())


def write_to(sender: Home, receiver: Home, until: str) -> list[Json]:
    """Sends a message without headers between two with headers."""
    messages = []
    for number in range(3):
        headers = {} if number == 1 else {"trace": str(number)}
        flags = [f"--header={name}={value}" for name, value in headers.items()]
        text = f"{receiver.name} {number}"
        message = {"id": sender("send", receiver.key, text, "--wait", "0", *flags, exits=(0, 1))["id"], "text": text}
        await_state(sender, message["id"], until)
        messages.append(message | ({"headers": headers} if headers else {}))
    return messages


def post(home: Home, numbers: range) -> None:
    for number in numbers:
        home("group", "post", "team", f"{home.name} {number}")


def await_posts(home: Home, counts: dict[str, int]) -> None:
    def has_all() -> bool:
        home.run("group", "sync", "team")
        found = sorted(home.posts(), key=lambda text: text.split()[0])
        written = [f"{author} {number}" for author in sorted(counts) for number in range(counts[author])]
        expect(found, written, f"posts at {home.name}")
        return True

    wait_for(f"the posts at {home.name}", has_all)


def join(home: Home, hub: Home, ticket: str) -> None:
    home.start()
    home("join", ticket, "--wait", "90")
    home.reach(hub)


def create_network(program: Program, is_team: bool) -> str:
    """Returns Cleo's ticket."""
    hub, box, ann, ben, cleo, dora = nodes(program)
    for home in (hub, box, ann, ben, cleo, dora):
        flags = [] if is_team else ["--open"]
        home("init", "--listen", f"127.0.0.1:{program.ports[home.name]}", *flags)
        if home not in (hub, box):
            home("config", "set", "role", "leaf")
    hub.start()
    tickets = {name: hub.text("invite", *([name] if is_team else [])) for name in NAMES[1:]}
    # She leaves before the others come, so only the hub has her card.
    join(dora, hub, tickets[dora.name])
    dora.stop()
    for home in (box, ann, ben):
        join(home, hub, tickets[home.name])
    ann("peer", "add", f"http://127.0.0.1:{program.ports[box.name]}")
    hub("group", "create", "team")
    join_group(box, hub.text("group", "invite", "team", box.key, "--host"))
    join_group(ann, hub.text("group", "invite", "team", ann.key))
    for home in (hub, box, ann):
        post(home, range(1))
    for home in (hub, box, ann):
        await_posts(home, dict.fromkeys(POSTS, 1))
    return tickets[cleo.name]


def leave_calls(ann: Home, ben: Home) -> None:
    """Stops Ben's node."""
    with closing(Session(ann)) as caller:
        with closing(Session(ben)) as owner:
            till = caller.redeem(owner.publish("till"))
            caller.notify(till, CALLS[0])
            caller.notify(till, CALLS[1])
            expect(owner.next_method(), CALLS[0], "the first call")
            wait_for("the second call", partial(holds, ben, CALLS[1].encode()))
            ben.stop(signal.SIGKILL)
        for method in CALLS[2:]:
            caller.notify(till, method)


def create(program: Program, archive: Path, is_team: bool) -> None:
    hub, box, ann, ben, cleo, dora = nodes(program)
    Path("large.txt").write_text(LARGE_TEXT)
    ticket = create_network(program, is_team)
    send(ann, ben, "greeting", until="delivered")
    ben.drain(1)
    leave_calls(ann, ben)
    mail = {"ben": write_to(ann, ben, "held")}
    hub.stop()
    mail["dora"] = write_to(ann, dora, "held")
    # A team holds no mail for an account that has yet to join.
    mail["cleo"] = write_to(ann, cleo, "queued" if is_team else "held")
    large = ann("send", cleo.key, "--file", "large.txt", "--wait", "0", exits=(0, 1))["id"]
    queued = {"id": large, "text": LARGE_TEXT, "file_name": "large.txt"}
    ann.stop(signal.SIGKILL)

    hub.start()
    hub.reach(box)
    dora.start()
    wait_for("the first contact", lambda: len(dora("queue", "list", "--namespace", "text")["messages"]) == 3)
    expect(dora("recv", "--count", "1"), mail["dora"][0], "the first message to dora")
    dora.stop(signal.SIGKILL)

    box.stop()
    post(hub, range(1, POSTS["hub"]))
    groups = {"hub": group_state(hub)}
    expect(group(hub)["unshared"], {"posts": POSTS["hub"] - 1}, "unshared posts")
    hub.stop(signal.SIGKILL)
    ann.start()
    post(ann, range(1, POSTS["ann"]))
    groups["ann"] = group_state(ann)
    expect(groups["ann"]["waiting"], POSTS["ann"] - 1, "unsent posts")
    ann.stop(signal.SIGKILL)
    pack(program, archive, {"mail": mail, "queued": queued, "groups": groups, "ticket": ticket, "is_team": is_team})


def verify_alone(program: Program, expected: Json) -> None:
    """No peer runs, so neither a retransmission nor a synchronisation can hide lost data."""
    hub, _, ann, _, _, dora = nodes(program)
    for home in (hub, ann):
        home.start()
        expect(group_state(home), expected["groups"][home.name], f"group at {home.name}")
        if home is hub:
            expect(group(hub)["unshared"], {"posts": POSTS["hub"] - 1}, "unshared posts")
        else:
            sent = [expected["queued"], *(message for mail in expected["mail"].values() for message in mail)]
            pending = [message["id"] for message in ann("outbox", "list")["messages"]]
            expect(sorted(pending), sorted(message["id"] for message in sent), "pending messages")
        home.stop(signal.SIGKILL)
    dora.start()
    expect(dora.drain(2), expected["mail"]["dora"][1:], "the unread messages of dora")
    dora.stop(signal.SIGKILL)


def start_recipients(program: Program, expected: Json) -> None:
    _, _, _, ben, cleo, dora = nodes(program)
    for home in (ben, cleo, dora):
        home.start()
    cleo("join", expected["ticket"], "--wait", "90")


def verify_rest(program: Program, expected: Json, unread: dict[str, list[Json]]) -> None:
    """All nodes run. A repeated message would come before the new one."""
    hub, box, ann, ben, cleo, dora = nodes(program)
    for home in (ben, cleo, dora):
        messages = [*unread.get(home.name, []), send(ann, home, f"new for {home.name}", until="delivered")]
        expect(home.drain(len(messages)), messages, f"messages to {home.name}")
        for message in expected["mail"][home.name]:
            await_state(ann, message["id"], "delivered")
    await_state(ann, expected["queued"]["id"], "delivered")
    with closing(Session(ben)) as owner:
        owner.publish("till")
        expect([owner.answer_next()[0] for _ in CALLS], CALLS, "the calls")
    for home in (hub, box, ann):
        await_posts(home, POSTS)
    for home in reversed(nodes(program)):
        home.stop()
        home.lines("store", "verify")


def verify_mail_first(program: Program, archive: Path) -> None:
    """The recipients fetch the stored mail while its sender is off."""
    expected = unpack(archive)
    hub, box, ann, ben, cleo, _ = nodes(program)
    verify_alone(program, expected)
    for home in (hub, box):
        home.start()
    start_recipients(program, expected)
    unread = {"cleo": [*expected["mail"]["cleo"], expected["queued"]]}
    for home in (ben,) if expected["is_team"] else (ben, cleo):
        mail = expected["mail"][home.name]
        unread[home.name] = unread.get(home.name, [])[len(mail) :]
        expect(home.lines("recv", "--count", str(len(mail)), "--timeout", "90s"), mail, f"mail to {home.name}")
    ann.start()
    verify_rest(program, expected, unread)


def verify_sender_first(program: Program, archive: Path) -> None:
    """The sender adds to the stored mail before its recipients return."""
    expected = unpack(archive)
    hub, box, ann, ben, cleo, _ = nodes(program)
    for home in (hub, box, ann):
        home.start()
    ann.reach(hub)
    mail = expected["mail"]
    unread = {"ben": mail["ben"], "cleo": [*mail["cleo"], expected["queued"]], "dora": mail["dora"][1:]}
    unread["ben"] = [*unread["ben"], send(ann, ben, "later mail", until="held")]
    start_recipients(program, expected)
    verify_rest(program, expected, unread)


CHECKS = (verify_mail_first, verify_sender_first)
