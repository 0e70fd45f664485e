"""The table of live messages: the cost and the age of a sensor's readings."""

import dataclasses
import json
import math
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from .harness import Daemon, Failure, Line, Setup, folder, network, pair, random_file, side_by_side, start
from .pages import Table, figure

READINGS_PER_S = 50

# Only the rows of disk writes gain from a longer run, because those writes are rare.
SHORT_ROW_MAX_S = 60

# The readings of this time are not counted. A fetch fills its path meanwhile.
WARM_UP_S = 5

# A reading that has not arrived after this time counts as dropped.
DRAIN_S = 5


@dataclasses.dataclass(frozen=True)
class Scenario:
    seconds: float
    is_live: bool = True
    is_relayed: bool = False
    line: Line | None = None
    has_fetch: bool = False


@dataclasses.dataclass(frozen=True)
class Outcome:
    """The costs are those of all daemons, for each reading that was sent."""

    written_bytes: float
    cpu_ms: float
    ages_ms: list[float]
    arrived_percent: float

    def age_ms(self, percent: int) -> str:
        return f"{figure(statistics.quantiles(self.ages_ms, n=100, method='inclusive')[percent - 1], 2)} ms"

    def arrived(self) -> str:
        return f"{self.arrived_percent:.1f} %"


def now_us() -> int:
    return time.monotonic_ns() // 1000 % 10**13


def daemons(stack: ExitStack, setup: Setup, scenario: Scenario) -> list[Daemon]:
    """The receiver, the sender, and a relay if there is one."""
    if not scenario.is_relayed:
        return list(pair(stack, setup, scenario.line))
    near, far = network(stack, setup, scenario.line)
    relay = Daemon(stack, setup, near)
    # Leaves never link to each other.
    receiver, sender = (Daemon(stack, setup, far, "role=leaf", ticket=relay.invite()) for _ in range(2))
    sender.greet(receiver)
    return [receiver, sender, relay]


def listen(stack: ExitStack, receiver: Daemon, is_live: bool) -> Iterator[str]:
    """The bodies that arrive, and an empty one after each second of silence. It listens once this returns."""
    api = receiver.api(stack)
    if is_live:
        lines = api.begin("GET", "live?namespace=text&heartbeat=1s")
        return (json.loads(line)["text"] if line.strip() else "" for line in lines)

    def receive() -> Iterator[str]:
        ids = ""
        while True:
            batch = api.call("POST", "receive?wait=1s&max=64&ack=true", ids.encode())["messages"]
            yield from [message["text"] for message in batch] or [""]
            ids = " ".join(message["id"] for message in batch)

    return receive()


def measure(setup: Setup, scenario: Scenario) -> Outcome:
    warm_up_s = setup.size(WARM_UP_S, 1)
    count = round(scenario.seconds * READINGS_PER_S)
    with ExitStack() as stack:
        # It is entered first, so that the daemons end before it waits for the reader.
        pool = stack.enter_context(ThreadPoolExecutor())
        receiver, sender, *_ = nodes = daemons(stack, setup, scenario)
        api = sender.api(stack)
        path = f"{'live' if scenario.is_live else 'messages'}?to={receiver.did}"
        if scenario.is_live:
            api.call("POST", f"{path}&reach=true")
        fetch = None
        if scenario.line and scenario.has_fetch:
            size = scenario.line.mbit * 1e6 / 8 * (warm_up_s + scenario.seconds + 2 * DRAIN_S)
            ticket = sender.share(random_file(stack, setup, size))
            fetch = start(stack, *receiver.program, "fetch", ticket, "-o", folder(stack, setup) / "copy")
        bodies = listen(stack, receiver, scenario.is_live)
        began = time.monotonic()
        counted_from_us = now_us() + warm_up_s * 10**6
        drained_at = math.inf

        def read() -> list[float]:
            ages_ms = []
            for body in bodies:
                if body and int(body) >= counted_from_us:
                    ages_ms.append((now_us() - int(body)) / 1e3)
                if len(ages_ms) == count or time.monotonic() > drained_at:
                    break
            return ages_ms

        def send(numbers: range) -> tuple[int, float]:
            for number in numbers:
                time.sleep(max(0, began + (number + 0.5) / READINGS_PER_S - time.monotonic()))
                api.call("POST", path, b"%013d" % now_us())
            return sum(node.written_bytes() for node in nodes), sum(node.cpu_seconds() for node in nodes)

        reader = pool.submit(read)
        first = warm_up_s * READINGS_PER_S
        try:
            bytes_before, cpu_before = send(range(first))
            bytes_after, cpu_after = send(range(first, first + count))
        finally:
            drained_at = time.monotonic() + DRAIN_S
        if fetch and fetch.poll() is not None:
            raise Failure("the fetch ended before the readings did")
        ages_ms = reader.result()
    if len(ages_ms) < 2:
        raise Failure(f"no readings arrived in {scenario}")
    cpu_ms = (cpu_after - cpu_before) * 1e3 / count
    return Outcome((bytes_after - bytes_before) / count, cpu_ms, ages_ms, 100 * len(ages_ms) / count)


def table(setup: Setup) -> Table:
    long_s = setup.live_seconds
    short_s = min(long_s, SHORT_ROW_MAX_S)

    def together(*scenarios: Scenario) -> list[Outcome]:
        return side_by_side(lambda scenario: measure(setup, scenario), scenarios)

    with ThreadPoolExecutor() as pool:
        disk = pool.submit(together, Scenario(long_s), Scenario(long_s, is_relayed=True))
        live, stored = together(Scenario(short_s), Scenario(short_s, is_live=False))
        lossy, wide, narrow = together(
            Scenario(short_s, line=Line(40, loss_percent=2)),
            Scenario(short_s, line=Line(40, mbit=8), has_fetch=True),
            Scenario(short_s, line=Line(40, mbit=1), has_fetch=True),
        )
        direct, relayed = disk.result()
    if not stored.written_bytes:
        raise Failure(f"Linux counts no disk writes under {setup.work.parent}; give --dir a folder on a disk")
    rows = [
        ["Disk writes for each, direct", f"{direct.written_bytes:,.0f} B", direct.arrived()],
        ["The same through a relay", f"{relayed.written_bytes:,.0f} B", relayed.arrived()],
        ["The same for an ordinary message, direct", f"{figure(stored.written_bytes)} B", stored.arrived()],
        ["CPU time of both daemons for each", f"{live.cpu_ms:.2f} ms", live.arrived()],
        ["The same, over that of an ordinary message", f"{live.cpu_ms / stored.cpu_ms:.2f}", ""],
        ["Age of 99 %, with 2 % loss each way", lossy.age_ms(99), lossy.arrived()],
        ["Median age beside a fetch at 8 Mbit/s", wide.age_ms(50), wide.arrived()],
        ["The same at 1 Mbit/s", narrow.age_ms(50), narrow.arrived()],
    ]
    note = f"The first two rows ran for {long_s:g} s, and the others for {short_s:g} s."
    return Table(("Measure", "Result", "Arrived"), rows, note=note)
