"""The tables that need only daemons: a first message, WebSocket links and memory."""

import statistics
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from .harness import (
    PATIENCE_S,
    Daemon,
    Failure,
    Line,
    Setup,
    folder,
    network,
    pair,
    random_file,
    side_by_side,
    wait_until,
)
from .pages import Table, figure

# After this much CPU time, a daemon returns its free memory within SETTLING_S.
WORK_S = 0.6
SETTLING_S = 25


def send(sender: Daemon, receiver: Daemon, count: int, size: int) -> None:
    sender.run("send", receiver.did, "--lines", "--wait", PATIENCE_S, text=f"{'x' * size}\n" * count)


def consume(receiver: Daemon, count: int) -> None:
    words = [str(word) for word in (*receiver.program, "recv", "--count", count, "--timeout", PATIENCE_S)]
    if subprocess.run(words, stdout=subprocess.DEVNULL).returncode:
        raise Failure("some messages did not arrive")


def first_message(setup: Setup) -> Table:
    def visit(server: Daemon, member: Daemon, rtt_s: float) -> float:
        # Each visit starts when both ends are at rest.
        # A member that stops sooner needs two more round trips on its return.
        time.sleep(4 * rtt_s)
        member.stop()
        time.sleep(rtt_s)
        began = time.monotonic()
        member.start()
        with ExitStack() as stack:
            api = member.api(stack)
            path = "outbox/" + api.call("POST", f"messages?to={server.did}", b"hello")["id"]
            wait_until("the message is delivered", lambda: api.call("GET", path)["state"] == "delivered")
        return time.monotonic() - began

    def median_s(rtt_ms: int) -> float:
        with ExitStack() as stack:
            server, member = pair(stack, setup, Line(rtt_ms))
            return statistics.median(visit(server, member, rtt_ms / 1e3) for _ in range(setup.size(3, 1)))

    short_ms, long_ms = 100, 600
    short_s, long_s = side_by_side(median_s, (short_ms, long_ms))
    rows = [
        [f"At a round trip of {short_ms} ms", f"{short_s:.2f} s"],
        [f"At {long_ms} ms", f"{long_s:.2f} s"],
        ["Round trips", f"{(long_s - short_s) * 1e3 / (long_ms - short_ms):.1f}"],
    ]
    return Table(("Measure", "Result"), rows)


def websocket(setup: Setup) -> Table:
    megabytes, small, large = setup.size((200, 50_000, 4_000), (1, 200, 20))

    def costs_us(mode: str) -> list[float]:
        with ExitStack() as stack:
            server, member = pair(stack, setup, None, f"links.websocket={mode}")

            def cpu_us(work: Callable[[], object]) -> float:
                before = server.cpu_seconds() + member.cpu_seconds()
                work()
                return (server.cpu_seconds() + member.cpu_seconds() - before) * 1e6

            def message_us(count: int, size: int) -> float:
                ends = (partial(send, member, server, count, size), partial(consume, server, count))
                return cpu_us(lambda: side_by_side(lambda end: end(), ends)) / count

            ticket = server.share(random_file(stack, setup, megabytes * 1e6))
            fetch_us = cpu_us(lambda: member.run("fetch", ticket, "-o", folder(stack, setup) / "copy"))
            return [fetch_us / megabytes, message_us(large, 16_384), message_us(small, 1024)]

    labels = ("A fetched megabyte", "A message of 16 KiB", "A message of 1 KiB")
    rows = [
        [label, f"{figure(webrtc)} µs", f"{figure(tunnel)} µs", f"{webrtc / tunnel:.1f}"]
        for label, webrtc, tunnel in zip(labels, costs_us("off"), costs_us("always"), strict=True)
    ]
    return Table(("CPU time of both daemons", "WebRTC", "WebSocket", "Ratio"), rows)


def link_memory(setup: Setup) -> Table:
    links = setup.size(24, 2)
    with ExitStack() as stack:
        near, far = network(stack, setup)
        server = Daemon(stack, setup, near)
        invitation = server.invite(links + 1)
        file = random_file(stack, setup, 1 << 20)
        ticket = server.share(file)

        def link() -> Daemon:
            leaf = Daemon(stack, setup, far, "role=leaf", "links.websocket=off", ticket=invitation)
            leaf.greet(server)
            return leaf

        def carry(leaf: Daemon) -> None:
            copies = folder(stack, setup)
            leaf.run("fetch", ticket, "-o", copies / "down")
            server.run("fetch", leaf.share(file), "-o", copies / "up")

        def settled_kib() -> int:
            # Each figure must be without free memory, which a daemon returns only after some work.
            until_s = server.cpu_seconds() + WORK_S
            with ExitStack() as calls:
                api = server.api(calls)
                while server.cpu_seconds() < until_s:
                    api.call("GET", "status")
            time.sleep(setup.size(SETTLING_S, 0))
            return server.anonymous_kib()

        # The first link also pays for all that the server allocates only once.
        carry(link())
        before_kib = settled_kib()
        leaves = [link() for _ in range(links)]
        new_kib = settled_kib()
        for leaf in leaves:
            carry(leaf)
        used_kib = settled_kib()
    states = (("New", new_kib), ("After 1 MiB each way", used_kib))
    return Table(("Link", "Memory"), [[label, f"{figure((kib - before_kib) / links, 2)} KiB"] for label, kib in states])


def memory(setup: Setup) -> Table:
    count = setup.size(18_300, 20)
    with ExitStack() as stack:
        receiver, sender = pair(stack, setup)

        def row(label: str) -> list[str]:
            return [label, *(f"{figure(end.anonymous_kib() / 1024, 2)} MiB" for end in (sender, receiver))]

        rows = [row("Idle")]
        send(sender, receiver, count, 16_384)
        # When one more message is delivered, all before it are.
        sender.run("send", receiver.did, "last", "--wait", PATIENCE_S)
        rows.append(row("300 MB wait in the receive queue"))
        consume(receiver, count + 1)
        time.sleep(setup.size(SETTLING_S, 0))
        rows.append(row(f"{SETTLING_S} s after they were read"))
    return Table(("State", "Sender", "Receiver"), rows)
