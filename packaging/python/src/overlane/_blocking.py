"""The blocking client, which runs the asyncio client on a thread of its own."""

import asyncio
import functools
import os
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, Concatenate, ParamSpec, Self, TypeVar, Unpack

from ._api import closed
from ._consumer import AsyncConsumer, ConsumeOptions, Handler
from ._node import AsyncNode, NodeOptions
from ._records import OverlaneError

P = ParamSpec("P")
T = TypeVar("T")


def _run_on_thread(work: Coroutine[Any, Any, None]) -> Future[None]:
    """Runs a coroutine on a new event loop, whose thread does not keep the process alive."""
    done: Future[None] = Future()

    def run() -> None:
        try:
            asyncio.run(work)
        except BaseException as error:
            done.set_exception(error)
        else:
            done.set_result(None)

    threading.Thread(target=run, name="overlane", daemon=True).start()
    return done


def _blocking(
    method: Callable[Concatenate[AsyncNode, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Node", P], T]:
    @functools.wraps(method)
    def call(self: "Node", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._run(method(self._node, *args, **kwargs))

    return call


class Node:
    """Attaches to a home's daemon, or starts one that ends with `close` or with this process.

    Any thread may use it; a forked process needs its own. A peer is a contact's name, a DID or `self`.
    Durations are seconds.
    """

    def __init__(self, home: str | os.PathLike[str] | None = None, **options: Unpack[NodeOptions]) -> None:
        self._node = AsyncNode(home, **options)
        self._process, self._closed, self._finish = os.getpid(), False, asyncio.Event()
        self._lock = threading.Lock()
        loop: Future[asyncio.AbstractEventLoop] = Future()

        async def serve() -> None:
            loop.set_result(asyncio.get_running_loop())
            await self._finish.wait()
            # Closing has failed every call in progress. Their callers get that error rather than a cancellation.
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)

        self._served = _run_on_thread(serve())
        self._loop = loop.result()
        try:
            self._run(self._node.open())
        except BaseException:
            self.close()
            raise

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        if self._process != os.getpid():
            work.close()
            raise OverlaneError("node/closed", "usage", "a forked process must create its own Node")
        with self._lock:
            if self._closed:
                work.close()
                raise closed()
            result = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return result.result()
        finally:
            # After a KeyboardInterrupt, the call must not go on.
            result.cancel()

    def close(self) -> None:
        """Stops the consumers, and the daemon if this object started it."""
        if self._closed or self._process != os.getpid():
            return
        try:
            self._run(self._node.close())
        finally:
            with self._lock:
                if not self._closed:
                    self._closed = True
                    self._loop.call_soon_threadsafe(self._finish.set)
        self._served.result()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: Any) -> None:
        self.close()

    @property
    def did(self) -> str:
        """This node's address. An application's token cannot read it."""
        return self._node.did

    def consume(self, handler: Handler, **options: Unpack[ConsumeOptions]) -> "Consumer":
        """Starts a thread that calls `handler` with one message at a time.

        A return acknowledges the message, and the value is the reply if it is a request. An exception is logged,
        and the message is retried with backoff until it is parked. The thread outlasts restarts of the daemon.
        """
        done: list[Future[None]] = []

        def spawn(work: Coroutine[Any, Any, None]) -> asyncio.Future[None]:
            done.append(_run_on_thread(work))
            return asyncio.wrap_future(done[0])

        return Consumer(self, self._run(self._node._consume(spawn, handler, **options)), done[0])

    status = _blocking(AsyncNode.status)
    send = _blocking(AsyncNode.send)
    send_many = _blocking(AsyncNode.send_many)
    send_batch = _blocking(AsyncNode.send_batch)
    send_status = _blocking(AsyncNode.send_status)
    cancel = _blocking(AsyncNode.cancel)
    resend = _blocking(AsyncNode.resend)
    request = _blocking(AsyncNode.request)
    receive = _blocking(AsyncNode.receive)
    ack = _blocking(AsyncNode.ack)
    nack = _blocking(AsyncNode.nack)
    extend = _blocking(AsyncNode.extend)
    reply = _blocking(AsyncNode.reply)
    contacts = _blocking(AsyncNode.contacts)
    add_contact = _blocking(AsyncNode.add_contact)
    remove_contact = _blocking(AsyncNode.remove_contact)
    block = _blocking(AsyncNode.block)
    unblock = _blocking(AsyncNode.unblock)
    tag = _blocking(AsyncNode.tag)
    untag = _blocking(AsyncNode.untag)
    members = _blocking(AsyncNode.members)
    invite = _blocking(AsyncNode.invite)
    join = _blocking(AsyncNode.join)


class Consumer:
    """A running consumer. Leaving its `with` block stops it."""

    def __init__(self, node: Node, consumer: AsyncConsumer, done: Future[None]) -> None:
        self._node, self._consumer, self._done = node, consumer, done

    def wait(self) -> None:
        """Waits until the consumer has stopped, and raises the error that stopped it, if any."""
        self._done.result()

    def stop(self) -> None:
        """Lets the handler finish its message, and returns the prefetched ones. The handler may call this too."""
        if self._done.done():
            self.wait()
        else:
            self._node._run(self._consumer.stop())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: Any) -> None:
        self.stop()
