"""A lock whose lease is a remote object. The column's client owns it.

Invariant: the release hook runs once, after the last holder has gone and the object's running calls have ended.
"""

import asyncio
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from scenarios import Scenario
from stage import HERE, PATIENCE_SECONDS, Stage, unique_address

from overlane import AsyncNode, OverlaneError

LOCK: list[Scenario] = []
LOCK_THROUGH_DAEMON: list[Scenario] = []
scenario = LOCK.append
WAITERS_PER_NODE = 1000
# So many of them ask for a lease. Handing the lock to all in turn would take minutes.
LEASES_PER_NODE = 25
WORK = ["work begins", "work ends"]


def turn(name: str, *events: str) -> list[str]:
    return [f"taken by {name}", *events, f"freed by {name}"]


class Lock:
    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        site = stage.site
        home = stage.directory / "owner" if site.client == "Rust" else site.home
        if site.client == "Rust":
            site._create(home, unique_address())
        commands = {"Rust": [site.rust_worker, "lock-owner"], "Node.js": ["node", str(HERE / "node-lock.mjs")]}
        command = commands.get(site.client, [sys.executable, str(HERE / "python_lock.py"), site.client])
        stage._spawn(command, env=stage.variables | {"OVERLANE_HOME": str(home), "LOCK_NAME": stage.namespace})
        stage.expect("ticket .*\n")
        [self.ticket] = re.findall("(?m)^ticket (.*)", stage.log())
        self.objects = site.peer().node.objects
        self.remote = self.objects.redeem(self.ticket)
        self.acquire = self.remote.acquire.with_timeout(PATIENCE_SECONDS)

    def history(self) -> list[str]:
        """Everything that has happened before one more holder gets the lock."""
        with self.acquire("last"):
            return re.findall("(?m)^lock (.*)", self.stage.log())[:-1]

    def expect_held_during_work(self) -> None:
        self.stage.expect("lock work begins")
        with suppress(OverlaneError):
            self.acquire.with_timeout(0.5)("second")
        self.stage.expect("waiting second")
        self.stage.release()
        self.stage.expect("lock freed by second")
        assert self.history() == turn("first", *WORK) + turn("second")


def fails(call: Callable[..., object], *arguments: object) -> bool:
    try:
        call(*arguments)
    except OverlaneError as error:
        return error.code in ("refs/refused", "refs/undeliverable")
    return False


@scenario
def lock_is_released_during_its_call(stage: Stage) -> None:
    lock = Lock(stage)
    with lock.acquire("first") as lease:
        lease.work.notify()
    lock.expect_held_during_work()


@scenario
def lock_is_revoked_during_its_call(stage: Stage) -> None:
    lock = Lock(stage)
    with lock.acquire("first") as lease:
        lease.work.notify()
        stage.expect("lock work begins")
        lock.remote.revoke(lease)
        lock.expect_held_during_work()


@scenario
def lock_is_taken_by_its_publisher(stage: Stage) -> None:
    lock = Lock(stage)
    lock.remote.take.notify(lock.ticket)
    lock.expect_held_during_work()


@scenario
def lock_is_in_an_unsendable_result(stage: Stage) -> None:
    lock = Lock(stage)
    assert fails(lock.remote.dated, "first")
    # The node refuses the first size, and a client the second.
    for size in 63_000, 100_000:
        assert fails(lock.remote.padded.with_timeout(PATIENCE_SECONDS), "first", size)
    assert lock.history() == turn("first") * 3


@scenario
def lock_outlasts_waiters_that_time_out(stage: Stage) -> None:
    async def give_up(home: Path) -> None:
        async with AsyncNode(home, start=False, program=stage.site.program) as node:
            remote = await node.objects.redeem(lock.ticket)
            calls = [remote.wait.with_timeout(3)() for _ in range(WAITERS_PER_NODE - LEASES_PER_NODE)]
            calls += [remote.acquire.with_timeout(3)("waiter") for _ in range(LEASES_PER_NODE)]
            for error in await asyncio.gather(*calls, return_exceptions=True):
                assert isinstance(error, OverlaneError) and error.code == "refs/timeout", error

    lock = Lock(stage)
    stage.release()
    with lock.acquire("first") as lease:
        for site in stage.site, stage.site.peer():
            asyncio.run(give_up(site.home))
        lease.work.with_timeout(PATIENCE_SECONDS)()
    for turns in range(2 * LEASES_PER_NODE):
        stage.expect("lock freed by waiter", turns + 1)
    assert lock.history() == turn("first", *WORK) + turn("waiter") * 2 * LEASES_PER_NODE


@LOCK_THROUGH_DAEMON.append
def lock_outlasts_its_daemon(stage: Stage) -> None:
    lock = Lock(stage)
    with lock.acquire("first") as lease:
        lease.work.notify()
        stage.expect("lock work begins")
        stage.site.kill_daemon()
        stage.site.start_daemon()
        lock.objects.lost(lease)
        lock.expect_held_during_work()


@LOCK_THROUGH_DAEMON.append
def lock_is_served_after_each_stop(stage: Stage) -> None:
    lock = Lock(stage)
    for _ in range(5):
        with stage.node.objects.redeem(lock.ticket).acquire.with_timeout(PATIENCE_SECONDS)("first") as lease:
            stage.site.daemon.terminate()
            stage.site.daemon.communicate()
            stage.node.objects.lost(lease)
        stage.site.start_daemon()
    assert lock.history() == turn("first") * 5
