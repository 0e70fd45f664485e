"""The owner in the lock scenarios, with the blocking client or with asyncio."""

import asyncio
import datetime
import inspect
import os
import sys
import threading
from typing import Any

import overlane
from overlane import _runners

IS_BLOCKING = sys.argv[1] == "Python"
# Waiters would need a minute to reach the real limit.
_runners.THREADS_MAX = 40
lock = threading.Lock() if IS_BLOCKING else asyncio.Lock()


def report(line: str) -> None:
    os.write(2, f"{line}\n".encode())


async def finish(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


class Lease(overlane.Object):
    def __init__(self, name: str) -> None:
        self.name = name

    async def work(self) -> None:
        report("lock work begins")
        while not os.path.exists("release"):
            await asyncio.sleep(0.02)
        report("lock work ends")

    def __released__(self) -> None:
        report(f"lock freed by {self.name}")
        lock.release()


class Lock(overlane.Object):
    def __init__(self, objects: Any) -> None:
        self.objects = objects

    async def acquire(self, name: str) -> Lease:
        report(f"waiting {name}")
        await finish(lock.acquire())
        report(f"lock taken by {name}")
        return Lease(name)

    async def wait(self) -> None:
        await finish(lock.acquire())
        lock.release()

    async def padded(self, name: str, size: int) -> object:
        return "x" * size, await self.acquire(name)

    async def dated(self, name: str) -> object:
        return {"date": datetime.date.today(), "leases": [await self.acquire(name)] * 2}

    def revoke(self, lease: Lease) -> object:
        return self.objects.revoke(lease, "expired")

    async def take(self, ticket: str) -> None:
        own = await finish(self.objects.redeem(ticket))
        with await finish(own.acquire("first")):
            await Lease("unshared").work()


async def main() -> None:
    node = overlane.Node(start=False) if IS_BLOCKING else await overlane.AsyncNode(start=False).open()
    report(f"ticket {await finish(node.objects.publish(os.environ['LOCK_NAME'], Lock(node.objects)))}")
    await asyncio.Event().wait()


asyncio.run(main())
