"""Merges concurrent sends to one destination into batches.

One call to a destination is in flight, and the sends that arrive meanwhile form the next. No timer holds a send back.
"""

import asyncio
import copy
import math
from collections import deque
from dataclasses import dataclass
from typing import Any

from ._api import DAEMON_GONE, Api
from ._records import OverlaneError

MERGED_MAX = 256
# A larger body gains little from a batch, and would hold up the other sends.
MERGED_BODY_MAX_BYTES = 32_768


@dataclass(slots=True)
class Send:
    query: dict[str, Any]
    body: bytes
    key: str | None
    headers: dict[str, str]
    wait: float | None
    result: asyncio.Future[Any]
    """The daemon's report, or None when it is the caller's turn to make a call of its own."""

    def fits_batch(self) -> bool:
        if self.wait or self.query["file_name"] is not None or len(self.body) > MERGED_BODY_MAX_BYTES:
            return False
        # A URL and CBOR represent other types differently.
        options = (text for text in (self.key, self.query["namespace"]) if text is not None)
        return all(type(text) is str for text in (*options, *self.headers, *self.headers.values()))

    def entry(self) -> dict[str, object]:
        return {"body": self.body, "key": self.key, "namespace": self.query["namespace"], "headers": self.headers}


class Sends:
    def __init__(self, api: Api) -> None:
        self._api = api
        self._queues: dict[str, deque[Send]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def submit(self, send: Send) -> Any:
        """Returns the daemon's report. The time in the queue counts towards the send's time limit."""
        to = str(send.query["to"])
        if to not in self._queues and send.fits_batch():
            queue = self._queues[to] = deque()
            task = asyncio.create_task(self._drain(to, queue))
            self._tasks.add(task)
            task.add_done_callback(lambda task: self._forget(task, to, queue))
        async with self._api.time_limit(send.wait, len(send.body)):
            if to in self._queues:
                self._queues[to].append(send)
                if report := await send.result:
                    return report
            return await self._post_one(send)

    def _forget(self, task: asyncio.Task[None], to: str, queue: deque[Send]) -> None:
        """The queue remains only if the application has cancelled its task."""
        self._tasks.discard(task)
        if self._queues.get(to) is queue:
            for send in self._queues.pop(to):
                _resolve(send, None)

    async def _drain(self, to: str, queue: deque[Send]) -> None:
        while queue:
            batch = [first := queue.popleft()]
            if not first.fits_batch():
                _resolve(first, None)
                continue
            ttl = first.query["ttl"]
            while queue and len(batch) < MERGED_MAX and queue[0].query["ttl"] == ttl and queue[0].fits_batch():
                batch.append(queue.popleft())
            call = asyncio.create_task(self._post(batch))
            try:
                await asyncio.wait([send.result for send in batch])
            finally:
                # The call ends with its last caller, so it needs no time limit of its own.
                call.cancel()
                for send in batch:
                    send.result.cancel()
        del self._queues[to]

    async def _post(self, batch: list[Send]) -> None:
        batch = [send for send in batch if not send.result.done()]
        try:
            for send, report in zip(batch, await self._reports(batch), strict=True):
                _resolve(send, report)
        except Exception as error:
            if len(batch) > 1 and _queued_nothing(error):
                # Halving finds the sends that are at fault, and keeps the order of the others.
                await self._post(batch[: len(batch) // 2])
                await self._post(batch[len(batch) // 2 :])
                return
            for send in batch:
                if not send.result.done():
                    send.result.set_exception(error if send is batch[0] else copy.copy(error))

    async def _reports(self, batch: list[Send]) -> list[Any]:
        if not batch:
            return []
        if len(batch) == 1:
            return [await self._post_one(batch[0])]
        query = {"to": batch[0].query["to"], "ttl": batch[0].query["ttl"], "statuses": True}
        body = {"messages": [send.entry() for send in batch]}
        return list((await self._api.call("POST", "/v1/messages/batch", query, body, limit=math.inf))["statuses"])

    async def _post_one(self, send: Send) -> Any:
        options = {"key": send.key, "headers": send.headers, "wait": send.wait, "limit": math.inf}
        return await self._api.call("POST", "/v1/messages", send.query, send.body, **options)


def _resolve(send: Send, report: Any) -> None:
    if not send.result.done():
        send.result.set_result(report)


def _queued_nothing(error: Exception) -> bool:
    if isinstance(error, OverlaneError):
        return error.fault in ("usage", "refused_by_bound", "rejected") and error.code not in DAEMON_GONE
    return isinstance(error, UnicodeEncodeError)
