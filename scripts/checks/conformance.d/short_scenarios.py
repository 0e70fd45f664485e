"""Programs that open a node, do one thing and close it, at a round trip of 100 ms from their team.

The team changes while the program's node is off, and each effect is checked after that node has ended.
"""

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import count, islice, pairwise

from stage import PATIENCE_SECONDS, until
from team import Team

import overlane

ShortScenario = Callable[[Team], None]
# This takes several round trips, so a node that closes at once cuts it short.
REPLY_BYTES = 300_000
LIVE_BODY_MAX_BYTES = 16 << 10
# One burst is more than a sender has in flight and waiting, so some of it is dropped.
BURST_MESSAGES = 40
BURST_BODY_BYTES = 4000
# A killed member or host shows within this time, which allows for a busy machine.
KILL_SECONDS = 15 + 3


def expect_message(node: overlane.Node, text: str) -> None:
    messages = node.receive(namespace=text, limit=10, wait=PATIENCE_SECONDS)
    assert [message.text for message in messages] == [text], f"received {messages}"


def join_group(team: Team) -> overlane.Group:
    """The server hosts the group `news`, whose first post the program reads as it joins."""
    team.join()
    group = team.hub.create_group("news")
    ticket = group.invite("app")
    group.post("stale")
    assert "stale" in team.run("hello", f"join-group={ticket}", "last=news")
    return group


def short_join(team: Team) -> None:
    ben = team.admit("ben")
    team.join("send=ben")
    expect_message(ben, "first")


def short_write_by_name(team: Team) -> None:
    team.join()
    newcomer = team.admit("newcomer")
    team.run("hello", "send=newcomer")
    expect_message(newcomer, "hello")


def short_write_to_all(team: Team) -> None:
    former = team.admit("former")
    assert former.did in team.join("all="), "a member was left out after the join"
    team.cli("hub", "member", "remove", "former")
    newcomer = team.admit("newcomer")
    recipients = team.run("hello", "all=")
    assert newcomer.did in recipients, "the newcomer was left out"
    assert former.did not in recipients, "the removed member was addressed"
    expect_message(newcomer, "hello")
    expect_message(team.hub, "hello")


def short_post(team: Team) -> None:
    group = join_group(team)
    team.run("hello", "post=news")
    until(lambda: [post.text for post in group.read()] == ["stale", "hello"], "the post")


def short_read_of_the_last_post(team: Team) -> None:
    join_group(team).post("current")
    posts = team.run("hello", "last=news")
    assert "current" in posts and "stale" not in posts, posts


def short_table(team: Team) -> None:
    """The program reads what has changed while it was off, and its own writes leave before it ends."""
    team.join()
    prices = team.hub.create_table("prices", writers=["app"])
    prices.put_batch({"a": "stale", "b": "stale", "c": "stale"})
    output = team.run("hello", f"join-group={prices.group.invite('app')}", "list=prices")
    assert "c=stale" in output.split(), output
    prices.put("a", "new")
    prices.delete("b")
    output = team.run("hello", "list=prices", "put=prices:d", "delete=prices:c")
    words = [word for word in output.split() if "=" in word or word == "current"]
    assert words == ["current", "a=new", "c=stale"], output
    until(lambda: [entry.text for entry in prices.list().entries] == ["new", "hello"], "the writes")


def short_request(team: Team) -> None:
    team.join()
    team.admit("newcomer").consume(lambda request: request.text.upper(), namespace="hello")
    assert team.run("hello", "request=newcomer").strip() == "HELLO"


def short_reply(team: Team) -> None:
    def is_answered() -> bool:
        try:
            reply = team.hub.request("app", "report", namespace="hello", timeout=PATIENCE_SECONDS)
        except overlane.OverlaneError as error:
            # The caller cannot know when the program begins to receive.
            if error.code in ("request/offline", "request/no_consumer") and not program.done():
                return False
            raise
        assert len(reply.body) == REPLY_BYTES
        return True

    team.join()
    until(lambda: not team.is_online("app"), "the end of the first link")
    with ThreadPoolExecutor() as pool:
        program = pool.submit(team.run, "hello", f"reply={REPLY_BYTES}")
        until(lambda: team.is_online("app"), "the program's link")
        until(is_answered, "the reply")
        program.result()


def short_removal(team: Team) -> None:
    former = team.admit("former")
    team.join()
    team.cli("hub", "member", "appoint", "app")
    team.run("hello", "remove=former")
    until(lambda: (former.did, "removed") in [(each.did, each.state) for each in team.hub.members()], "the removal")


def live_until(listener: overlane.LiveListener, last: str) -> list[overlane.LiveMessage]:
    messages: list[overlane.LiveMessage] = []
    while not messages or messages[-1].text != last:
        message = listener.receive(wait=PATIENCE_SECONDS)
        assert message, f"waited in vain for {last} after {[each.text for each in messages]}"
        messages.append(message)
    return messages


def short_live_send(team: Team) -> None:
    team.join()
    with team.admit("newcomer").live("hello").listen() as listener:
        bodies = ["1", "2", "x" * (LIVE_BODY_MAX_BYTES + 1), "3"]
        output = team.run("hello", "reach=newcomer", *(f"live=newcomer:{body}" for body in bodies))
        assert output.count("live/") == output.count("live/too_large") == 1, output
        messages = [(each.sender_published_name, each.text, each.missed) for each in live_until(listener, "3")]
        assert messages == [("app", "1", 0), ("app", "2", 0), ("app", "3", 0)], messages


def short_live_send_at_once(team: Team) -> None:
    """A message straight after the opening may be dropped. It causes no error, and never overtakes a later one."""
    team.join()
    with team.admit("newcomer").live("hello").listen() as listener:
        steps = ["live=newcomer:1", "live=newcomer:2", "reach=newcomer", "live=newcomer:3", "live=newcomer:4"]
        output = team.run("hello", *steps)
        assert "/" not in output, output
        numbers = [int(each.text) for each in live_until(listener, "4")]
        assert numbers == sorted(set(numbers)) and 3 in numbers, numbers


def short_live_listen(team: Team) -> None:
    team.join()
    live, numbers = team.hub.live("hello"), count()
    with ThreadPoolExecutor() as pool:
        program = pool.submit(team.run, "hello", f"listen={BURST_MESSAGES}")
        while not program.done():
            for number in islice(numbers, BURST_MESSAGES):
                live.send("app", str(number).ljust(BURST_BODY_BYTES))
            time.sleep(0.2)
    lines = [json.loads(line) for line in program.result().splitlines()]
    messages = [(int(line["text"]), line["missed"]) for line in lines]
    assert len(messages) == BURST_MESSAGES, messages
    assert all(missed == later - earlier - 1 for (earlier, _), (later, missed) in pairwise(messages)), messages
    assert any(missed for _, missed in messages), f"nothing was dropped: {messages}"


def join_as(team: Team, group: overlane.Group, name: str) -> tuple[str, overlane.Group]:
    """Starts a member of the group beside the server, and returns its DID and its handle."""
    node = team.admit(name)
    return node.did, node.join_group(group.invite(name))


def expect_change(presence: overlane.Presence, wanted: str, name: str | None, within: float) -> str | None:
    """Skips the changes before the wanted one, in which nobody may leave. Returns its member."""
    deadline = time.monotonic() + within
    while change := presence.receive(wait=max(0, deadline - time.monotonic())):
        if (change.change, change.name) == (wanted, name):
            return change.member
        assert change.change != "left", f"{change} came before {wanted} {name}"
    raise AssertionError(f"no {wanted} {name} within {within} s")


def short_group_live(team: Team) -> None:
    group = join_group(team)
    _, at_ann = join_as(team, group, "ann")
    with group.live("hello").listen() as first, at_ann.live("hello").listen() as second:
        until(lambda: len(group.live("hello").reach()) == 2, "both listeners")
        team.run("hello", "to-group=news")
        for listener in first, second:
            assert [(each.sender_published_name, each.missed) for each in live_until(listener, "hello")] == [("app", 0)]
    with ThreadPoolExecutor() as pool:
        program = pool.submit(team.run, "hello", "from-group=news")
        while not program.done():
            at_ann.live("hello").send("from ann")
            time.sleep(0.1)
    assert json.loads(program.result())["text"] == "from ann"


def short_group_presence(team: Team) -> None:
    """The program watches a member being killed, and then the host, whose restart shows nobody leaving."""
    group = join_group(team)
    (ann, at_ann), (ben, at_ben) = (join_as(team, group, name) for name in ("ann", "ben"))
    with at_ben.presence(), at_ann.presence() as presence, ThreadPoolExecutor() as pool:
        until(lambda: sorted(group.who() or []) == sorted([ann, ben]), "both members")
        expect_change(presence, "current", None, PATIENCE_SECONDS)
        program = pool.submit(team.run, "hello", "watch=news")
        app = expect_change(presence, "joined", "app", PATIENCE_SECONDS)
        team.kill("ben")
        expect_change(presence, "left", "ben", KILL_SECONDS)
        # The same change is still on its way to the program.
        time.sleep(1)
        team.kill("hub")
        killed = time.monotonic()
        expect_change(presence, "unknown", None, KILL_SECONDS)
        time.sleep(max(0, killed + KILL_SECONDS - time.monotonic()))
        team.restart("hub")
        changes = [(line["change"], line.get("member")) for line in map(json.loads, program.result().splitlines())]
        assert sorted(changes[:3]) == sorted(("here", member) for member in (ann, ben, app)), changes
        assert changes[3:] == [("current", None), ("left", ben), ("unknown", None), ("current", None)], changes
        expect_change(presence, "left", "app", PATIENCE_SECONDS)


INTERFACES = ["command", "HTTP", "Rust", "Python", "Node.js", "tab"]
# Each scenario, with the interfaces that have its call.
SHORT_PROGRAMS: dict[ShortScenario, list[str]] = {
    short_join: INTERFACES,
    short_write_by_name: INTERFACES,
    short_write_to_all: ["command", "HTTP", "Rust", "Python", "Node.js"],
    short_post: INTERFACES,
    short_read_of_the_last_post: INTERFACES,
    short_table: INTERFACES,
    short_request: INTERFACES,
    short_reply: INTERFACES,
    short_removal: ["command", "HTTP", "Rust"],
    short_live_send: INTERFACES,
    short_live_send_at_once: INTERFACES,
    short_live_listen: INTERFACES,
    short_group_live: INTERFACES,
    short_group_presence: INTERFACES,
}
