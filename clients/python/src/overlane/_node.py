"""The asyncio client."""

import asyncio
import os
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import Any, Literal, Self, Unpack
from urllib.parse import quote
from weakref import WeakSet

from . import _files, _fork, _streams
from ._api import Api, closed, duration
from ._consumer import AsyncConsumer, ConsumeOptions, Worker
from ._files import Fetched, Share, ShareStatus
from ._groups import AsyncGroup, JoinStart, find_group, request_join
from ._handlers import Handler
from ._home import Home
from ._live import AsyncLive
from ._objects import AsyncObjects
from ._records import (
    BATCH_MAX,
    Batch,
    Body,
    Contact,
    Member,
    Message,
    Outgoing,
    OverlaneError,
    QueuedMessage,
    Replacement,
    Reply,
    SendStatus,
    Tally,
    encode,
    parse,
    parse_messages,
    parse_queued,
    parse_status,
    reason_text,
)
from ._sends import Send
from ._session import NodeOptions, Session
from ._tables import AsyncTable

# The daemon's own error for a request says more, so it gets this long to arrive.
REQUEST_GRACE_SECONDS = 1


class AsyncNode:
    """Attaches to a home's daemon, or starts one that runs until its last client has closed or exited.

    Use it in `async with`, or call `open` and `close`. A peer is a contact's name, a DID or `self`.
    Durations are seconds.
    """

    objects: AsyncObjects
    """Publishes and calls remote objects."""

    def __init__(self, home: str | os.PathLike[str] | None = None, **options: Unpack[NodeOptions]) -> None:
        if unknown := options.keys() - NodeOptions.__optional_keys__:
            raise TypeError(f"a node has no option {', '.join(unknown)}")
        if home is not None and "url" in options:
            raise TypeError("pass either a home or `url`")
        self._path, self._options = Home(home, None).path, options
        self._opened: Session | None = None
        self._did: str | OverlaneError = closed()
        self._consumers: set[AsyncConsumer] = set()
        self._streams: WeakSet[asyncio.WriteTransport] = WeakSet()
        self.objects = AsyncObjects(lambda: self._session)

    async def open(self) -> Self:
        """Connects to the daemon, after starting it if need be."""
        self._opened = self._opened or Session(Home(self._path, self._options.get("program")), self._options)
        try:
            self._did = await self._session.open()
        except BaseException:
            await self.close()
            raise
        return self

    async def close(self) -> None:
        """Stops the consumers. A daemon that a client started stops too, unless another client keeps it running.

        It first waits until the data of each ended stream has arrived, and raises `OverlaneError` if that fails.
        """
        session = self._opened
        if not session or session.process != os.getpid():
            return
        try:
            await asyncio.gather(*(consumer.stop() for consumer in self._consumers), return_exceptions=True)
            failure = await _streams.close_all(self._streams)
            await self.objects._close()
            await session.live.close()
            if failure:
                raise failure
        finally:
            self._opened = None
            await session.close()

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, kind: object, *_: Any) -> None:
        # A timeout or Ctrl-C cancels only once, and closing would then wait for a target that has stalled.
        if kind is asyncio.CancelledError:
            for transport in self._streams:
                transport.abort()
        await self.close()

    @property
    def _session(self) -> Session:
        if not self._opened:
            raise closed()
        if self._opened.process != os.getpid():
            _fork.inherited.append((self._opened, self._consumers))
            self._opened, self._consumers = self._opened.for_child(), set()
        return self._opened

    @property
    def _api(self) -> Api:
        return self._session.api

    @property
    def did(self) -> str:
        """This node's address. An application's token cannot read it."""
        if isinstance(self._did, OverlaneError):
            raise self._did
        return self._did

    async def status(self) -> dict[str, Any]:
        """The report of `GET /v1/status`."""
        return dict(await self._api.call("GET", "/v1/status"))

    async def ready(self) -> bool:
        """Waits until the node has the current names, its mail and its subscriptions' posts, or no server answers.

        Returns false in the second case. Calls that depend on those wait by themselves, unless they only look, as
        `queue` and a `receive` with `wait=0` do.
        """
        return bool((await self._api.call("GET", "/v1/queue/ready"))["current"])

    async def send(
        self,
        to: str,
        body: Body,
        *,
        namespace: str | None = None,
        key: str | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        ttl: float | None = None,
        wait: float | None = None,
        file_name: str | None = None,
    ) -> SendStatus:
        """Returns when the message is durable in the outbox or, with `wait`, when it is delivered or the time is up.

        For 7 days, a repeat with the same `key` returns the first message. `id` is the command line's name for `key`.
        The node keeps trying for `ttl`, 7 days by default. `file_name` is a name for `recv --save`.
        Concurrent sends to one peer share a call to the daemon, and each has its own result.
        """
        query = {"to": to, "namespace": namespace, "ttl": duration(ttl), "file_name": file_name}
        send = Send(query, encode(body), _key(key, id), dict(headers or {}), wait, asyncio.Future())
        return parse_status(await self._session.sends.submit(send))

    async def send_many(
        self,
        body: Body,
        *,
        all: bool = False,
        tag: str | None = None,
        namespace: str | None = None,
        key: str | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        ttl: float | None = None,
        wait: float | None = None,
        file_name: str | None = None,
    ) -> SendStatus:
        """Like `send`, to `all` other members of the team, or to the members and contacts with `tag`.

        A repeat with the same `key` adds nothing, even if the recipients have changed.
        """
        query = {"all": all, "tag": tag, "namespace": namespace, "ttl": duration(ttl), "file_name": file_name}
        options = {"key": _key(key, id), "headers": headers, "wait": wait}
        return parse_status(await self._api.call("POST", "/v1/messages/many", query, encode(body), **options))

    async def send_batch(
        self,
        to: str,
        messages: Iterable[Body | Outgoing],
        *,
        namespace: str | None = None,
        key: str | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        ttl: float | None = None,
        wait: float | None = None,
    ) -> Batch:
        """Queues up to 8,192 messages, all or none. With `key`, message N has the key `KEY:N`."""
        if isinstance(messages, Body):
            raise TypeError("send_batch takes a list of bodies; use send for one")
        batch = [_entry(it) if isinstance(it, Outgoing) else {"body": encode(it)} for it in messages]
        query = {"to": to, "namespace": namespace, "ttl": duration(ttl)}
        options = {"key": _key(key, id), "headers": headers, "wait": wait}
        return parse(Batch, await self._api.call("POST", "/v1/messages/batch", query, {"messages": batch}, **options))

    async def send_status(
        self, id: str, *, wait: float | None = None, until: Literal["final", "settled"] = "final"
    ) -> SendStatus:
        """A sent message's state. `wait` waits for a final one, or with `settled`, for the first attempt's result."""
        return parse_status(await self._api.call("GET", _outbox_path(id), {"until": until}, wait=wait))

    async def cancel(self, id: str) -> SendStatus:
        """Stops retransmitting a message. If it had been transmitted, its state is `cancelled_unconfirmed`."""
        return parse_status(await self._api.call("DELETE", _outbox_path(id)))

    async def resend(self, id: str) -> SendStatus:
        """Sends an expired or unconfirmed message again, as a new one."""
        return parse_status(await self._api.call("POST", f"{_outbox_path(id)}/retry"))

    async def outbox(
        self, *, to: str | None = None, failed: bool = False, after: str | None = None, limit: int = 100
    ) -> list[SendStatus]:
        """Lists pending messages or, with `failed`, those that ended undelivered. `after` takes a page's last id."""
        page = await self._api.call("GET", "/v1/outbox", {"to": to, "failed": failed, "after": after, "limit": limit})
        return [parse_status(status) for status in page["messages"]]

    async def cancel_all(self, to: str) -> Tally:
        """Cancels every pending message to a peer."""
        return parse(Tally, await self._api.call("DELETE", "/v1/outbox", {"to": to}))

    async def resend_all(self, to: str, *, unconfirmed: bool = False) -> Tally:
        """Sends the expired messages to a peer again, in order. Those that may have arrived need `unconfirmed`."""
        return parse(Tally, await self._api.call("POST", "/v1/outbox/retry", {"to": to, "unconfirmed": unconfirmed}))

    async def discard(self, id: str) -> Tally:
        """Deletes the kept body of an expired or unconfirmed message."""
        return parse(Tally, await self._api.call("POST", f"{_outbox_path(id)}/discard"))

    async def discard_all(self, to: str) -> Tally:
        """Deletes all kept bodies for a peer. Pending messages stay."""
        return parse(Tally, await self._api.call("POST", "/v1/outbox/discard", {"to": to}))

    async def request(
        self,
        to: str,
        body: Body,
        *,
        namespace: str | None = None,
        key: str | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float = 5,
    ) -> Reply:
        """Sends a request and returns its reply.

        Raises `request/failed`, `request/offline`, `request/no_consumer` or `request/timed_out`.
        """
        query = {"to": to, "namespace": namespace, "timeout": duration(timeout)}
        limit = None if timeout is None else timeout + REQUEST_GRACE_SECONDS
        options = {"key": _key(key, id), "headers": headers, "limit": limit}
        try:
            return parse(Reply, await self._api.call("POST", "/v1/request", query, encode(body), **options))
        except OverlaneError as error:
            if isinstance(error.__cause__, TimeoutError):
                message = f"{error.message}; the handler may have run"
                raise OverlaneError("request/timed_out", "refused_by_bound", message) from None
            raise

    def live(self, namespace: str) -> AsyncLive:
        """Sends and receives messages that are never stored, such as readings and cursors."""
        return AsyncLive(lambda: self._session, namespace)

    async def consume(self, handler: Handler, **options: Unpack[ConsumeOptions]) -> AsyncConsumer:
        """Starts a task that calls `handler`, which may be a coroutine function, with each message.

        A return acknowledges the message, and the value is the reply if it is a request. An exception is logged,
        and the message is retried with backoff until it succeeds. The task outlasts restarts of the daemon.
        """
        return await self._consume(None, handler, **options)

    async def _consume(
        self,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Future[None]] | None,
        handler: Handler,
        **options: Unpack[ConsumeOptions],
    ) -> AsyncConsumer:
        worker, loop = Worker(self._session, handler, **options), asyncio.get_running_loop()
        opened: asyncio.Future[None] = loop.create_future()
        task = (spawn or worker.spawn)(worker.run(lambda: loop.call_soon_threadsafe(opened.set_result, None)))
        keeper = loop.create_task(worker.keep_leases())
        task.add_done_callback(lambda _: keeper.cancel())
        consumer = AsyncConsumer(worker, task)
        self._consumers.add(consumer)
        task.add_done_callback(lambda _: self._consumers.discard(consumer))
        # The worker logs its error, so asyncio need not.
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        await asyncio.wait([opened, task], return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            task.result()
        return consumer

    async def receive(
        self,
        *,
        namespace: str | None = None,
        sender: str | None = None,
        unordered: bool = False,
        limit: int = 1,
        wait: float = 5,
        lease: float = 30,
    ) -> list[Message]:
        """Waits for up to `limit` messages. Each is redelivered unless it is acknowledged within `lease`.

        After a start, a `wait` above zero begins once the node has read the mail at its servers.
        """
        query = {"namespace": namespace, "from": sender, "unordered": unordered, "max": limit}
        response = await self._api.call("POST", "/v1/receive", query | {"lease": duration(lease)}, wait=wait)
        return parse_messages(response)

    async def ack(self, *messages: Message | QueuedMessage | str) -> None:
        """Deletes messages from the receive queue, parked or not, and returns when that is durable."""
        if messages:
            await self._api.call("POST", "/v1/ack", None, {"ids": _ids(messages)})

    async def nack(
        self,
        message: Message,
        *,
        delay: float | None = None,
        reason: str | None = None,
        unread: bool = False,
        park: bool = False,
    ) -> None:
        """Counts a failure, and retries the message after `delay` or with backoff.

        With `unread`, neither the attempt nor a failure counts. With `park`, the message is set aside instead, so that
        later ones pass it. Without `delay` or `unread`, a request fails at once.
        """
        query = {"delay": duration(delay), "reason": reason and reason_text(reason), "unread": unread, "park": park}
        await self._api.call("POST", "/v1/nack", query, {"ids": [message.lease]})

    async def extend(self, message: Message, lease: float) -> bool:
        """Lets a lease end this long from now. Returns false if it had already ended."""
        extended = await self._api.call("POST", "/v1/extend", {"lease": duration(lease)}, {"ids": [message.lease]})
        return not extended["unknown"]

    async def reply(self, request: Message, body: Body, *, headers: Mapping[str, str] | None = None) -> None:
        """Answers a request, and acknowledges it in the same commit."""
        await self._api.call("POST", "/v1/reply", {"id": request.lease}, encode(body), headers=headers)

    async def reply_error(self, request: Message, reason: str) -> None:
        """Like `reply`, but the caller gets the error `request/failed` with this reason."""
        await self._api.call("POST", "/v1/reply", {"id": request.lease, "error": True}, reason_text(reason).encode())

    async def queue(
        self, *, parked: bool = False, namespace: str | None = None, sender: str | None = None, limit: int = 100
    ) -> list[QueuedMessage]:
        """Lists the oldest waiting messages, or the `parked` ones. The first 136 of those have bodies up to 30 KiB."""
        query = {"parked": parked, "text": parked, "namespace": namespace, "from": sender, "limit": limit}
        return [parse_queued(report) for report in (await self._api.call("GET", "/v1/queue", query))["messages"]]

    async def inspect(self, id: str) -> QueuedMessage | None:
        """Reads a received message with its whole body, without leasing it. Returns None if it is not in the queue."""
        found = (await self._api.call("GET", "/v1/queue", {"id": id, "text": True}))["messages"]
        return parse_queued(found[0]) if found else None

    async def retry(self, *messages: Message | QueuedMessage | str) -> int:
        """Returns parked messages to the queue, or ends their wait for a retry. The result counts them."""
        if not messages:
            return 0
        return int((await self._api.call("POST", "/v1/queue/retry", None, {"ids": _ids(messages)}))["settled"])

    async def retry_parked(self, *, namespace: str | None = None, sender: str | None = None) -> int:
        """Returns all parked messages to the queue, each once. The result counts them."""
        retried: set[str] = set()
        while True:
            parked = await self.queue(parked=True, namespace=namespace, sender=sender, limit=BATCH_MAX)
            if not (ids := [message.id for message in parked if message.id not in retried]):
                return len(retried)
            await self.retry(*ids)
            retried.update(ids)

    async def contacts(self) -> list[Contact]:
        """Lists the named and the blocked accounts."""
        return [parse(Contact, it) for it in (await self._api.call("GET", "/v1/contacts"))["contacts"]]

    async def add_contact(self, name: str, peer: str) -> Contact:
        """Names an account. If `peer` is a ticket of an open network, the node also dials it."""
        return await self._change_contact("POST", "", {"name": name, "peer": peer})

    async def remove_contact(self, peer: str) -> Contact:
        """Removes a contact."""
        return await self._change_contact("DELETE", "", {"peer": peer})

    async def block(self, peer: str) -> Contact:
        """Refuses the account's messages from now on."""
        return await self._change_contact("POST", "/block", {"peer": peer})

    async def unblock(self, peer: str) -> Contact:
        """Accepts the account's messages again."""
        return await self._change_contact("POST", "/unblock", {"peer": peer})

    async def tag(self, peer: str, *tags: str) -> Contact:
        """Adds local tags. An account without a name becomes a contact, named after the first tag."""
        return await self._change_contact("POST", "/tag", {"peer": peer, "tags": list(tags)})

    async def untag(self, peer: str, *tags: str) -> Contact:
        """Removes local tags."""
        return await self._change_contact("POST", "/untag", {"peer": peer, "tags": list(tags)})

    async def _change_contact(self, method: str, path: str, body: Mapping[str, object]) -> Contact:
        return parse(Contact, (await self._api.call(method, f"/v1/contacts{path}", None, body))["contact"])

    async def members(self, *, ping: bool = False) -> list[Member]:
        """The private overlay's members, including removed ones. On other nodes, the owner comes first.

        `ping` also finds out who answers through a relay, which takes up to 20 seconds.
        """
        overlay = await self._api.call("GET", "/v1/overlay", {"ping": "true"} if ping else None)
        return [parse(Member, it) for it in [overlay.get("owner_status"), *overlay["members"]] if it]

    async def accept_name(self, name: str) -> None:
        """Accepts that a name has moved to another account, which ends the error `contact/name_moved`."""
        await self._api.call("POST", "/v1/overlay/accept-name", None, {"name": name})

    async def tag_member(self, member: str, *tags: str) -> None:
        """Gives a member tags in the team's directory, and with them their groups. It needs an administrator."""
        await self._api.call("POST", "/v1/overlay/tag", None, {"member": member, "tags": list(tags)})

    async def untag_member(self, member: str, *tags: str) -> None:
        """Takes tags from a member. It needs an administrator."""
        await self._api.call("POST", "/v1/overlay/untag", None, {"member": member, "tags": list(tags)})

    async def rename_member(self, member: str, name: str) -> None:
        """Changes a member's name for the whole team. It needs an administrator."""
        await self._api.call("POST", "/v1/overlay/rename", None, {"member": member, "name": name})

    async def remove_member(self, member: str, *, keep_ticket: bool = False) -> None:
        """Removes a member, and closes the ticket that admitted it. It needs an administrator.

        With `keep_ticket`, a shared ticket stays open.
        """
        await self._api.call("POST", "/v1/overlay/remove", None, {"member": member, "keep_invitation": keep_ticket})

    async def replace_member(
        self,
        member: str,
        *,
        keep_ticket: bool = False,
        expires: float | None = None,
        urls: Iterable[str] = (),
        server: str | None = None,
    ) -> Replacement:
        """Like `remove_member`, and returns a ticket with the member's name, tags and confinement.

        `expires`, `urls` and `server` are those of `invite`.
        """
        wanted: dict[str, object] = {"member": member, "keep_invitation": keep_ticket, "urls": list(urls)}
        if server is not None:
            wanted["server"] = server
        if expires is not None:
            wanted["lifetime_ms"] = round(expires * 1000)
        report = await self._api.call("POST", "/v1/overlay/replace", None, wanted)
        return parse(Replacement, report | {"set_aside_mails": report["set_aside_mail"]["mails"]})

    async def invite(
        self,
        name: str | None = None,
        *,
        urls: Iterable[str] = (),
        uses: int | None = None,
        expires: float | None = None,
        tags: str | Iterable[str] = (),
        shared: bool = False,
        confined: bool = False,
        server: str | None = None,
    ) -> str:
        """Returns a ticket for `join`.

        In a team it is a secret, which `uses` and `expires` limit. The directory gives its user `name` and `tags`. A
        `confined` user accepts messages only from administrators. A `shared` ticket, which needs `uses`, is for a
        fleet. With `server`, the ticket is for a server at that URL, which this node dials.
        """
        options = [("url", url) for url in urls] + [("uses", uses), ("expires", duration(expires)), ("server", server)]
        flags = [f"--{flag}={value}" for flag, value in options if value is not None]
        flags += [f"--tag={tag}" for tag in ([tags] if isinstance(tags, str) else tags)]
        flags += ["--shared"] if shared else []
        flags += ["--confined"] if confined else []
        report = await self._command("invite", *flags, "--", *([] if name is None else [name]))
        return str(report["ticket"])

    async def join(self, ticket: str) -> str:
        """Links to a ticket's node and returns its DID. The peer is saved and redialled even if this raises.

        After a successful join, a repeat also returns while that node is offline.
        """
        report = await self._command("join", "-", stdin=ticket)
        if (failure := report["failure"]) and not report.get("joined"):
            raise OverlaneError(failure["error"], failure["fault"], failure["message"])
        return str(report["did"])

    async def create_group(
        self,
        name: str,
        *,
        exist_ok: bool = False,
        only_owner_posts: bool = False,
        for_tag: str | None = None,
        history: bool = False,
    ) -> AsyncGroup:
        """Creates a group that this node owns and hosts. With `exist_ok`, it may own one of this name already.

        With `for_tag`, which needs an administrator, every member of the team with that tag is in the group. With
        `history`, it can read the posts from before it got the tag.
        """
        kind = "owner_log" if only_owner_posts else "log"
        wanted = {"name": name, "kind": kind, "for_tag": for_tag, "history": history}
        return AsyncGroup(self, await self._create(wanted, exist_ok))

    async def create_table(
        self, name: str, *, exist_ok: bool = False, writers: Iterable[str] = (), for_tag: str | None = None
    ) -> AsyncTable:
        """Like `create_group`, for a table. Only the owner writes, and the `writers` once they are members."""
        if isinstance(writers, str):
            raise TypeError("writers is a list of peers")
        wanted = {"name": name, "kind": "table", "for_tag": for_tag, "writers": list(writers)}
        return AsyncTable(self, await self._create(wanted, exist_ok))

    async def _create(self, wanted: Mapping[str, Any], exist_ok: bool) -> Any:
        try:
            return await self._api.call("POST", "/v1/groups", None, wanted)
        except OverlaneError as error:
            if exist_ok and error.code == "group/name_taken":
                report = await find_group(self, wanted["name"])
                if report["owned"] and report["kind"] == wanted["kind"]:
                    return report
            raise

    async def table(self, name: str) -> AsyncTable:
        """Finds a table of this node by its name or id. `join_group` joins one."""
        return AsyncTable(self, await find_group(self, name))

    async def join_group(
        self,
        ticket: str,
        *,
        name: str | None = None,
        start: JoinStart = "beginning",
        last: int | None = None,
        publish_only: bool = False,
        owner: str | None = None,
    ) -> AsyncGroup:
        """Joins a group whose owner has invited this node. `name` replaces the owner's name. A repeat is harmless.

        The node fetches the log from `start` on, or else its `last` posts and all later ones, or with `publish_only`,
        nothing. In a private overlay, `ticket` may be the group's name, and `owner` chooses among several such groups.
        """
        wanted = {"ticket": ticket, "name": name, "owner": owner}
        return AsyncGroup(self, await request_join(self, wanted, start, last, publish_only))

    async def group(self, name: str) -> AsyncGroup:
        """Finds a group of this node by its name or id."""
        return AsyncGroup(self, await find_group(self, name))

    async def groups(self) -> list[AsyncGroup]:
        """Lists the groups of this node."""
        return [AsyncGroup(self, report) for report in (await self._api.call("GET", "/v1/groups"))["groups"]]

    async def open_stream(self, peer: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Opens a byte stream to a port that a member exposes. A failure raises `OverlaneError`, and is never an EOF.

        `writer.write_eof()` and `writer.close()` say that the data is complete. `writer.transport.abort()` does not.
        """
        # This call waits for the daemon and the current names, as any other does.
        did = (await self._api.call("GET", "/v1/connect", {"peer": peer, "port": port}))["peer"]
        async with self._api.time_limit(None, 0):
            reader, writer = await _streams.open_stream(self._session._address(), did, port)
        self._streams.add(writer.transport)
        return reader, writer

    async def expose(
        self,
        port: int,
        *,
        to: str | Iterable[str] = (),
        tags: str | Iterable[str] = (),
        admins: bool = False,
        target: str | None = None,
    ) -> None:
        """Lets these members reach a TCP port on loopback, or the `IP:PORT` of `target`, until `unexpose`."""
        to, tags = ([names] if isinstance(names, str) else list(names) for names in (to, tags))
        request = {"port": port, "to": to, "tags": tags, "admins": admins, "target": target}
        await self._api.call("POST", "/v1/expose", None, request)

    async def unexpose(self, port: int) -> bool:
        """Closes a port and ends its streams. Returns whether it was exposed."""
        return bool((await self._api.call("POST", "/v1/unexpose", None, {"port": port}))["changed"])

    async def share(self, path: str | os.PathLike[str], *, copy: bool = False) -> Share:
        """Offers a file or folder until `revoke`. The node serves it from this path, or from a copy if it must.

        With `copy` it always serves a snapshot, so later edits do not affect the ticket.
        """
        return await _files.share(self, path, copy)

    async def shares(self) -> list[ShareStatus]:
        """Lists the files and folders that this node has shared."""
        references = (await self._api.call("GET", "/v1/refs"))["references"]
        return [_files.parse_share_status(report) for report in references if report["kind"] == "shared"]

    async def revoke(self, share: Share | ShareStatus | int, reason: str = "no longer shared") -> None:
        """Ends a share. Anyone who uses its ticket from now on gets an error with this reason."""
        number = share if isinstance(share, int) else share.number
        await self._api.call("POST", "/v1/refs/revoke", None, {"number": number, "reason": reason})

    async def fetch(
        self,
        ticket: str,
        path: str | os.PathLike[str] | None = None,
        *,
        timeout: float | None = None,
        wait: bool = False,
    ) -> Fetched:
        """Downloads a shared file or folder to `path`, or under its own name to the working directory.

        It never overwrites. Once begun, it pauses while the owner is offline. With `wait` or `timeout` it also waits
        to begin. After `timeout` it raises `share/cut_short`. A repeat resumes an interrupted download.
        """
        return await _files.fetch(self, ticket, path, timeout, wait)

    async def _command(self, *arguments: str, stdin: str = "") -> Any:
        return await asyncio.to_thread((await self._home_for(arguments[0])).run, *arguments, stdin=stdin)

    async def _home_for(self, command: str) -> Home:
        if "url" in self._options:
            raise OverlaneError("api/bad_request", "usage", f"{command} needs the node's home instead of `url`")
        # The program would work on the home even without its daemon, or beyond a token's rights.
        await self.status()
        return self._session.home


def _key(key: str | None, id: str | None) -> str | None:
    if None not in (key, id) and key != id:
        raise TypeError("`id` is another name for `key`; pass only one")
    return id if key is None else key


def _ids(messages: Iterable[Message | QueuedMessage | str]) -> list[str]:
    return [message if isinstance(message, str) else message.id for message in messages]


def _entry(message: Outgoing) -> dict[str, object]:
    headers = dict(message.headers or {})
    return {"body": encode(message.body), "key": message.key, "namespace": message.namespace, "headers": headers}


def _outbox_path(id: str) -> str:
    # An empty or dotted segment would name another route, such as the one that cancels everything.
    if not id.strip("."):
        raise OverlaneError("delivery/bad_id", "usage", f"{id!r} is not a message id")
    return f"/v1/outbox/{quote(id, safe='')}"
