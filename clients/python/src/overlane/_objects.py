"""The public interface of remote objects, for asyncio and in blocking form."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Self, TypeVar, cast

from . import _fork, _values
from ._bridge import Bridge, Handle, Proxy
from ._methods import Object
from ._records import OverlaneError
from ._runners import LoopRunner, ThreadRunner, let_next_call_start
from ._session import Session
from ._values import encode_text

T = TypeVar("T")

# A broadcast skips a listener that is gone or behind, but does not hide these mistakes of its own.
OWN_MISTAKES = ("refs/too_large", "refs/foreign")


async def _within(seconds: float | None, subject: str, work: Awaitable[T]) -> T:
    try:
        async with asyncio.timeout(seconds):
            return await work
    except TimeoutError:
        message = f"{subject} was not answered within {seconds:g} s; it may still run"
    raise OverlaneError("refs/timeout", "unreachable", message)


class AsyncObjects:
    """An `AsyncNode`'s remote objects. Their methods run on its event loop, and may be coroutine functions."""

    def __init__(self, session: Callable[[], Session]) -> None:
        self._session = session
        self._opened: Bridge | None = None
        self._blocking: Objects | None = None

    @property
    def _bridge(self) -> Bridge:
        if self._opened and self._opened.depth != _fork.depth:
            _fork.inherited.append(self._opened)
            self._opened = None
        if not self._opened:
            self._opened = Bridge(self._session(), ThreadRunner() if self._blocking else LoopRunner(), self._wrap)
        return self._opened

    def _wrap(self, handle: Handle) -> Proxy:
        return Remote(self._blocking, handle) if self._blocking else AsyncRemote(self, handle)

    async def _close(self) -> None:
        if self._opened:
            try:
                await self._bridge.close()
            finally:
                self._opened = None

    async def publish(self, name: str, target: Object) -> str:
        """Serves an object until the client closes, and returns its ticket. Call it at every start.

        Earlier tickets and references reach the new object, beginning with the calls that waited for it.
        It fails with `refs/name_in_use` while another program serves the name.
        """
        if not isinstance(target, Object):
            raise TypeError("publish takes an instance of a subclass of overlane.Object")
        return await self._bridge.publish(name, target)

    async def unpublish(self, name: str) -> None:
        """Revokes a published object, and frees its name. Publishing it again gives another ticket."""
        self._bridge.forget(name)
        await self._bridge.control("unpublish", 0, encode_text(name))

    async def redeem(self, ticket: str, *, timeout: float | None = None) -> "AsyncRemote":
        """Exchanges a ticket for its object. After a restart of the daemon, the next call redeems it again."""
        return cast(AsyncRemote, await _within(timeout, "the redemption", self._bridge.redeem(ticket)))

    async def revoke(self, target: Object, reason: str) -> None:
        """Revokes one of this program's objects for good. Running calls finish, and all others fail with `reason`.

        A published object's name stays revoked until `unpublish`.
        """
        if not isinstance(target, Object):
            raise TypeError("revoke takes one of this program's own objects; use release for a remote one")
        await self._bridge.revoke(target, reason)

    def release(self, remote: "AsyncRemote") -> None:
        """Gives up a remote object now, rather than when it is garbage collected."""
        remote._handle.release()

    async def lost(self, remote: "AsyncRemote") -> OverlaneError:
        """Waits until a remote object is revoked, lost or released, and returns the cause."""
        try:
            while True:
                await self._bridge.call("lost", remote, b"", [])
        except OverlaneError as error:
            return OverlaneError(*error.args)


class AsyncRemote(Proxy):
    """Another program's object. Each attribute is an `AsyncMethod`, and handles of one object are equal.

    Leaving its `with` or `async with` block releases it, and so does garbage collection.
    """

    __slots__ = ("_objects",)

    def __init__(self, objects: AsyncObjects, handle: Handle) -> None:
        self._objects, self._handle = objects, handle

    def __getattr__(self, name: str) -> "AsyncMethod":
        if name.startswith("_"):
            raise AttributeError(name)
        return AsyncMethod(self._objects, self, name, None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: Any) -> None:
        self._handle.release()


class AsyncMethod:
    """A remote method. Call it with positional or with keyword arguments, and await its result.

    Without a timeout, a call waits for as long as the owner is offline.
    """

    __slots__ = ("_objects", "_target", "_name", "_timeout")

    def __init__(self, objects: AsyncObjects, target: Proxy, name: str, timeout: float | None) -> None:
        self._objects, self._target, self._name, self._timeout = objects, target, name, timeout

    def _send(self, kind: str, values: tuple[object, ...], keywords: dict[str, object]) -> Awaitable[Any]:
        if values and keywords:
            raise TypeError(f"pass the arguments of {self._name} either all by position or all by keyword")
        value = values[0] if len(values) == 1 else values or keywords or None
        body, slots = _values.encode([self._name], value, len(values) > 1 or bool(keywords))
        work = self._objects._bridge.call(kind, self._target, body, slots)
        return work if self._timeout is None else _within(self._timeout, f'method "{self._name}"', work)

    async def __call__(self, /, *values: object, **keywords: object) -> Any:
        body, slots = await self._send("call", values, keywords)
        try:
            return slots[0] if not body and len(slots) == 1 else _values.decode(body, slots, 1)[0]
        except ValueError as error:
            message = f'unexpected result of method "{self._name}": {error}'
            raise OverlaneError("refs/bad_result", "usage", message) from None

    def with_timeout(self, seconds: float) -> "AsyncMethod":
        """The same method, which gives up with `refs/timeout` after this time. It may still run."""
        return AsyncMethod(self._objects, self._target, self._name, seconds)

    async def notify(self, /, *values: object, **keywords: object) -> None:
        """Makes a one-way call, and returns once it is on this node's disk."""
        await self._send("notify", values, keywords)

    async def try_notify(self, /, *values: object, **keywords: object) -> bool:
        """Makes a one-way call without waiting for room. Returns false if the object is gone or too far behind."""
        try:
            await self._send("try_notify", values, keywords)
        except OverlaneError as error:
            if error.code in OWN_MISTAKES:
                raise
            return False
        return True


class Objects:
    """A `Node`'s remote objects. Their methods run on threads, so guard the state that they share.

    A caller's next call to an object starts when its last has returned, waits for a remote call, or has run for 20 ms.
    """

    def __init__(self, objects: AsyncObjects, run: Callable[..., Any]) -> None:
        self._objects, self._run = objects, run
        objects._blocking = self

    def publish(self, name: str, target: Object) -> str:
        """Serves an object until the client closes, and returns its ticket. Call it at every start."""
        return cast(str, self._run(self._objects.publish(name, target)))

    def unpublish(self, name: str) -> None:
        """Revokes a published object, and frees its name."""
        self._run(self._objects.unpublish(name))

    def redeem(self, ticket: str, *, timeout: float | None = None) -> "Remote":
        """Exchanges a ticket for its object."""
        return cast(Remote, self._run(self._objects.redeem(ticket, timeout=timeout)))

    def revoke(self, target: Object, reason: str) -> None:
        """Revokes one of this program's objects for good. Holders get `reason`."""
        self._run(self._objects.revoke(target, reason))

    def release(self, remote: "Remote") -> None:
        """Gives up a remote object now, rather than when it is garbage collected."""
        remote._handle.release()

    def lost(self, remote: "Remote") -> OverlaneError:
        """Waits until a remote object is revoked, lost or released, and returns the cause."""
        return cast(OverlaneError, self._run(self._objects.lost(cast(AsyncRemote, remote)), let_next_call_start))


class Remote(Proxy):
    """Another program's object. Each attribute is a `Method`, and handles of one object are equal.

    Leaving its `with` block releases it, and so does garbage collection.
    """

    __slots__ = ("_objects",)

    def __init__(self, objects: Objects, handle: Handle) -> None:
        self._objects, self._handle = objects, handle

    def __getattr__(self, name: str) -> "Method":
        if name.startswith("_"):
            raise AttributeError(name)
        return Method(AsyncMethod(self._objects._objects, self, name, None), self._objects._run)


class Method:
    """The blocking form of `AsyncMethod`."""

    def __init__(self, method: AsyncMethod, run: Callable[..., Any]) -> None:
        self._method, self._run = method, run

    def __call__(self, /, *values: object, **keywords: object) -> Any:
        return self._run(self._method(*values, **keywords), let_next_call_start)

    def with_timeout(self, seconds: float) -> "Method":
        """The same method, which gives up with `refs/timeout` after this time. It may still run."""
        return Method(self._method.with_timeout(seconds), self._run)

    def notify(self, /, *values: object, **keywords: object) -> None:
        """Makes a one-way call, and returns once it is on this node's disk."""
        self._run(self._method.notify(*values, **keywords))

    def try_notify(self, /, *values: object, **keywords: object) -> bool:
        """Makes a one-way call without waiting for room. Returns false if the object is gone or too far behind."""
        return bool(self._run(self._method.try_notify(*values, **keywords)))
