"""Causes each incident on real nodes, checks which alerts fire, and follows their advice.

scripts/checks/ops runs this in namespaces of its own, where it can mount a disk and leaves no process behind.
Its arguments are an empty directory and the name of an incident, or `--list`.
"""

from __future__ import annotations

import http.client
import json
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

from nodes import Node, assert_alerts, scrape, until

TEAM_SIZE = 20
OFFLINE = 'overlane_outbox_destinations{code="delivery/offline"'


def team(work: Path, *names: str) -> list[Node]:
    """A server and its members."""
    server = Node(work / "server").start("--team", "--listen", "127.0.0.1:7420")
    return [server, *(join(server, name) for name in names)]


def join(server: Node, name: str) -> Node:
    """A new member of the server's team."""
    return Node(server.home.with_name(name)).start("--listen", "127.0.0.1:0", server.run("invite", name))


def await_links(node: Node, count: int) -> None:
    """Waits until the node has exactly this many links."""
    until(f"{node.name} has {count} links", lambda: node.metric("overlane_links{") == count)


def healthy_team(work: Path) -> None:
    """Laptops sleep with messages and posts waiting for them, and bounds that refuse nothing are full."""
    server, first = nodes = team(work, "laptop1")
    fill_header_ring(first, server)
    nodes += [join(server, f"laptop{number}") for number in range(2, TEAM_SIZE)]
    awake, sleepers = nodes[1:8], nodes[8:]
    server.run("group", "create", "news")
    for member in (awake[0], sleepers[0]):
        member.run("group", "join", server.run("group", "invite", "news", member.name).split()[0])
    working = scrape(*nodes)

    for laptop in sleepers:
        laptop.send_signal(signal.SIGSTOP)
    await_links(server, len(awake))
    for laptop in sleepers[:3]:
        for sender in (server, awake[0]):
            sender.run("send", laptop.name, "while you slept", "--wait", "0")
    awake[0].run("group", "post", "news", "while you slept")
    for sender in (server, awake[0]):
        until("the laptops count as offline", lambda: sender.metric(OFFLINE) == 3)  # noqa: B023
    asleep = scrape(*nodes)

    for laptop in sleepers:
        laptop.send_signal(signal.SIGCONT)
    for laptop in sleepers:
        until("the laptop has its server again", lambda: not laptop.has_problem("peers"))  # noqa: B023
    for laptop in sleepers[:3]:
        laptop.run("recv", "--count", "2", "--timeout", "180")
    assert_alerts(set(), working, asleep, scrape(*nodes))
    assert [node.metric("overlane_server ") for node in (server, awake[0])] == [1, 0]
    assert server.metric('overlane_bound_refuses{bound="replay_accepted_headers"}') == 0
    assert server.run("bounds").startswith("every limit is less")


def fill_header_ring(sender: Node, receiver: Node) -> None:
    """Fills a bound that refuses nothing past the threshold of the rule. Each message is a transaction of its own."""
    bound = '{bound="replay_accepted_headers"}'
    count = int(receiver.metric(f"overlane_bound_limit{bound}"))
    connection = http.client.HTTPConnection("overlane")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(sender.home / "overlane.sock"))
    for _ in range(count):
        connection.request("POST", f"/v1/messages?to={receiver.name}&alone=true", b"21.5")
        assert "id" in json.load(connection.getresponse())
    connection.close()
    receiver.run("recv", "--count", str(count))
    assert receiver.metric(f"overlane_bound_current{bound}") > 0.9 * count


def dead_server(work: Path) -> None:
    """The members keep their link to each other."""
    server, ann, ben = nodes = team(work, "ann", "ben")
    await_links(ann, 2)
    before = scrape(*nodes)
    server.send_signal(signal.SIGKILL)
    for member in (ann, ben):
        await_links(member, 1)
    ann.assert_listed_everywhere("peers", "127.0.0.1:7420")
    expected = {"OverlaneServerDown on server", "OverlanePeerUnlinked on ann", "OverlanePeerUnlinked on ben"}
    assert_alerts(expected, before, scrape(*nodes))

    assert "the node is not running" in server.run("doctor")
    server.start()
    until("the members have their server again", lambda: not ann.has_problem("peers") and not ben.has_problem("peers"))
    assert_alerts(set(), scrape(*nodes))


def full_disk(work: Path) -> None:
    """A sender waits, which must not suggest a larger queue."""
    disk = work / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g,mode=700", "none", disk], check=True)
    shop = Node(disk / "shop").start("--private")
    depot = Node(work / "depot").start(shop.run("invite", "depot"))
    shop.run("send", "depot", "order 1")
    before = scrape(shop)
    size = shutil.disk_usage(disk).used + 2**20
    subprocess.run(["mount", "-o", f"remount,size={size}", disk], check=True)
    subprocess.run(["dd", "if=/dev/zero", f"of={disk}/fill", "bs=4k"], capture_output=True, check=False)
    until("health fails", lambda: shop.metric("overlane_healthy ") == 0)
    depot.run("send", "shop", "hello", "--wait", "0")
    until("the sender waits", lambda: shop.metric("overlane_queue_blocked_senders ") > 0)
    shop.assert_listed_everywhere("room", "the disk is full")
    assert_alerts({"OverlaneDiskFull on shop"}, before, scrape(shop))

    subprocess.run(["mount", "-o", "remount,size=2g", disk], check=True)
    assert shop.run("recv", "--count", "1", "--timeout", "120") == "hello"
    shop.run("health", "--wait", "120")
    assert_alerts(set(), scrape(shop))


def wrong_clock(work: Path) -> None:
    """The server's clock is an hour ahead, so it refuses its member."""
    server, ann = team(work, "ann")
    before = scrape(server)
    server.stop()
    server.fake_clock("+1h")
    server.start()
    until("the server sees the offset", lambda: server.metric("overlane_clock_offset_seconds ") < -3500)
    server.assert_listed_everywhere("clocks", "behind this clock")
    assert_alerts({"OverlaneClockWrong on server"}, before, scrape(server))

    server.fake_clock("+0")
    ann.run("send", "server", "on time", "--wait", "180")
    until("the clocks agree", lambda: not server.has_problem("clocks"))


def stuck_consumer(work: Path) -> None:
    """A handler never returns."""
    worker = Node(work / "worker")
    worker.fake_clock("+0", monotonic=True)
    worker.start()
    worker.run("send", "self", "job")
    with subprocess.Popen(worker.command("recv", "--exec", "sleep 1000"), stdout=subprocess.DEVNULL) as consumer:
        try:
            until("the job runs", lambda: worker.metric("overlane_queue_leased_messages ") == 1)
            before = scrape(worker)
            worker.fake_clock("+2h", monotonic=True)
            worker.assert_listed_everywhere("consumers", f"pid {consumer.pid}")
            assert_alerts({"OverlaneConsumerStuck on worker"}, before, scrape(worker))
        finally:
            consumer.kill()
    until("the job is returned", lambda: worker.metric("overlane_queue_oldest_lease_seconds ") == 0)
    assert_alerts({"OverlaneMessagesUnread on worker"}, scrape(worker))


def full_server(work: Path) -> None:
    """The server has no room for the mail of a member that is offline."""
    server, ann, ben = team(work, "ann", "ben")
    server.run("config", "set", "inbox.copies", "1")
    server.stop()
    server.start()
    await_links(server, 2)
    ben.stop()
    before = scrape(server)

    def is_declined() -> bool:
        ann.run("send", "ben", "are you there?", "--wait", "3")
        return server.has_problem("copies")

    until("the server declines a mail", is_declined)
    server.assert_listed_everywhere("copies", "had no room")
    assert_alerts({"OverlaneServerFull on server"}, before, scrape(server))

    assert "for ben" in server.run("inbox", "list")
    server.run("config", "set", "inbox.copies", "4096")
    server.stop()
    server.start()
    await_links(server, 1)
    ann.run("send", "ben", "there is room now", "--wait", "10")
    assert_alerts(set(), scrape(server))


def expired_messages(work: Path) -> None:
    """A message outlives its lifetime while its destination is offline."""
    server, ann = team(work, "ann")
    ann.stop()
    before = scrape(server)
    server.attempt("send", "ann", "in time?", "--ttl", "2s", "--wait", "0")
    until("the message expires", lambda: server.has_problem("expired"))
    server.assert_listed_everywhere("expired", "expired or stayed unconfirmed")
    assert_alerts({"OverlaneMessagesExpired on server"}, before, scrape(server))

    assert "expired" in server.run("outbox", "list", "--failed")
    ann.start()
    await_links(server, 1)
    server.run("outbox", "retry", "--to", "ann", "--unconfirmed")
    assert ann.run("recv", "--count", "1", "--timeout", "120") == "in time?"


def refused_devices(work: Path) -> None:
    """A removed laptop that keeps dialling raises nothing, and a single device with a revoked ticket does."""
    server, ann = team(work, "ann")
    before = scrape(server)
    server.run("member", "remove", "ann")
    until("the laptop is refused", lambda: server.has_problem("refused"))
    assert_alerts(set(), before, scrape(server))
    assert_alerts({"OverlaneUnhealthy on ann", "OverlaneAlone on ann", "OverlaneProblem on ann"}, scrape(ann))

    invitation = json.loads(server.run("invite", "ben", "--json"))
    server.run("member", "revoke", invitation["id"])
    Node(work / "ben").attempt("start", "--name", "ben", invitation["ticket"])
    until("the device is refused", lambda: server.metric('overlane_refused_nodes{code="overlay/invitation') == 1)
    assert_alerts({"OverlaneDevicesRefused on server"}, before, scrape(server))


def absent_member(work: Path) -> None:
    """A member that is gone for 60 days is listed, but wakes nobody."""
    server, ann = team(work, "ann")
    ann.stop()
    assert not server.has_problem("absent")
    server.stop()
    server.fake_clock("+60d")
    server.start()
    assert server.metric('overlane_members{state="absent"}') == 1
    server.assert_listed_everywhere("absent", "for 60 days")
    assert_alerts(set(), scrape(server))


INCIDENTS = [
    dead_server,
    full_disk,
    wrong_clock,
    stuck_consumer,
    full_server,
    expired_messages,
    refused_devices,
    absent_member,
    healthy_team,
]

if __name__ == "__main__":
    if sys.argv[1:] == ["--list"]:
        print(*(incident.__name__ for incident in INCIDENTS))
    else:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700", "none", sys.argv[1]], check=True)
        {incident.__name__: incident for incident in INCIDENTS}[sys.argv[2]](Path(sys.argv[1]))
