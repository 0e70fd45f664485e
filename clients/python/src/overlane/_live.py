"""Live messages, which are never stored."""

import asyncio
import json
import os
import time
import weakref
from collections import OrderedDict, deque
from collections.abc import Callable, Generator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Generic, Protocol, Self, TypeVar

from ._api import DAEMON_GONE, RECONNECT_SECONDS, closed
from ._records import Body, OverlaneError, encode

if TYPE_CHECKING:
    from ._session import Session

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

PATH = "/v1/live"
BODY_MAX_BYTES = 16 << 10
# A listener keeps this many messages of each sender, and this many sends to each destination can wait for the daemon.
MESSAGES_MAX = 64
# The most that a listener keeps of all senders together.
LISTENER_MAX_BYTES = 64 << 20
MESSAGE_OVERHEAD_BYTES = 512
# A listener remembers its position in the streams of this many senders.
SENDERS_MAX = 8192
# After the event loop has been blocked this long, a reader first waits until no more messages arrive for a moment.
BLOCKED_SECONDS = 0.05
QUIET_SECONDS = 0.005
CATCH_UP_MAX_SECONDS = 0.25
# A send that has waited this long for the daemon is dropped, unless it is the newest.
STALE_SECONDS = 1
# How long the daemon waits for a destination's answer.
REACH_SECONDS = 6
# Keeps a proxy from closing a silent stream.
HEARTBEAT = "15s"


@dataclass(slots=True)
class LiveMessage:
    """A message that was never stored. It needs no acknowledgement."""

    body: bytes
    sender: str
    """The sender's DID, which the node has verified."""
    missed: int | None
    """How many messages of this sender in this namespace were dropped since the previous one that this listener got.

    It is None if that is unknown, as after a restart of the sender.
    """
    sender_name: str | None = None
    sender_published_name: str | None = None
    """The name that the overlay's owner has published for the sender. It grants nothing."""

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8."""
        return self.body.decode()


# A stream, and an index in it.
Position = tuple[int, int]


class Newest:
    """Keeps the newest messages of each sender. It counts `missed` from their positions, which outlast the daemon."""

    def __init__(self, *, latest: bool = False) -> None:
        self._kept = 1 if latest else MESSAGES_MAX
        # No queue is empty. The first sender has the next turn.
        self._senders: OrderedDict[str, deque[tuple[LiveMessage, Position]]] = OrderedDict()
        self._bytes = 0
        # Where each sender's next message would have missed nothing, if that is known. The least recent comes first.
        self._expected: OrderedDict[str, Position | None] = OrderedDict()
        # Whether a sender that is not listed there may have had messages of which the daemon's count knows nothing.
        self._has_gap = False

    def push(self, report: dict[str, Any]) -> None:
        sender, missed, index = report["from"], report["missed"], report["index"]
        if sender not in self._expected:
            is_known = missed is not None and (missed == index or not self._has_gap)
            self._expect(sender, (report["stream"], index - missed) if is_known else None)
        body = bytes.fromhex(report["hex"]) if report["text"] is None else report["text"].encode()
        message = LiveMessage(body, sender, None, report.get("from_name"), report.get("from_published_name"))
        waiting = self._senders.setdefault(sender, deque())
        waiting.append((message, (report["stream"], index)))
        self._bytes += len(body) + MESSAGE_OVERHEAD_BYTES
        if len(waiting) > self._kept:
            self._take(waiting)
        if self._bytes > LISTENER_MAX_BYTES:
            self._make_room()

    def interrupt(self) -> None:
        self._has_gap = True

    def clear(self) -> None:
        self._senders.clear()
        self._bytes = 0

    def _expect(self, sender: str, position: Position | None) -> None:
        self._expected[sender] = position
        if len(self._expected) > SENDERS_MAX:
            self._expected.popitem(last=False)
            self._has_gap = True

    def _take(self, waiting: deque[tuple[LiveMessage, Position]]) -> tuple[LiveMessage, Position]:
        message, position = waiting.popleft()
        self._bytes -= len(message.body) + MESSAGE_OVERHEAD_BYTES
        return message, position

    def _make_room(self) -> None:
        """Keeps only the newest message of as many senders as it takes. After that, the first senders lose that too."""
        for waiting in self._senders.values():
            if self._bytes <= LISTENER_MAX_BYTES:
                return
            while len(waiting) > 1:
                self._take(waiting)
        while self._bytes > LISTENER_MAX_BYTES:
            self._take(self._senders.popitem(last=False)[1])

    def pop(self) -> LiveMessage | None:
        if not self._senders:
            return None
        sender, waiting = self._senders.popitem(last=False)
        message, (stream, index) = self._take(waiting)
        if waiting:
            self._senders[sender] = waiting
        expected = self._expected.pop(sender, None)
        if expected and expected[0] == stream and expected[1] <= index:
            message.missed = index - expected[1]
        self._expect(sender, (stream, index + 1))
        return message


@dataclass(frozen=True, slots=True)
class Target:
    """An HTTP route for live messages, with the parameters that select one destination and one namespace."""

    path: str
    query: tuple[tuple[str, str], ...]


@dataclass(slots=True)
class Route:
    """The sends to one destination in one namespace."""

    target: Target
    waiting: deque["Send"] = field(default_factory=deque)
    skipped: int = 0


@dataclass(slots=True, eq=False)
class Send:
    route: Route
    body: bytes
    called_at: float
    result: asyncio.Future[None]


class LiveMessages:
    """The live messages of one session. Sends take turns, since separate connections could overtake each other."""

    def __init__(self, session: "Session") -> None:
        self._session = session
        self._sends: OrderedDict[Send, None] = OrderedDict()
        # Those that have waiting or skipped sends.
        self._routes: dict[Target, Route] = {}
        self._draining: asyncio.Task[None] | None = None
        self.streams: set[Stream[Any]] = set()

    async def send(self, target: Target, body: Body) -> None:
        data = encode(body)
        if len(data) > BODY_MAX_BYTES:
            cause = f"the body has {len(data)} bytes, and a live message holds at most {BODY_MAX_BYTES}"
            raise OverlaneError("live/too_large", "usage", f"{cause}; send it as an ordinary message")
        await self._submit(target, data)

    async def reach(self, target: Target) -> Any:
        # The route has no `wait`, but the call's time limit must allow for it.
        query = {**dict(target.query), "reach": True, "wait": None}
        return await self._session.api.call("POST", target.path, query, wait=REACH_SECONDS)

    def _submit(self, target: Target, body: bytes) -> asyncio.Future[None]:
        route = self._routes.setdefault(target, Route(target))
        send = Send(route, body, time.monotonic(), asyncio.Future())
        self._sends[send] = None
        route.waiting.append(send)
        if len(route.waiting) > MESSAGES_MAX:
            self._skip(route)
        if not self._draining or self._draining.done():
            self._draining = asyncio.create_task(self._drain())
        return send.result

    def _take(self, route: Route) -> Send:
        send = route.waiting.popleft()
        del self._sends[send]
        return send

    def _skip(self, route: Route) -> None:
        route.skipped += 1
        _settle(self._take(route), None)

    async def _drain(self) -> None:
        while self._sends:
            oldest = next(iter(self._sends))
            route = oldest.route
            is_stale = len(route.waiting) > 1 and time.monotonic() - oldest.called_at > STALE_SECONDS
            if is_stale or oldest.result.cancelled():
                self._skip(route)
                continue
            send = self._take(route)
            try:
                _settle(send, await self._post(send))
            finally:
                # The application has cancelled this task if the send is not settled.
                send.result.cancel()
            if not route.waiting and not route.skipped:
                del self._routes[route.target]

    async def _post(self, send: Send) -> Exception | None:
        route = send.route
        skipped, route.skipped = route.skipped, 0
        query = {**dict(route.target.query), "skipped": skipped or None}
        try:
            await self._session.api.call("POST", route.target.path, query, send.body)
        except Exception as error:
            # The daemon has not learnt the count.
            if isinstance(error, OverlaneError) and error.code == "api/not_running":
                route.skipped += skipped
            return error
        return None

    async def close(self) -> None:
        """Ends the listeners, and passes the waiting sends to the daemon."""
        tasks = [stream.task for stream in self.streams]
        for stream in self.streams:
            stream.close()
        await asyncio.gather(*tasks, *filter(None, [self._draining]), return_exceptions=True)


def _settle(send: Send, error: Exception | None) -> None:
    if send.result.done():
        return
    if error:
        send.result.set_exception(error)
    else:
        send.result.set_result(None)


class Buffer(Protocol[T_co]):
    """What a stream has read, and the application has not."""

    def push(self, report: dict[str, Any]) -> None: ...

    def interrupt(self) -> None:
        """The connection to the daemon has ended."""

    def pop(self) -> T_co | None: ...

    def clear(self) -> None: ...


class Stream(Generic[T]):
    """Reads the lines of a route as they arrive, whether or not the application keeps up."""

    def __init__(self, session: "Session", target: Target, buffer: Buffer[T]) -> None:
        self._session, self._target = session, target
        self.process = os.getpid()
        self._buffer = buffer
        # When the event loop last ran this stream, and how many chunks it has read.
        self._ran_at = time.monotonic()
        self._chunks = 0
        self.has_listened = False
        self.error: Exception | None = None
        self.changed = asyncio.Event()
        self.task = asyncio.create_task(self._run())
        self.task.add_done_callback(self._end)
        session.live.streams.add(self)

    def _end(self, _: object) -> None:
        self._session.live.streams.discard(self)
        self.changed.set()

    async def _run(self) -> None:
        while True:
            try:
                await self._read()
            except Exception as error:
                is_gone = isinstance(error, OverlaneError) and error.code in DAEMON_GONE
                if not is_gone or not self.has_listened or self._session.gone_for_good():
                    self.error = error
                    return
            self._buffer.interrupt()
            self.changed.set()
            # The daemon has stopped, or the token was replaced. The next call finds out which.
            await asyncio.sleep(RECONNECT_SECONDS)

    async def _read(self) -> None:
        query = {**dict(self._target.query), "heartbeat": HEARTBEAT}
        async with self._session.api.stream("GET", self._target.path, query) as response:
            self.has_listened = True
            self.changed.set()
            rest = b""
            async for chunk in response.content.iter_any():
                self._ran_at = time.monotonic()
                self._chunks += 1
                *lines, rest = (rest + chunk).split(b"\n")
                for line in filter(None, lines):
                    self._buffer.push(json.loads(line))
                    self.changed.set()

    async def next_change(self) -> None:
        self.changed.clear()
        await self.changed.wait()

    async def ready(self) -> None:
        while not self.has_listened:
            if self.task.done():
                raise self.error or closed()
            await self.next_change()

    async def _catch_up(self) -> None:
        """While the application has blocked the event loop, newer messages have waited in the socket and the daemon."""
        now = time.monotonic()
        blocked = now - self._ran_at
        await asyncio.sleep(0)
        if blocked < BLOCKED_SECONDS:
            return
        until, chunks = now + min(blocked / 4, CATCH_UP_MAX_SECONDS), None
        while chunks != self._chunks and time.monotonic() < until:
            chunks = self._chunks
            await asyncio.sleep(QUIET_SECONDS)
        self._ran_at = time.monotonic()

    async def receive(self, wait: float | None) -> T | None:
        if self.process != os.getpid():
            raise OverlaneError("node/closed", "usage", "a forked process inherits no listener; start a new one")
        await self._catch_up()
        item = None
        with suppress(TimeoutError):
            async with asyncio.timeout(wait):
                while not (item := self._buffer.pop()) and not self.task.done():
                    await self.next_change()
        if not item and self.error:
            raise self.error
        return item

    def close(self) -> None:
        self._buffer.clear()
        self.task.cancel()

    def close_from_any_thread(self) -> None:
        if self.process == os.getpid():
            # The loop may have ended.
            with suppress(RuntimeError):
                self.task.get_loop().call_soon_threadsafe(self.close)


class Reader(Generic[T]):
    """The application's end of a stream."""

    def __init__(self, stream: Stream[T]) -> None:
        self._stream = stream
        # A loop that ends with `break` need not close its reader.
        weakref.finalize(self, stream.close_from_any_thread).atexit = False

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await self._stream.ready()
        return self

    async def __aexit__(self, *_: Any) -> None:
        self._stream.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if item := await self._stream.receive(None):
            return item
        raise StopAsyncIteration


class AsyncLiveListener(Reader[LiveMessage]):
    """Yields live messages in `async for`, until it or its node is closed. It outlasts restarts of the daemon.

    It keeps the newest 64 messages of each sender, or with `latest` only one, and senders take turns. Awaiting it, or
    entering it with `async with`, waits as `ready` does.
    """

    async def ready(self) -> Self:
        """Waits until the listener is in effect. It gets no message that arrived before that."""
        return await self

    async def receive(self, *, wait: float | None = None) -> LiveMessage | None:
        """Returns the next message, or None after `wait` or once the listener is closed. By default it has no limit."""
        return await self._stream.receive(wait)

    def close(self) -> None:
        """Stops listening."""
        self._stream.close_from_any_thread()


class AsyncLive:
    """The live messages of one namespace. Each arrives at most once and in order, or is dropped and counted."""

    namespace: str

    def __init__(self, session: Callable[[], "Session"], namespace: str) -> None:
        if not isinstance(namespace, str):
            raise TypeError('live takes a namespace, as in live("pose")')
        self._session, self.namespace = session, namespace

    async def send(self, to: str, body: Body) -> None:
        """Sends up to 16 KiB, and never waits for the destination. Concurrent calls keep their order.

        Raises for bad input, or if the destination is known to refuse this node or this namespace (`live/refused`).
        """
        await self._session().live.send(self._target(to), body)

    async def reach(self, to: str) -> str:
        """Returns the destination's DID once it has answered.

        Raises `live/offline` or `live/refused`.
        """
        return str((await self._session().live.reach(self._target(to)))["reached"])

    def listen(self, *, latest: bool = False) -> AsyncLiveListener:
        """Starts a listener, which gets every message. With `latest`, a slow one gets only each sender's newest."""
        target = Target(PATH, (("namespace", self.namespace),))
        return AsyncLiveListener(Stream(self._session(), target, Newest(latest=latest)))

    def _target(self, to: str) -> Target:
        return Target(PATH, (("to", to), ("namespace", self.namespace)))
