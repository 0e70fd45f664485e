"""Passes messages to a handler, and settles each by its result.

A message is acknowledged only after its handler has returned.
"""

import asyncio
import inspect
import json
import logging
import time
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Self, TypedDict, Unpack

from ._api import Address, Api, duration
from ._records import Message, OverlaneError, Reply, encode, parse_messages

log = logging.getLogger("overlane")

Handler = Callable[[Message], object]

# Inside a handler, this is its worker. A blocking call carries it to the node's thread.
_running: ContextVar["Worker"] = ContextVar("overlane_worker")

RECONNECT_SECONDS = 0.2
REASON_MAX_CHARS = 1000
DAEMON_GONE = {"api/not_running", "api/broken", "api/stopping", "api/standby", "api/no_such_consumer", "node/closed"}


class ConsumeOptions(TypedDict, total=False):
    namespace: str
    """`tele.*` selects `tele` and those below it."""
    sender: str
    unordered: bool
    """Go on with a sender's later messages while one waits for a retry."""
    prefetch: int
    """How many messages are leased and acknowledged together, 1 by default. A crash repeats them all."""


class Retry(Exception):
    """A handler raises this to retry its message after `delay` seconds instead of with backoff. It counts a failure."""

    def __init__(self, delay: float, reason: str = "the handler asked for a retry") -> None:
        super().__init__(delay, reason)
        self.delay, self.reason = delay, reason


class Worker:
    """One consumer. It has its own connections, so it can run on any event loop and be stopped from another."""

    def __init__(
        self, address: Address, gone_for_good: Callable[[], bool], handler: Handler, **options: Unpack[ConsumeOptions]
    ) -> None:
        if unknown := options.keys() - ConsumeOptions.__optional_keys__:
            raise TypeError(f"consume() has no option {', '.join(unknown)}")
        self._address, self._gone_for_good, self._handler, self._options = address, gone_for_good, handler, options
        self._name: str | None = None
        self._stopping = False
        self._handled: list[str] = []

    async def stop(self, api: Api) -> None:
        """Ends the wait on the daemon. Hanging up could lose a response, whose messages would count as failed."""
        self._stopping = True
        if self._name:
            with suppress(OverlaneError):
                await api.call("POST", "/v1/consumer/stop", {"consumer": self._name})

    async def run(self, opened: Callable[[], object]) -> None:
        """Consumes until `stop`. Once it has called `opened`, it outlasts restarts of the daemon."""
        api, options, connected = Api(self._address), self._options, False
        query = {"namespace": options.get("namespace"), "from": options.get("sender")}
        _running.set(self)
        try:
            while not self._stopping:
                try:
                    selection = query | {"unordered": options.get("unordered")}
                    # The leases last as long as this response.
                    async with api.stream("GET", "/v1/consumer", selection) as response:
                        if not (line := await response.content.readline()):
                            raise OverlaneError("api/stopping", "unreachable", "the node is stopping")
                        first, self._name, connected = self._name is None, json.loads(line)["consumer"], True
                        if first:
                            opened()
                        await self._consume(api)
                except OverlaneError as error:
                    if self._name is None or error.code not in DAEMON_GONE or self._gone_for_good():
                        raise
                    if connected:
                        log.warning("the consumer waits for its node: %s", error)
                    connected = False
                    await asyncio.sleep(RECONNECT_SECONDS)
        except OverlaneError as error:
            if self._name:
                log.error("the consumer has stopped: %s", error)
            raise
        finally:
            await api.close()

    async def _consume(self, api: Api) -> None:
        poll = {"consumer": self._name, "max": self._options.get("prefetch", 1), "wait": "1h"}
        # A restart may have interrupted the last acknowledgement.
        await self._ack(api)
        while not self._stopping:
            unread = deque(parse_messages(await api.call("POST", "/v1/receive", poll)))
            leased_at = time.monotonic()
            while unread and not self._stopping:
                message = unread.popleft()
                if message.timeout is not None and time.monotonic() - leased_at >= message.timeout:
                    self._handled.append(message.id)
                # Later messages must wait behind a retry.
                elif not await self._handle(api, message) and not self._options.get("unordered"):
                    break
            await self._ack(api)
            if unread:
                await api.call("POST", "/v1/nack", {"unread": True}, {"ids": [it.lease for it in unread]})

    async def _ack(self, api: Api) -> None:
        if self._handled:
            await api.call("POST", "/v1/ack", None, " ".join(self._handled).encode())
            self._handled.clear()

    async def _handle(self, api: Api, message: Message) -> bool:
        """Returns whether the handler succeeded."""
        try:
            result = self._handler(message)
            if result is not None and inspect.isawaitable(result):
                result = await result
            if message.is_request:
                await self._reply(api, message, result)
            else:
                self._handled.append(message.id)
            return True
        except Retry as retry:
            nack = {"delay": duration(retry.delay), "reason": retry.reason}
        except Exception as error:
            log.exception("attempt %d of message %s failed", message.attempt, message.id)
            nack = {"reason": f"{type(error).__name__}: {error}"}
        nack["reason"] = str(nack["reason"])[:REASON_MAX_CHARS].encode(errors="replace").decode()
        await api.call("POST", "/v1/nack", None, {"ids": [message.lease], **nack})
        return False

    async def _reply(self, api: Api, request: Message, result: object) -> None:
        headers: Mapping[str, str] | None = None
        if isinstance(result, Reply):
            headers, result = result.headers, result.body
        body = b"" if result is None else encode(result)
        try:
            await api.call("POST", "/v1/reply", {"id": request.lease}, body, headers=headers)
        except OverlaneError as error:
            if error.code != "request/not_waiting":
                raise
            log.warning("request %s expired before its reply", request.id)


class AsyncConsumer:
    """A running consumer. Leaving its `async with` block stops it."""

    def __init__(self, api: Api, worker: Worker, task: asyncio.Future[None]) -> None:
        self._api, self._worker, self._task = api, worker, task

    async def wait(self) -> None:
        """Waits until the consumer has stopped, and raises the error that stopped it, if any."""
        await asyncio.shield(self._task)

    async def stop(self) -> None:
        """Lets the handler finish its message, and returns the prefetched ones. The handler may call this too."""
        await self._worker.stop(self._api)
        if _running.get(None) is not self._worker:
            await self.wait()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: Any) -> None:
        await self.stop()
