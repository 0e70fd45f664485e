"""The blocking client, which runs the asyncio client on a thread of its own."""

import asyncio
import functools
import inspect
import os
from collections.abc import Callable, Coroutine, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeAlias, TypeVar, Unpack

from . import _fork
from ._api import closed
from ._consumer import AsyncConsumer, ConsumeOptions, running
from ._groups import AsyncGroup, AsyncSubscription, JoinStart, Start
from ._handlers import Handler
from ._live import AsyncLive, AsyncLiveListener, LiveMessage, Reader
from ._node import AsyncNode
from ._objects import Objects
from ._records import OverlaneError
from ._rooms import AsyncGroupLive, AsyncPresence, PresenceChange
from ._session import NodeOptions
from ._tables import AsyncTable, Entry, Marker
from ._threads import outside_loop, require_threads, run_on_thread

P = ParamSpec("P")
T = TypeVar("T")
Handle: TypeAlias = "Group | Table | Subscription | Live | GroupLive | LiveListener | Presence"


def _blocking(
    method: Callable[Concatenate[AsyncNode, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Node", P], T]:
    @functools.wraps(method)
    def call(self: "Node", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._run(method(self._node, *args, **kwargs))

    return call


def _blocking_handle(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Handle, P], T]:
    @functools.wraps(method)
    def call(self: Handle, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._node._run(method(self._handle, *args, **kwargs))

    return call


class Node:
    """Attaches to a home's daemon, or starts one that runs until its last client has closed or exited.

    Any thread may use it. A forked process makes its own connections at its first call, and inherits no consumer.
    A peer is a contact's name, a published name, a DID or `self`. Durations are seconds.
    """

    objects: Objects
    """Publishes and calls remote objects."""

    def __init__(self, home: str | os.PathLike[str] | None = None, **options: Unpack[NodeOptions]) -> None:
        self._node = AsyncNode(home, **options)
        self.objects = Objects(self._node.objects, self._run)
        self._closed = False
        self._start_loop()
        try:
            self._run(self._node.open())
        except BaseException:
            self.close()
            raise

    def _start_loop(self) -> None:
        if asyncio._get_running_loop():
            require_threads("open a second node")
        self._process, self._finish = os.getpid(), asyncio.Event()
        loop: Future[asyncio.AbstractEventLoop] = Future()

        async def serve() -> None:
            loop.set_result(asyncio.get_running_loop())
            await self._finish.wait()
            # Closing has failed every call in progress. Their callers get that error rather than a cancellation.
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)

        self._served = run_on_thread(serve())
        # The thread ends first if it cannot make a loop, as at the limit of open files.
        futures: list[Future[Any]] = [loop, self._served]
        wait(futures, return_when=FIRST_COMPLETED)
        if not loop.done():
            self._served.result()
        self._loop = loop.result()

    def _run(self, work: Coroutine[Any, Any, T], before_wait: Callable[[], object] = bool) -> T:
        with _fork.lock:
            if self._closed:
                work.close()
                raise closed()
            if self._process != os.getpid():
                _fork.inherited.append((self._loop, self._finish))
                self._start_loop()
            result = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            before_wait()
            return result.result()
        finally:
            # After a KeyboardInterrupt, the call must not go on.
            result.cancel()
            # The future's exception refers to this frame, and that cycle would delay the release of remote objects.
            del result

    def close(self) -> None:
        """Stops the consumers. A daemon that a client started stops too, unless another client keeps it running."""
        if self._closed or self._process != os.getpid():
            return
        try:
            self._run(self._node.close())
        finally:
            with _fork.lock:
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
        """Starts a thread that calls `handler` with each message.

        A return acknowledges the message, and the value is the reply if it is a request. An exception is logged,
        and the message is retried with backoff until it succeeds. The thread outlasts restarts of the daemon.
        A handler that is not a coroutine function sees no event loop.
        """
        require_threads("run a blocking consumer")
        if not inspect.iscoroutinefunction(handler):
            handler = outside_loop(handler)
        done: list[Future[None]] = []

        def spawn(work: Coroutine[Any, Any, None]) -> asyncio.Future[None]:
            done.append(run_on_thread(work))
            return asyncio.wrap_future(done[0])

        return Consumer(self._run(self._node._consume(spawn, handler, **options)), done[0])

    def live(self, namespace: str) -> "Live":
        """Sends and receives messages that are never stored, such as readings and cursors."""
        return Live(self, self._node.live(namespace))

    def create_group(
        self,
        name: str,
        *,
        exist_ok: bool = False,
        only_owner_posts: bool = False,
        for_tag: str | None = None,
        history: bool = False,
    ) -> "Group":
        """Creates a group that this node owns and hosts. With `exist_ok`, it may own one of this name already.

        With `for_tag`, which needs an administrator, every member of the team with that tag is in the group. With
        `history`, it can read the posts from before it got the tag.
        """
        creating = self._node.create_group(
            name, exist_ok=exist_ok, only_owner_posts=only_owner_posts, for_tag=for_tag, history=history
        )
        return Group(self, self._run(creating))

    def create_table(
        self, name: str, *, exist_ok: bool = False, writers: Iterable[str] = (), for_tag: str | None = None
    ) -> "Table":
        """Like `create_group`, for a table. Only the owner writes, and the `writers` once they are members."""
        creating = self._node.create_table(name, exist_ok=exist_ok, writers=writers, for_tag=for_tag)
        return Table(self, self._run(creating))

    def table(self, name: str) -> "Table":
        """Finds a table of this node by its name or id. `join_group` joins one."""
        return Table(self, self._run(self._node.table(name)))

    def join_group(
        self,
        ticket: str,
        *,
        name: str | None = None,
        start: JoinStart = "beginning",
        last: int | None = None,
        publish_only: bool = False,
        owner: str | None = None,
    ) -> "Group":
        """Joins a group whose owner has invited this node. `name` replaces the owner's name. A repeat is harmless.

        The node fetches the log from `start` on, or else its `last` posts and all later ones, or with `publish_only`,
        nothing. In a private overlay, `ticket` may be the group's name, and `owner` chooses among several such groups.
        """
        joining = self._node.join_group(
            ticket, name=name, start=start, last=last, publish_only=publish_only, owner=owner
        )
        return Group(self, self._run(joining))

    def group(self, name: str) -> "Group":
        """Finds a group of this node by its name or id."""
        return Group(self, self._run(self._node.group(name)))

    def groups(self) -> list["Group"]:
        """Lists the groups of this node."""
        return [Group(self, group) for group in self._run(self._node.groups())]

    status = _blocking(AsyncNode.status)
    ready = _blocking(AsyncNode.ready)
    send = _blocking(AsyncNode.send)
    send_many = _blocking(AsyncNode.send_many)
    send_batch = _blocking(AsyncNode.send_batch)
    send_status = _blocking(AsyncNode.send_status)
    cancel = _blocking(AsyncNode.cancel)
    resend = _blocking(AsyncNode.resend)
    outbox = _blocking(AsyncNode.outbox)
    cancel_all = _blocking(AsyncNode.cancel_all)
    discard = _blocking(AsyncNode.discard)
    discard_all = _blocking(AsyncNode.discard_all)
    resend_all = _blocking(AsyncNode.resend_all)
    request = _blocking(AsyncNode.request)
    receive = _blocking(AsyncNode.receive)
    ack = _blocking(AsyncNode.ack)
    nack = _blocking(AsyncNode.nack)
    extend = _blocking(AsyncNode.extend)
    reply = _blocking(AsyncNode.reply)
    reply_error = _blocking(AsyncNode.reply_error)
    queue = _blocking(AsyncNode.queue)
    inspect = _blocking(AsyncNode.inspect)
    retry = _blocking(AsyncNode.retry)
    retry_parked = _blocking(AsyncNode.retry_parked)
    contacts = _blocking(AsyncNode.contacts)
    add_contact = _blocking(AsyncNode.add_contact)
    remove_contact = _blocking(AsyncNode.remove_contact)
    block = _blocking(AsyncNode.block)
    unblock = _blocking(AsyncNode.unblock)
    tag = _blocking(AsyncNode.tag)
    untag = _blocking(AsyncNode.untag)
    members = _blocking(AsyncNode.members)
    accept_name = _blocking(AsyncNode.accept_name)
    tag_member = _blocking(AsyncNode.tag_member)
    untag_member = _blocking(AsyncNode.untag_member)
    rename_member = _blocking(AsyncNode.rename_member)
    remove_member = _blocking(AsyncNode.remove_member)
    replace_member = _blocking(AsyncNode.replace_member)
    invite = _blocking(AsyncNode.invite)
    join = _blocking(AsyncNode.join)
    expose = _blocking(AsyncNode.expose)
    unexpose = _blocking(AsyncNode.unexpose)
    share = _blocking(AsyncNode.share)
    shares = _blocking(AsyncNode.shares)
    revoke = _blocking(AsyncNode.revoke)
    fetch = _blocking(AsyncNode.fetch)


class Group:
    """A `Node`'s handle of a group. It has every field and method of `AsyncGroup`."""

    def __init__(self, node: Node, group: AsyncGroup) -> None:
        self._node, self._handle, self.id, self.name = node, group, group.id, group.name

    def subscribe(self, name: str, *, start: Start = "beginning") -> "Subscription":
        """Feeds the posts into the receive queue, in the namespace `name`. An existing one keeps its position."""
        return Subscription(self._node, self._node._run(self._handle.subscribe(name, start=start)))

    def subscriptions(self) -> list["Subscription"]:
        """Lists this node's subscriptions to the group."""
        return [Subscription(self._node, handle) for handle in self._node._run(self._handle.subscriptions())]

    def live(self, namespace: str) -> "GroupLive":
        """Sends messages that are never stored to the members that listen now, and listens to them."""
        return GroupLive(self._node, self._handle.live(namespace))

    def presence(self) -> "Presence":
        """Follows who is here. A member is here while it follows this or listens, and for ten seconds after a send."""
        return Presence(self._node, self._handle.presence)

    who = _blocking_handle(AsyncGroup.who)
    info = _blocking_handle(AsyncGroup.info)
    invite = _blocking_handle(AsyncGroup.invite)
    invite_all = _blocking_handle(AsyncGroup.invite_all)
    invite_tag = _blocking_handle(AsyncGroup.invite_tag)
    remove = _blocking_handle(AsyncGroup.remove)
    post = _blocking_handle(AsyncGroup.post)
    post_batch = _blocking_handle(AsyncGroup.post_batch)
    read = _blocking_handle(AsyncGroup.read)
    read_after = _blocking_handle(AsyncGroup.read_after)
    retention = _blocking_handle(AsyncGroup.retention)
    set_retention = _blocking_handle(AsyncGroup.set_retention)
    unsent = _blocking_handle(AsyncGroup.unsent)
    refused = _blocking_handle(AsyncGroup.refused)
    retry = _blocking_handle(AsyncGroup.retry)
    discard = _blocking_handle(AsyncGroup.discard)
    leave = _blocking_handle(AsyncGroup.leave)


class Table:
    """A `Node`'s handle of a table. It has every field and method of `AsyncTable`."""

    def __init__(self, node: Node, table: AsyncTable) -> None:
        self._node, self._handle, self.id, self.name = node, table, table.id, table.name
        self.group = Group(node, table.group)

    def watch(self, prefix: str = "") -> Iterator[Entry | Marker]:
        """Yields the values of the keys that start with `prefix`, a `Marker`, and then their changes."""
        cursor = None
        while True:
            events, cursor = self._node._run(self._handle._changes(prefix, cursor))
            yield from events

    put = _blocking_handle(AsyncTable.put)
    put_batch = _blocking_handle(AsyncTable.put_batch)
    delete = _blocking_handle(AsyncTable.delete)
    get = _blocking_handle(AsyncTable.get)
    list = _blocking_handle(AsyncTable.list)


class Subscription:
    """A `Node`'s handle of a subscription. It has every field and method of `AsyncSubscription`."""

    def __init__(self, node: Node, subscription: AsyncSubscription) -> None:
        self._node, self._handle, self.name = node, subscription, subscription.name

    def consume(self, handler: Handler, **options: Unpack[ConsumeOptions]) -> "Consumer":
        """The node's `consume` for this namespace. A message's `sender` is the post's author."""
        return self._node.consume(handler, **self._handle._select(options))

    status = _blocking_handle(AsyncSubscription.status)
    unsubscribe = _blocking_handle(AsyncSubscription.unsubscribe)


class Live:
    """A `Node`'s live messages of one namespace. It has every field and method of `AsyncLive`."""

    def __init__(self, node: Node, live: AsyncLive) -> None:
        self._node, self._handle, self.namespace = node, live, live.namespace

    def listen(self, *, latest: bool = False) -> "LiveListener":
        """Returns a listener that is in effect. With `latest`, a slow one gets only each sender's newest message."""
        return LiveListener(self._node, lambda: self._handle.listen(latest=latest))

    send = _blocking_handle(AsyncLive.send)
    reach = _blocking_handle(AsyncLive.reach)


class GroupLive:
    """A `Node`'s live messages of one namespace of a group. It has every field and method of `AsyncGroupLive`."""

    def __init__(self, node: Node, live: AsyncGroupLive) -> None:
        self._node, self._handle, self.namespace = node, live, live.namespace

    def listen(self, *, latest: bool = False) -> "LiveListener":
        """Returns a listener, which keeps this node here. With `latest`, a slow one gets only each sender's newest."""
        return LiveListener(self._node, lambda: self._handle.listen(latest=latest))

    send = _blocking_handle(AsyncGroupLive.send)
    reach = _blocking_handle(AsyncGroupLive.reach)


class BlockingReader(Generic[T]):
    """Starts a reader on the node's thread, and iterates over it."""

    def __init__(self, node: Node, reader: Callable[[], Reader[T]]) -> None:
        async def start() -> Reader[T]:
            return await reader()

        self._node, self._handle = node, node._run(start())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: Any) -> None:
        self._handle._stream.close_from_any_thread()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            if item := self._node._run(self._handle._stream.receive(None)):
                return item
        except OverlaneError:
            if not self._node._closed:
                raise
        raise StopIteration


class LiveListener(BlockingReader[LiveMessage]):
    """Yields live messages in a `for` loop, until it or its node is closed. Leaving its `with` block closes it.

    It has the method `receive` of `AsyncLiveListener`, and the same buffer.
    """

    def close(self) -> None:
        """Stops listening. Any thread may call this."""
        self.__exit__()

    receive = _blocking_handle(AsyncLiveListener.receive)


class Presence(BlockingReader[PresenceChange]):
    """Yields the changes of `AsyncPresence` in a `for` loop, and has its method `receive`.

    This node is here until it is closed, which leaving its `with` block does.
    """

    def close(self) -> None:
        """Stops following. Any thread may call this."""
        self.__exit__()

    receive = _blocking_handle(AsyncPresence.receive)


class Consumer:
    """A running consumer. Leaving its `with` block stops it."""

    def __init__(self, consumer: AsyncConsumer, done: Future[None]) -> None:
        self._consumer, self._done = consumer, done

    def wait(self) -> None:
        """Waits until the consumer has stopped, and raises the error that stopped it, if any."""
        if self._consumer._worker.process == os.getpid():
            self._done.result()

    def stop(self) -> None:
        """Lets the running handlers finish, and returns the prefetched messages. A handler may call this too."""
        self._consumer._worker.stop()
        if running.get(None) is not self._consumer._worker:
            self.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: Any) -> None:
        self.stop()
