"""Measures remote objects between two Python processes, each with its own daemon. It needs Linux."""

import argparse
import asyncio
import multiprocessing
import statistics
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable
from multiprocessing.connection import Connection
from pathlib import Path

import overlane

BODY = "x" * 100
IN_FLIGHT = 256
LONE_ROUNDS = 10
LONE_CALLS = 100


def memory() -> list[float]:
    """The anonymous memory of this process and of its daemon, in MB."""
    children = "".join(path.read_text() for path in Path("/proc/self/task").glob("*/children")).split()
    [daemon] = [child for child in children if Path(f"/proc/{child}/comm").read_text() == "overlane\n"]
    reports = [Path(f"/proc/{process}/status").read_text() for process in ("self", daemon)]
    return [int(report.split("RssAnon:")[1].split()[0]) * 1024 / 1e6 for report in reports]


class Root(overlane.Object):
    def echo(self, body: str) -> str:
        return body

    def next(self) -> "Root":
        return Root()

    def memory(self) -> list[float]:
        return memory()


async def serve(home: Path, parent: Connection) -> None:
    async with overlane.AsyncNode(home) as node:
        await node.consume(lambda request: request.body)
        parent.send((await node.invite(), await node.objects.publish("root", Root())))
        await asyncio.to_thread(parent.recv)


def rust_rate(program: str, directory: Path, seconds: int) -> float:
    tickets, arguments = directory / "tickets", [str(directory), "127.0.0.1", f"--seconds={seconds}"]
    with subprocess.Popen([program, "serve", *arguments]) as server:
        try:
            while server.poll() is None and not (tickets.exists() and tickets.stat().st_size):
                time.sleep(0.1)
            report = subprocess.check_output([program, "rate", *arguments], text=True)
        finally:
            server.kill()
    return float(report.split(" calls/s")[0].split()[-1])


async def rate(call: Callable[[], Awaitable[object]], goes_on: Callable[[int, float], bool]) -> float:
    start, calls = time.monotonic(), 0

    async def caller() -> None:
        nonlocal calls
        while goes_on(calls, time.monotonic() - start):
            calls += 1
            await call()

    await asyncio.gather(*(caller() for _ in range(IN_FLIGHT)))
    return calls / (time.monotonic() - start)


async def duration_ms(call: Awaitable[object]) -> float:
    start = time.perf_counter()
    await call
    return (time.perf_counter() - start) * 1000


async def measure(home: Path, invitation: str, ticket: str, options: argparse.Namespace) -> None:
    async with overlane.AsyncNode(home) as node:
        owner, root = await node.join(invitation), await node.objects.redeem(ticket)
        calls, requests = [], []
        for _ in range(LONE_ROUNDS):
            calls += [await duration_ms(root.echo(BODY)) for _ in range(LONE_CALLS)]
            requests += [await duration_ms(node.request(owner, BODY)) for _ in range(LONE_CALLS)]
        call, request = statistics.median(calls), statistics.median(requests)
        print(f"one at a time: call {call:.2f} ms, request {request:.2f} ms, ratio {call / request:.2f}")

        python = await rate(lambda: root.echo(BODY), lambda _, seconds: bool(seconds < options.seconds))
        print(f"{IN_FLIGHT} in flight: Python {python:.0f} calls/s")
        if options.rust:
            rust = await asyncio.to_thread(rust_rate, options.rust, home.parent, options.seconds)
            print(f"{IN_FLIGHT} in flight: Rust {rust:.0f} calls/s, ratio {python / rust:.2f}")

        print("objects returned, calls/s, and MB in the caller, its daemon, the owner and its daemon:")
        step: int = options.objects // 10
        for tenth in range(1, 11):
            speed = await rate(root.next, lambda calls, _: calls < step)
            sizes = memory() + await root.memory()
            print(f"{tenth * step:9} {speed:7.0f}", *(f"{size:7.1f}" for size in sizes), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rust", help="the absolute path of the benchmark program `references`, for Rust's rate")
    parser.add_argument("--seconds", type=int, default=20, help="the duration of each rate")
    parser.add_argument("--objects", type=int, default=1_000_000, help="the number of calls that return an object")
    options, context = parser.parse_args(), multiprocessing.get_context("fork")
    with tempfile.TemporaryDirectory() as directory:
        here, there = context.Pipe()
        owner = context.Process(target=lambda: asyncio.run(serve(Path(directory, "owner"), there)))
        owner.start()
        there.close()
        invitation, ticket = here.recv()
        try:
            asyncio.run(measure(Path(directory, "caller"), invitation, ticket, options))
        finally:
            here.send("stop")
            owner.join()


if __name__ == "__main__":
    main()
