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
from typing import TYPE_CHECKING, Any, Self

from ._api import DAEMON_GONE, RECONNECT_SECONDS, closed
from ._records import Body, OverlaneError, encode

if TYPE_CHECKING:
    from ._session import Session

PATH = "/v1/live"
BODY_MAX_BYTES = 16 << 10
# A listener keeps this many messages of each sender, and this many sends to each destination can wait for the daemon.
MESSAGES_MAX = 64
# The most that a listener keeps of all senders together.
LISTENER_MAX_BYTES = 64 << 20
MESSAGE_OVERHEAD_BYTES = 512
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
    missed: int
    """How many messages of this sender in this namespace were dropped since the previous one that this listener got."""
    sender_name: str | None = None
    sender_published_name: str | None = None
    """The name that the overlay's owner has published for the sender. It grants nothing."""

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8."""
        return self.body.decode()


def _parse(line: bytes) -> LiveMessage:
    report = json.loads(line)
    body = bytes.fromhex(report["hex"]) if report["text"] is None else report["text"].encode()
    names = report.get("from_name"), report.get("from_published_name")
    return LiveMessage(body, report["from"], report["missed"], *names)


class Newest:
    """Keeps the newest messages of each sender, and adds those that it drops to the next one's `missed`."""

    def __init__(self) -> None:
        # No queue is empty. The first sender has the next turn.
        self._senders: OrderedDict[str, deque[LiveMessage]] = OrderedDict()
        self._bytes = 0

    def push(self, message: LiveMessage) -> None:
        waiting = self._senders.setdefault(message.sender, deque())
        waiting.append(message)
        self._bytes += len(message.body) + MESSAGE_OVERHEAD_BYTES
        if len(waiting) > MESSAGES_MAX:
            self._drop_oldest(waiting)
        if self._bytes > LISTENER_MAX_BYTES:
            self._make_room()

    def _drop_oldest(self, waiting: deque[LiveMessage]) -> None:
        oldest = waiting.popleft()
        waiting[0].missed += oldest.missed + 1
        self._bytes -= len(oldest.body) + MESSAGE_OVERHEAD_BYTES

    def _make_room(self) -> None:
        """Keeps only the newest message of as many senders as it takes. After that, the first senders lose that too."""
        for waiting in self._senders.values():
            if self._bytes <= LISTENER_MAX_BYTES:
                return
            while len(waiting) > 1:
                self._drop_oldest(waiting)
        while self._bytes > LISTENER_MAX_BYTES:
            self.pop()

    def pop(self) -> LiveMessage | None:
        if not self._senders:
            return None
        sender, waiting = self._senders.popitem(last=False)
        message = waiting.popleft()
        self._bytes -= len(message.body) + MESSAGE_OVERHEAD_BYTES
        if waiting:
            self._senders[sender] = waiting
        return message


@dataclass(slots=True)
class Route:
    """The sends to one destination in one namespace."""

    to: str
    namespace: str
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
        self._routes: dict[tuple[str, str], Route] = {}
        self._draining: asyncio.Task[None] | None = None
        self.streams: set[Stream] = set()

    def submit(self, to: str, namespace: str, body: bytes) -> asyncio.Future[None]:
        route = self._routes.setdefault((to, namespace), Route(to, namespace))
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
                del self._routes[route.to, route.namespace]

    async def _post(self, send: Send) -> Exception | None:
        route = send.route
        skipped, route.skipped = route.skipped, 0
        query = {"to": route.to, "namespace": route.namespace, "skipped": skipped or None}
        try:
            await self._session.api.call("POST", PATH, query, send.body)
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


class Stream:
    """Reads a listener's messages as they arrive, whether or not the application keeps up."""

    def __init__(self, session: "Session", namespace: str) -> None:
        self._session, self._namespace = session, namespace
        self.process = os.getpid()
        self.messages = Newest()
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
            # The daemon has stopped, or the token was replaced. The next call finds out which.
            await asyncio.sleep(RECONNECT_SECONDS)

    async def _read(self) -> None:
        query = {"namespace": self._namespace, "heartbeat": HEARTBEAT}
        async with self._session.api.stream("GET", PATH, query) as response:
            self.has_listened = True
            self.changed.set()
            rest = b""
            async for chunk in response.content.iter_any():
                *lines, rest = (rest + chunk).split(b"\n")
                for line in filter(None, lines):
                    self.messages.push(_parse(line))
                    self.changed.set()

    async def next_change(self) -> None:
        self.changed.clear()
        await self.changed.wait()

    def close(self) -> None:
        self.messages = Newest()
        self.task.cancel()

    def close_from_any_thread(self) -> None:
        if self.process == os.getpid():
            # The loop may have ended.
            with suppress(RuntimeError):
                self.task.get_loop().call_soon_threadsafe(self.close)


class AsyncLiveListener:
    """Yields live messages in `async for`, until it or its node is closed. It outlasts restarts of the daemon.

    It keeps the newest 64 messages of each sender, and senders take turns. Awaiting it, or entering it with
    `async with`, waits as `ready` does.
    """

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        # A loop that ends with `break` need not close its listener.
        weakref.finalize(self, stream.close_from_any_thread).atexit = False

    async def ready(self) -> Self:
        """Waits until the listener is in effect. It gets no message that arrived before that."""
        stream = self._stream
        while not stream.has_listened:
            if stream.task.done():
                raise stream.error or closed()
            await stream.next_change()
        return self

    async def receive(self, *, wait: float | None = None) -> LiveMessage | None:
        """Returns the next message, or None after `wait` or once the listener is closed. By default it has no limit."""
        stream = self._stream
        if stream.process != os.getpid():
            raise OverlaneError("node/closed", "usage", "a forked process inherits no listener; call `listen` again")
        # After the application has blocked the event loop, newer messages wait in the socket.
        await asyncio.sleep(0)
        with suppress(TimeoutError):
            async with asyncio.timeout(wait):
                while not (message := stream.messages.pop()) and not stream.task.done():
                    await stream.next_change()
        if not message and stream.error:
            raise stream.error
        return message

    def close(self) -> None:
        """Stops listening."""
        self._stream.close_from_any_thread()

    def __await__(self) -> Generator[Any, None, Self]:
        return self.ready().__await__()

    async def __aenter__(self) -> Self:
        return await self.ready()

    async def __aexit__(self, *_: Any) -> None:
        self._stream.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> LiveMessage:
        if message := await self.receive():
            return message
        raise StopAsyncIteration


class AsyncLive:
    """The live messages of one namespace. Each arrives at most once and in order, or is dropped and counted."""

    namespace: str

    def __init__(self, session: Callable[[], "Session"], namespace: str) -> None:
        if not isinstance(namespace, str):
            raise TypeError('live takes a namespace, as in live("pose")')
        self._session, self.namespace = session, namespace

    async def send(self, to: str, body: Body) -> None:
        """Sends up to 16 KiB, and never waits for the destination. Concurrent calls keep their order.

        Raises for bad input, or if the destination is known to refuse
        (`live/refused`).
        """
        data = encode(body)
        if len(data) > BODY_MAX_BYTES:
            cause = f"the body has {len(data)} bytes, and a live message holds at most {BODY_MAX_BYTES}"
            raise OverlaneError("live/too_large", "usage", f"{cause}; send it as an ordinary message")
        await self._session().live.submit(to, self.namespace, data)

    async def reach(self, to: str) -> str:
        """Returns the destination's DID once it has answered.

        Raises `live/offline` or `live/refused`.
        """
        api = self._session().api
        # The route has no `wait`, but the call's time limit must allow for it.
        query = {"to": to, "namespace": self.namespace, "reach": True, "wait": None}
        return str((await api.call("POST", PATH, query, wait=REACH_SECONDS))["reached"])

    def listen(self) -> AsyncLiveListener:
        """Starts a listener. Every listener gets every message."""
        return AsyncLiveListener(Stream(self._session(), self.namespace))
