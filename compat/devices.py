"""Writes the homes of devices with a released program, and checks that a later program carries on with them.

hub      owns the overlay and a group; has two histories of `pump` in its queue; killed during a suspect's trial
box      the group's second host, with a post that `hub` lacks
sensor   a confined, metered leaf with an unsent message and unsent posts; killed
pump     was reverted to `image`, so one of its messages has moved to another epoch; a later one is pending
image    an older copy of `pump`. It has accepted a message at a used offset, and has not yet noticed
"""

import json
import shutil
import signal
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from harness import TIMEOUT_SECONDS, Home, Program, expect, pack, unpack, wait_for
from harness import WORK_DIR as HOMES_DIR
from queues import Json, await_state, send

WORK_DIR = HOMES_DIR.with_name("overlane-compat-devices")
# Below the ports of scripts/postgres.
PORTS = {"hub": 14471, "box": 14472, "sensor": 14473, "pump": 14474, "api": 14475}
JOBS = ("first job", "second job", "third job")
POSTS = {"hub": 2, "box": 2, "sensor": 3}


def nodes(program: Program) -> list[Home]:
    return [Home(program, name) for name in ("hub", "box", "sensor", "pump", "image")]


def create_overlay(homes: list[Home], ports: dict[str, int]) -> None:
    """Starts an owner, a ring node, a confined and metered leaf, and an ordinary leaf."""
    hub, box, sensor, pump = homes
    for home in homes:
        home("init", "--listen", f"127.0.0.1:{ports[home.name]}", *(["--private"] if home is hub else []))
    for home in (sensor, pump):
        home("config", "set", "role", "leaf")
    sensor("config", "set", "links.metered", "true")
    hub.start()
    for home in (box, sensor, pump):
        home.start()
        home("join", hub("invite", home.name, *(["--confined"] if home is sensor else []))["ticket"], "--wait", "90")
        home.reach(hub)


def send_offline(sender: Home, receiver: Home, text: str) -> Json:
    return {"id": sender("send", receiver.did, text, "--wait", "0")["id"], "text": text}


def revert(program: Program) -> Json:
    hub, box, _, pump, image = nodes(program)
    first = send(pump, hub, "first", until="delivered")
    pump.stop()
    shutil.copytree("pump", "image")
    pump.start()
    lost = send(pump, hub, "lost history", until="delivered")
    for home in (pump, hub, box):
        home.stop()
    shutil.rmtree("pump")
    shutil.copytree("image", "pump")
    pump.start()
    moved = send_offline(pump, hub, "moved")
    hub.start()
    accepted = moved["id"]
    await_state(pump, accepted, "delivered")
    moved["id"] = pump("outbox", "show", accepted)["retried_as"]
    hub.stop()
    pending = send_offline(pump, hub, "pending")
    pump.stop()
    image.start()
    unmoved = send_offline(image, hub, "not yet moved")["id"]
    image.stop()
    return {"received": [first, lost, moved], "pending": pending, "accepted": [accepted, unmoved]}


def await_posts(home: Home, counts: dict[str, int]) -> None:
    """Each post must come once. The confined leaf can read only its own and the owner's."""

    def has_all() -> bool:
        home.run("group", "sync", "team")
        posts = home.posts()
        expect(len(posts), sum(counts.values()), f"number of posts at {home.name}")
        for author, count in counts.items():
            is_hidden = home.name == "sensor" and author not in ("hub", "sensor")
            written = [] if is_hidden else [f"{author} {number}" for number in range(count)]
            found = [post for post in posts if post and post.startswith(author)]
            expect(sorted(found), sorted(written), f"posts of {author} at {home.name}")
        return True

    wait_for(f"the posts at {home.name}", has_all)


def create_group(program: Program) -> None:
    hub, box, sensor, *_ = nodes(program)
    hub("group", "create", "team")
    tickets = {box: hub.text("group", "invite", "team", box.key, "--host")}
    tickets[sensor] = hub.text("group", "invite", "team", sensor.key)
    for home, ticket in tickets.items():
        home("group", "join", ticket)
        wait_for(f"the group key at {home.name}", partial(home, "group", "sync", "team"))
    for home in (hub, box, sensor):
        home("group", "post", "team", f"{home.name} 0")
    for home in (sensor, box, hub):
        await_posts(home, dict.fromkeys(POSTS, 1))


def group_state(home: Home) -> Json:
    waiting = home("group", "list")["groups"][0]["waiting"]
    return {"log": home.lines("group", "log", "team"), "waiting": waiting}


def post_alone(home: Home) -> Json:
    for number in range(1, POSTS[home.name]):
        home("group", "post", "team", f"{home.name} {number}")
    return group_state(home)


def start_with_api(hub: Home) -> None:
    hub.start("--set", f"api.listen=127.0.0.1:{hub.program.ports['api']}")


def take_jobs(hub: Home, lease: str) -> list[Json]:
    """One call of a batch consumer. Unlike `recv`, it shows how many messages the node leases together."""
    connection = HTTPConnection("127.0.0.1", hub.program.ports["api"], timeout=TIMEOUT_SECONDS)
    headers = {"Authorization": f"Bearer {Path('hub/api.token').read_text().strip()}"}
    connection.request("POST", f"/v1/receive?namespace=jobs&max=10&wait=60s&lease={lease}", headers=headers)
    return list(json.load(connection.getresponse())["messages"])


def create_suspects(hub: Home) -> None:
    for text in JOBS:
        await_state(hub, hub("send", "self", text, "--namespace", "jobs")["id"], "delivered")
    for _ in range(2):
        expect(len(take_jobs(hub, "1s")), len(JOBS), "size of a batch")
    expect(take_jobs(hub, "1h"), [{"text": JOBS[0], "attempt": 3}], "the trial")


def create(program: Program, archive: Path) -> None:
    hub, box, sensor, *_ = nodes(program)
    create_overlay(nodes(program)[:4], program.ports)
    create_group(program)
    send(sensor, hub, "reading", until="delivered")
    hub.drain(1)
    sensor("peer", "add", f"http://127.0.0.1:{program.ports['box']}")
    sensor.stop()
    expected = revert(program)
    sensor.start()
    expected |= {"sensor": post_alone(sensor), "reading": send_offline(sensor, hub, "unsent reading")}
    expect(expected["sensor"]["waiting"], POSTS["sensor"] - 1, "unsent posts")
    sensor.stop(signal.SIGKILL)
    box.start()
    expected["box"] = post_alone(box)
    box.stop()
    start_with_api(hub)
    expected["hub"] = post_alone(hub)
    create_suspects(hub)
    hub.stop(signal.SIGKILL)
    pack(program, archive, expected)


def verify_suspects(hub: Home) -> None:
    trial = take_jobs(hub, "1h")
    expect(trial, [{"text": JOBS[0], "attempt": 4}], "the trial after a crash")
    hub("ack", trial[0]["id"])
    expect(hub.drain(2, "--namespace", "jobs"), [{"text": text, "attempt": 3} for text in JOBS[1:]], "other suspects")


def verify_histories(program: Program, expected: Json) -> None:
    """Without the stored terms, `hub` would take the image's message for a duplicate."""
    hub, _, _, pump, image = nodes(program)
    _, lost, moved = expected["received"]
    expect(hub.drain(3, "--namespace", "text"), expected["received"], "messages of both histories")
    pump.start()
    # Up to 0.11.0, both messages after the rollback were accepted under the id of the lost one.
    accepted, unmoved = expected.get("accepted", [lost["id"]] * 2)
    expect(pump("outbox", "show", accepted), {"state": "delivered", "retried_as": moved["id"]}, "moved message")
    await_state(pump, expected["pending"]["id"], "delivered")
    expect(hub.drain(1), [expected["pending"]], "message after the move")
    pump.stop()
    image.start()
    await_state(image, unmoved, "delivered")
    expect(hub.drain(1), [{"text": "not yet moved"}], "message under a used id")
    image.stop()


def verify_without_hub(program: Program, expected: Json) -> None:
    """The owner is off, so the posts need the second host, and the confinement needs the stored membership."""
    _, box, sensor, *_ = nodes(program)
    for home in (box, sensor):
        home.start()
        expect(group_state(home), expected[home.name], f"group at {home.name}")
        home.stop()
    for home in (box, sensor):
        home.start()
    wait_for("the second host", lambda: sensor("group", "sync", "team", "--host", box.did))
    await_posts(box, POSTS | {"hub": 1})
    send(box, sensor, "command of a member", until="rejected")
    expect(sensor("status")["links"], [{"path": "WebSocket"}], "links of the metered leaf")


def verify(program: Program, archive: Path) -> None:
    expected = unpack(archive)
    hub, box, sensor, *_ = nodes(program)
    start_with_api(hub)
    expect(group_state(hub), expected["hub"], "group at hub")
    verify_suspects(hub)
    verify_histories(program, expected)
    hub.stop()
    verify_without_hub(program, expected)
    hub.start()
    expect(hub.drain(1), [expected["reading"]], "message of the leaf")
    command = send(hub, sensor, "command of the owner", until="delivered")
    expect(sensor.drain(1), [command], "messages of the confined leaf")
    for home in (box, hub, sensor):
        await_posts(home, POSTS)
    for home in (sensor, box, hub):
        home.stop()
        home.lines("store", "verify")
