"""The asyncio client."""

import asyncio
import os
import time
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import Any, Self, TypedDict, Unpack
from urllib.parse import quote

from ._api import Address, Api, closed, duration
from ._consumer import AsyncConsumer, ConsumeOptions, Handler, Worker
from ._home import Home
from ._records import (
    Batch,
    Body,
    Contact,
    Member,
    Message,
    Outgoing,
    OverlaneError,
    Reply,
    SendStatus,
    encode,
    parse,
    parse_messages,
    parse_status,
)

HOME_IN_USE_WAIT_SECONDS = 30


class NodeOptions(TypedDict, total=False):
    start: bool
    """Whether to start a daemon if the home has none, which is the default."""
    listen: str
    """`HOST:PORT` of a started daemon. A new home gets a free loopback port by default."""
    private: bool
    """Makes a new home the owner of a private overlay."""
    settings: Mapping[str, str]
    """Configuration keys of a started daemon, as for `overlane run --set`."""
    program: str | os.PathLike[str]
    """Another `overlane` than the wheel's."""
    url: str
    """The daemon's `api.listen` as `http://HOST:PORT`, in place of a home. It needs `token`."""
    token: str
    """The daemon's or an application's API token."""


class AsyncNode:
    """Attaches to a home's daemon, or starts one that ends with `close` or with this process.

    Use it in `async with`, or call `open` and `close`. A peer is a contact's name, a DID or `self`.
    Durations are seconds.
    """

    def __init__(self, home: str | os.PathLike[str] | None = None, **options: Unpack[NodeOptions]) -> None:
        if unknown := options.keys() - NodeOptions.__optional_keys__:
            raise TypeError(f"a node has no option {', '.join(unknown)}")
        if home is not None and "url" in options:
            raise TypeError("pass either a home or `url`")
        self._home, self._options = Home(home, options.get("program")), options
        self._connection: Api | None = None
        self._did: str | OverlaneError = closed()
        self._consumers: set[AsyncConsumer] = set()

    async def open(self) -> Self:
        deadline, may_start = time.monotonic() + HOME_IN_USE_WAIT_SECONDS, self._options.get("start", True)
        try:
            while True:
                try:
                    return await self._attach()
                except OverlaneError as error:
                    absent = error.code in ("api/not_running", "api/stopping", "api/broken")
                    if not (absent and may_start) or "url" in self._options:
                        raise
                may_start = not await self._start(deadline)
        except BaseException:
            await self.close()
            raise

    async def _attach(self) -> Self:
        if self._connection:
            await self._connection.close()
        self._connection = Api(self._address())
        try:
            self._did = (await self.status())["did"]
        except OverlaneError as error:
            if error.code != "app/forbidden":
                raise
            self._did = error
        return self

    async def _start(self, deadline: float) -> bool:
        """Returns false if another process has the home, such as a daemon that is starting or stopping."""
        options = self._options
        arguments = options.get("listen"), options.get("private", False), options.get("settings", {})
        try:
            await asyncio.to_thread(self._home.start, *arguments)
        except OverlaneError as error:
            if error.code not in ("home/in_use", "home/already_initialised") or time.monotonic() > deadline:
                raise
            await asyncio.sleep(0.1)
            return False
        return True

    def _address(self) -> Address:
        url, token = self._options.get("url"), self._options.get("token")
        if url:
            return Address(url, None, url.rstrip("/"), token)
        return Address(str(self._home.path), self._home.socket(), "http://overlane", token)

    async def close(self) -> None:
        """Stops the consumers, and the daemon if this object started it."""
        try:
            await asyncio.gather(*(it.stop() for it in self._consumers), return_exceptions=True)
            if self._connection:
                await self._connection.close()
        finally:
            await asyncio.to_thread(self._home.close)

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, *_: Any) -> None:
        await self.close()

    @property
    def _api(self) -> Api:
        if not self._connection:
            raise closed()
        return self._connection

    @property
    def did(self) -> str:
        """This node's address. An application's token cannot read it."""
        if isinstance(self._did, OverlaneError):
            raise self._did
        return self._did

    async def status(self) -> dict[str, Any]:
        """The report of `GET /v1/status`."""
        return dict(await self._api.call("GET", "/v1/status"))

    async def send(
        self,
        to: str,
        body: Body,
        *,
        namespace: str | None = None,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
        ttl: float | None = None,
        wait: float | None = None,
    ) -> SendStatus:
        """Returns when the message is durable in the outbox or, with `wait`, when it is delivered or the time is up.

        For 7 days, a repeat with the same `key` returns the first message.
        """
        query = {"to": to, "namespace": namespace, "ttl": duration(ttl), "wait": duration(wait)}
        status = await self._api.call("POST", "/v1/messages", query, encode(body), key=key, headers=headers)
        return parse_status(status)

    async def send_many(
        self,
        body: Body,
        *,
        all: bool = False,
        tag: str | None = None,
        namespace: str | None = None,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
        ttl: float | None = None,
        wait: float | None = None,
    ) -> SendStatus:
        """Like `send`, to `all` other members of the private overlay or to the contacts with `tag`.

        A repeat with the same `key` adds nothing, even if the recipients have changed.
        """
        query = {"all": all, "tag": tag, "namespace": namespace, "ttl": duration(ttl), "wait": duration(wait)}
        status = await self._api.call("POST", "/v1/messages/many", query, encode(body), key=key, headers=headers)
        return parse_status(status)

    async def send_batch(
        self,
        to: str,
        messages: Iterable[Body | Outgoing],
        *,
        namespace: str | None = None,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
        ttl: float | None = None,
        wait: float | None = None,
    ) -> Batch:
        """Queues up to 8,192 messages, all or none. With `key`, message N has the key `KEY:N`."""
        if isinstance(messages, Body):
            raise TypeError("send_batch takes a list of bodies; use send for one")
        batch = [_entry(it) if isinstance(it, Outgoing) else {"body": encode(it)} for it in messages]
        query = {"to": to, "namespace": namespace, "ttl": duration(ttl), "wait": duration(wait)}
        path = "/v1/messages/batch"
        return parse(Batch, await self._api.call("POST", path, query, {"messages": batch}, key=key, headers=headers))

    async def send_status(self, id: str, *, wait: float | None = None) -> SendStatus:
        """A sent message's state. `wait` waits for a final one."""
        return parse_status(await self._api.call("GET", _outbox_path(id), {"wait": duration(wait)}))

    async def cancel(self, id: str) -> SendStatus:
        """Stops retransmitting a message. If it had been transmitted, its state is `cancelled_unconfirmed`."""
        return parse_status(await self._api.call("DELETE", _outbox_path(id)))

    async def resend(self, id: str) -> SendStatus:
        """Sends an expired or unconfirmed message again, as a new one."""
        return parse_status(await self._api.call("POST", f"{_outbox_path(id)}/retry"))

    async def request(
        self,
        to: str,
        body: Body,
        *,
        namespace: str | None = None,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float = 5,
    ) -> Reply:
        """Returns the reply, or raises `request/offline`, `request/no_consumer` or `request/timed_out`."""
        query = {"to": to, "namespace": namespace, "timeout": duration(timeout)}
        return parse(Reply, await self._api.call("POST", "/v1/request", query, encode(body), key=key, headers=headers))

    async def consume(self, handler: Handler, **options: Unpack[ConsumeOptions]) -> AsyncConsumer:
        """Starts a task that calls `handler`, which may be a coroutine function, with one message at a time.

        A return acknowledges the message, and the value is the reply if it is a request. An exception is logged,
        and the message is retried with backoff until it is parked. The task outlasts restarts of the daemon.
        """
        return await self._consume(asyncio.create_task, handler, **options)

    async def _consume(
        self,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Future[None]],
        handler: Handler,
        **options: Unpack[ConsumeOptions],
    ) -> AsyncConsumer:
        api, loop = self._api, asyncio.get_running_loop()
        worker = Worker(self._address(), self._home.daemon_exited, handler, **options)
        opened: asyncio.Future[None] = loop.create_future()
        task = spawn(worker.run(lambda: loop.call_soon_threadsafe(opened.set_result, None)))
        consumer = AsyncConsumer(api, worker, task)
        self._consumers.add(consumer)
        task.add_done_callback(lambda _: self._consumers.discard(consumer))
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
        """Waits for up to `limit` messages. Each is redelivered unless it is acknowledged within `lease`."""
        query = {"namespace": namespace, "from": sender, "unordered": unordered, "max": limit}
        times = {"wait": duration(wait), "lease": duration(lease)}
        return parse_messages(await self._api.call("POST", "/v1/receive", query | times))

    async def ack(self, *messages: Message) -> None:
        """Deletes messages from the receive queue, and returns when that is durable."""
        if messages:
            await self._api.call("POST", "/v1/ack", None, {"ids": [it.id for it in messages]})

    async def nack(self, message: Message, *, delay: float | None = None, reason: str | None = None) -> None:
        """Counts a failure, and retries the message after `delay` or with backoff. The fifth failure parks it."""
        await self._api.call("POST", "/v1/nack", {"delay": duration(delay), "reason": reason}, {"ids": [message.lease]})

    async def extend(self, message: Message, lease: float) -> bool:
        """Lets a lease end this long from now. Returns false if it had already ended."""
        extended = await self._api.call("POST", "/v1/extend", {"lease": duration(lease)}, {"ids": [message.lease]})
        return not extended["unknown"]

    async def reply(self, request: Message, body: Body, *, headers: Mapping[str, str] | None = None) -> None:
        """Answers a request, and acknowledges it in the same commit."""
        await self._api.call("POST", "/v1/reply", {"id": request.lease}, encode(body), headers=headers)

    async def contacts(self) -> list[Contact]:
        return [parse(Contact, it) for it in (await self._api.call("GET", "/v1/contacts"))["contacts"]]

    async def add_contact(self, name: str, peer: str) -> Contact:
        """Names an account. If `peer` is a ticket of an open network, the node also dials it."""
        return await self._change_contact("POST", "", {"name": name, "peer": peer})

    async def remove_contact(self, peer: str) -> Contact:
        return await self._change_contact("DELETE", "", {"peer": peer})

    async def block(self, peer: str) -> Contact:
        return await self._change_contact("POST", "/block", {"peer": peer})

    async def unblock(self, peer: str) -> Contact:
        return await self._change_contact("POST", "/unblock", {"peer": peer})

    async def tag(self, peer: str, *tags: str) -> Contact:
        """Adds tags. An account without a name becomes a contact, named after the first tag."""
        return await self._change_contact("POST", "/tag", {"peer": peer, "tags": list(tags)})

    async def untag(self, peer: str, *tags: str) -> Contact:
        return await self._change_contact("POST", "/untag", {"peer": peer, "tags": list(tags)})

    async def _change_contact(self, method: str, path: str, body: Mapping[str, object]) -> Contact:
        return parse(Contact, (await self._api.call(method, f"/v1/contacts{path}", None, body))["contact"])

    async def members(self) -> list[Member]:
        """The private overlay's members and removed members, after its owner unless that is this node."""
        overlay = await self._api.call("GET", "/v1/overlay")
        return [parse(Member, it) for it in [overlay.get("owner_status"), *overlay["members"]] if it]

    async def invite(
        self,
        name: str | None = None,
        *,
        urls: Iterable[str] = (),
        uses: int | None = None,
        expires: float | None = None,
        tags: str | Iterable[str] = (),
        shared: bool = False,
    ) -> str:
        """Returns a ticket for `join`.

        In a private overlay it is a secret, which `uses` and `expires` limit, and its user becomes the contact `name`.
        Every user becomes a contact with `tags`. A `shared` ticket, which needs `uses`, outlasts a user's removal.
        """
        options = [("url", url) for url in urls] + [("uses", uses), ("expires", duration(expires))]
        flags = [f"--{flag}={value}" for flag, value in options if value is not None]
        flags += [f"--tag={tag}" for tag in ([tags] if isinstance(tags, str) else tags)]
        flags += ["--shared"] if shared else []
        report = await self._command("invite", *flags, "--", *([] if name is None else [name]))
        return str(report["ticket"])

    async def join(self, ticket: str) -> str:
        """Links to a ticket's node and returns its DID. The peer is saved and redialled even if this raises."""
        report = await self._command("join", "-", stdin=ticket)
        if failure := report["failure"]:
            raise OverlaneError(failure["error"], "unreachable", failure["message"])
        return str(report["did"])

    async def _command(self, *arguments: str, stdin: str = "") -> Any:
        if "url" in self._options:
            raise OverlaneError("api/bad_request", "usage", f"{arguments[0]} needs the node's home instead of `url`")
        # The program would work on the home even without its daemon, or beyond a token's rights.
        await self.status()
        return await asyncio.to_thread(self._home.run, *arguments, stdin=stdin)


def _entry(message: Outgoing) -> dict[str, object]:
    headers = dict(message.headers or {})
    return {"body": encode(message.body), "key": message.key, "namespace": message.namespace, "headers": headers}


def _outbox_path(id: str) -> str:
    # An empty or dotted segment would name another route, such as the one that cancels everything.
    if not id.strip("."):
        raise OverlaneError("delivery/bad_id", "usage", f"{id!r} is not a message id")
    return f"/v1/outbox/{quote(id, safe='')}"
