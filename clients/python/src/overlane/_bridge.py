"""One process's object session with the daemon, which it opens again after a restart."""

import asyncio
import itertools
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, NoReturn, Self
from weakref import WeakValueDictionary

from . import _fork
from ._api import DAEMON_GONE, GRACE_SECONDS, RECONNECT_SECONDS, closed, log
from ._channel import Channel
from ._exports import Exports
from ._methods import Call, Object
from ._records import OverlaneError
from ._runners import LoopRunner, ThreadRunner
from ._session import Session
from ._values import ByReference, encode_text

REFUSED_RETRY_SECONDS = 2

Result = tuple[bytes, list[Any]]


@dataclass
class _Redeemed:
    """A ticket's object keeps its first identity in later sessions, because a handle's hash must not change."""

    identity: int


class Handle:
    """One mention of another program's object. Its number is valid only on its channel."""

    __slots__ = ("bridge", "channel", "number", "identity", "ticket", "redeemed", "is_released")

    def __init__(self, bridge: "Bridge", number: int, identity: int) -> None:
        self.bridge, self.channel, self.number, self.identity = bridge, bridge.channel, number, identity
        self.ticket: str | None = None
        self.redeemed: _Redeemed | None = None
        self.is_released = False

    def drop(self) -> None:
        channel, self.channel = self.channel, None
        if channel:
            self.bridge.release_soon(channel, self.number)

    def release(self) -> None:
        self.ticket, self.is_released = None, True
        self.drop()

    __del__ = drop


class Proxy(ByReference):
    """The base of `Remote` and `AsyncRemote`."""

    __slots__ = ("_handle", "__weakref__")
    _handle: Handle

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: Any) -> None:
        self._handle.release()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Proxy) and self._handle.identity == other._handle.identity

    def __hash__(self) -> int:
        return hash(self._handle.identity)

    def __copy__(self) -> Self:
        return self

    def __reduce__(self) -> NoReturn:
        raise TypeError("a remote object cannot be pickled or deep-copied; pass its ticket, or pass it in a call")

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._handle.identity:016x}>"


def _disconnected(consequence: str) -> OverlaneError:
    return OverlaneError("refs/disconnected", "unreachable", f"the session with the daemon has ended, so {consequence}")


class Bridge:
    """It belongs to one event loop, but any thread may call `release_soon`."""

    def __init__(self, session: Session, runner: LoopRunner | ThreadRunner, wrap: Callable[[Handle], Proxy]) -> None:
        self.session, self._wrap = session, wrap
        self._loop, self.depth = asyncio.get_running_loop(), _fork.depth
        self.channel: Channel | None = None
        self.published: dict[str, Object] = {}
        self.exports = Exports(runner, self.published)
        # By ticket, and by the identity that the daemon has given it.
        self._redeemed: WeakValueDictionary[str | int, _Redeemed] = WeakValueDictionary()
        self._detached: set[str] = set()
        self._republishing: asyncio.Task[None] | None = None
        self._connecting = asyncio.Lock()
        self._ids = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[tuple[Any, ...]]] = {}
        self._incoming: dict[int, Call] = {}
        self._renewals: dict[Handle, asyncio.Task[None]] = {}
        self._dropped: deque[tuple[Channel, int]] = deque()
        self._is_release_due = self._is_closed = False

    async def _connect(self) -> None:
        async with self.session.api.time_limit(None, 0), self._connecting:
            while not self.channel:
                if self._is_closed:
                    raise closed()
                try:
                    channel = await Channel.open(self.session._address(), self._receive, self._lose)
                    if self._is_closed:
                        channel.abort()
                    else:
                        self.channel = channel
                except OverlaneError as error:
                    if error.code not in DAEMON_GONE or not self.session._restarts():
                        raise
                    await asyncio.sleep(RECONNECT_SECONDS)

    def _lose(self, channel: Channel) -> None:
        if channel is not self.channel:
            return
        self.channel = None
        error = closed() if self._is_closed else _disconnected("a call may or may not have run")
        for id in list(self._waiting):
            self._settle(id, error.args)
        self._incoming.clear()
        self.exports.disconnect()
        self._detached = set(self.published)
        if self._detached and not self._is_closed and (not self._republishing or self._republishing.done()):
            log.warning("lost the daemon; %s will be published again when it is back", ", ".join(self.published))
            self._republishing = self._loop.create_task(self._republish())

    async def _republish(self) -> None:
        delay = RECONNECT_SECONDS
        reported: dict[str, str] = {}
        while self._detached:
            await asyncio.sleep(delay)
            delay = RECONNECT_SECONDS
            for name in list(self._detached):
                try:
                    if name in self._detached:
                        await self.publish(name, self.published[name])
                except OverlaneError as error:
                    if error.code in DAEMON_GONE or error.code == "refs/disconnected":
                        break
                    if reported.get(name) != error.code:
                        log.error("cannot publish %s again: %s", name, error)
                    reported[name], delay = error.code, REFUSED_RETRY_SECONDS
                    if error.code == "refs/revoked":
                        self.forget(name)

    def forget(self, name: str) -> None:
        self.published.pop(name, None)
        self._detached.discard(name)

    async def publish(self, name: str, target: Object) -> str:
        body = encode_text(name)
        await self._connect()
        self._check(target)
        ticket, _ = await self.control("publish", self.exports.mention(target, to_publish=True), body)
        self.published[name] = target
        self._detached.discard(name)
        return ticket.decode()

    async def revoke(self, target: Object, reason: str) -> None:
        body = encode_text(reason)
        names = [name for name, published in self.published.items() if published is target]
        for name in self._detached.intersection(names):
            await self.publish(name, target)
        vars(target)["_overlane_revoked"] = reason
        for number in list(self.exports.numbers_of(target)):
            await self.control("revoke", number, body)
        for name in names:
            self.forget(name)

    async def control(self, kind: str, target: int, body: bytes) -> Result:
        """Makes a request that depends on no other node."""
        if not self.channel:
            await self._connect()
        async with self.session.api.time_limit(None, 0):
            return await self._request(kind, target, body, [])

    async def redeem(self, ticket: str) -> Proxy:
        await self._connect()
        _, slots = await self._request("redeem", 0, encode_text(ticket), [])
        proxy: Proxy = slots[0]
        handle = proxy._handle
        handle.ticket = ticket
        handle.redeemed = handle.redeemed or self._redeemed.get(ticket) or _Redeemed(handle.identity)
        self._redeemed[ticket] = self._redeemed[handle.identity] = handle.redeemed
        handle.identity = handle.redeemed.identity
        return proxy

    async def _renew(self, handle: Handle, ticket: str) -> None:
        # A forked child has not seen its parent's redemptions.
        self._redeemed.setdefault(ticket, handle.redeemed or _Redeemed(handle.identity))
        fresh = (await self.redeem(ticket))._handle
        if not handle.is_released:
            handle.bridge, handle.channel, handle.number, fresh.channel = self, fresh.channel, fresh.number, None

    async def _await_renewal(self, handle: Handle, ticket: str) -> None:
        """Concurrent calls share one redemption, and resume in their order."""

        def finish(renewal: asyncio.Task[None]) -> None:
            # New calls must not pass those that resume in the next turn of the loop.
            self._loop.call_soon(self._renewals.pop, handle)
            if not renewal.cancelled():
                renewal.exception()

        if handle not in self._renewals:
            self._renewals[handle] = self._loop.create_task(self._renew(handle, ticket))
            self._renewals[handle].add_done_callback(finish)
        renewal = self._renewals[handle]
        await asyncio.wait([renewal])
        renewal.result()

    async def call(self, kind: str, target: Proxy, body: bytes, slots: list[ByReference]) -> Result:
        for value in (target, *slots):
            if isinstance(value, Proxy) and (handle := value._handle).ticket:
                if not self.channel or handle.channel is not self.channel or handle in self._renewals:
                    self._check_node(handle)
                    await self._await_renewal(handle, handle.ticket)
        self._send_releases()
        number, *numbers = self._number([target, *slots])
        try:
            return await self._request(kind, number, body, numbers)
        except OverlaneError as error:
            if error.code == "refs/disconnected" and target._handle.ticket and target._handle.number == number:
                target._handle.drop()
            raise

    def _check_node(self, handle: Handle) -> None:
        if handle.bridge._wrap != self._wrap:
            raise OverlaneError("refs/foreign", "usage", "the object came through another client; pass its ticket")

    def _check(self, value: ByReference) -> None:
        if isinstance(value, Object) and value._overlane_revoked is not None:
            raise OverlaneError("refs/revoked", "usage", f"the object was revoked: {value._overlane_revoked}")
        if isinstance(value, Proxy) and (not self.channel or value._handle.channel is not self.channel):
            self._check_node(value._handle)
            if value._handle.is_released:
                raise OverlaneError("refs/reference_not_held", "usage", "this program has released the object")
            raise _disconnected("the object is lost; get it from its owner again")

    def _number(self, values: Sequence[Any]) -> list[int]:
        for value in values:
            self._check(value)
        return [value._handle.number if isinstance(value, Proxy) else self.exports.mention(value) for value in values]

    async def _request(self, kind: str, target: int, body: bytes, slots: list[int]) -> Result:
        if not (channel := self.channel):
            raise _disconnected("nothing was sent")
        id = next(self._ids)
        channel.send(kind, id, target, body, slots, self.exports.is_in_method())
        self._waiting[id] = self._loop.create_future()
        try:
            outcome = await self._waiting[id]
        finally:
            if self._waiting.pop(id, None) and not self._loop.is_closed():
                channel.send("cancel", id, 0, b"", [], False)
        # An exception in the future would form a cycle through its traceback, and delay the release of handles.
        if len(outcome) == 3:
            raise OverlaneError(*outcome)
        return outcome[0], outcome[1]

    def _settle(self, id: int, outcome: tuple[Any, ...]) -> None:
        if (waiting := self._waiting.pop(id, None)) and not waiting.done():
            waiting.set_result(outcome)

    def _receive(self, frame: list[Any]) -> None:
        match frame:
            case ["result", id, body, slots]:
                self._settle(id, (body, [self._resolve(*slot) for slot in slots]))
            case ["call", id, target, body, slots, caller, key, is_repeat]:
                call = self._incoming[id] = Call(caller, key, is_repeat)
                respond = partial(self._respond, self.channel, id)
                self.exports.serve(call, self.exports[target], body, [self._resolve(*slot) for slot in slots], respond)
            case ["released", number, mentions]:
                self.exports.release(number, mentions)
            case ["abandoned", id] if id in self._incoming:
                self._incoming[id].is_abandoned = True
            case ["error", 0, code, _, message] if code not in DAEMON_GONE:
                log.error("the daemon ended the session for objects: %s [%s]", message, code)
            case ["error", id, *error]:
                self._settle(id, tuple(error))

    def _resolve(self, number: int, identity: int) -> ByReference | None:
        if number % 2:
            return self.exports[number]
        if not number:
            return None
        handle = Handle(self, number, identity)
        if redeemed := self._redeemed.get(identity):
            handle.redeemed = redeemed
            handle.identity = redeemed.identity
        return self._wrap(handle)

    def _respond(self, channel: Channel | None, id: int, kind: str, body: bytes, slots: Sequence[ByReference]) -> None:
        if not channel or channel is not self.channel:
            raise _disconnected("the answer is lost")
        channel.send(kind, id, 0, body, self._number(slots), False)
        del self._incoming[id]

    def release_soon(self, channel: Channel, number: int) -> None:
        """A finaliser can interrupt any code on any thread, so this only queues."""
        if channel is self.channel and self.depth == _fork.depth:
            self._dropped.append((channel, number))
            if not self._is_release_due:
                self._is_release_due = True
                with suppress(RuntimeError):
                    self._loop.call_soon_threadsafe(self._send_releases)

    def _send_releases(self) -> None:
        self._is_release_due = False
        while self._dropped:
            channel, number = self._dropped.popleft()
            channel.send("release", 0, number, b"", [], False)

    async def close(self) -> None:
        self._is_closed = True
        if self._republishing:
            self._republishing.cancel()
        try:
            await self.exports.drain(GRACE_SECONDS)
            if channel := self.channel:
                # The daemon hangs up once another program can publish the names.
                channel.send("close", 0, 0, b"", [], False)
                with suppress(TimeoutError):
                    await asyncio.wait_for(channel.ended.wait(), GRACE_SECONDS)
                await self.exports.drain(RECONNECT_SECONDS)
        finally:
            if self.channel:
                self.channel.abort()
                self._lose(self.channel)
            self.exports.close()
