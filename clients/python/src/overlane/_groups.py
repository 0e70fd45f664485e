"""Groups and their subscriptions, for asyncio."""

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, Unpack

from ._api import log
from ._consumer import AsyncConsumer, ConsumeOptions
from ._handlers import Handler
from ._live import REACH_SECONDS
from ._records import Body, OverlaneError, encode, parse
from ._rooms import AsyncGroupLive, AsyncPresence, follow

if TYPE_CHECKING:
    from ._node import AsyncNode

# In hexadecimal, this much fits into a request to the daemon.
POSTS_MAX_BYTES = 120 << 10

# The daemon waits no longer than this for a post, in seconds.
READ_WAIT_MAX = 1

JoinStart = Literal["beginning", "now"] | datetime
"""From where a new member fetches the log."""

Start = JoinStart | Literal["last"]
"""Where a new subscription starts. `last` is each author's last post. A time is compared with the authors' clocks."""


@dataclass(slots=True)
class GroupInfo:
    """This node's view of a group."""

    id: str
    name: str
    kind: Literal["log", "owner_log", "table"]
    """In an `owner_log`, only the owner posts."""
    owner: str
    writers: list[str]
    """The accounts that may write to a table besides its owner."""
    members: list[str]
    hosts: list[str]
    member: bool
    """False after the owner has removed this node."""
    posts: int
    """How many posts this node stores."""
    waiting: int
    """How many of this node's posts no host has accepted yet."""
    no_room: bool = False
    """True while this node takes no posts, because its disk is nearly full."""


@dataclass(slots=True)
class Retention:
    """The limits by which this node evicts a group's posts."""

    keep_ms: int | None
    """None if posts do not expire."""
    keep_posts: int
    keep_max_bytes: int
    keep_latest: bool
    """Whether each author's last post is spared from expiry."""


@dataclass(slots=True)
class Post:
    """A post in a group's log."""

    seq: int
    """Its number on this node. To read on, pass `seq + 1` as `start`, or use `read_after`."""
    id: str
    """The same on every node."""
    author: str
    """The author's DID, which the node has verified."""
    written_ms: int
    """The Unix time by the author's clock."""
    body: bytes | None
    """None if this node lacks the key, as for a post from before an invitation without `history`."""
    author_published_name: str | None = None
    """The name that the overlay's owner has published for the author."""

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8; empty if there is none."""
        return (self.body or b"").decode()


@dataclass(slots=True)
class Page:
    """The result of `read_after`."""

    posts: list[Post]
    cursor: str
    """The position after them. Store it together with their effects, and pass it to the next call."""
    missed: int
    """How many posts retention evicted before this page, so that the reader never gets them."""
    more: bool
    """Whether the node has further posts already."""
    current: bool
    """Whether the node has synced with a host since it was last offline. Otherwise newer posts may be missing."""


class Posts(list[Post]):
    """The result of `read`: a list of posts."""

    current: bool
    """As in `Page`."""


@dataclass(slots=True)
class UnsentPost:
    """A post of this node that waits for a host."""

    id: str
    """It keeps this id in the log."""
    written_ms: int
    """The Unix time of its writing."""
    body: bytes | None
    """None if this node no longer has the key."""

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8; empty if there is none."""
        return (self.body or b"").decode()


@dataclass(slots=True)
class RefusedPost:
    """A post of this node that no host has accepted."""

    id: str
    code: str
    """The error code."""
    refused_ms: int
    """The Unix time of the refusal."""
    body: bytes | None
    """None if this node had evicted the post, which then cannot be retried."""

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8; empty if there is none."""
        return (self.body or b"").decode()


@dataclass(slots=True)
class Invitation:
    """The result of `invite_tag` and `invite_all`."""

    ticket: str
    """The ticket for all of them."""
    invited: list[str]
    already: list[str]
    """The accounts that were members before."""
    left_out: dict[str, str]
    """The accounts that could not be added, each with the reason."""
    former: list[str]
    """The accounts that were skipped, because they had been removed or had left. `invite` readmits one."""


@dataclass(slots=True)
class SubscriptionStatus:
    """The progress of a subscription, in posts."""

    name: str
    lag: int | None
    """The unacknowledged posts, including the parked ones. None while this node is not in sync with a host."""
    parked: int
    acked: int
    skipped: int
    """The posts that this node cannot decrypt, or whose author it refuses."""
    missed: int
    """The posts that retention evicted before they reached the queue."""
    problem: str | None = None
    """An error code that says why it is stuck."""


def _position(start: Start) -> dict[str, object]:
    return {"since_ms": round(start.timestamp() * 1000)} if isinstance(start, datetime) else {"from": start}


def _parse_post(post: dict[str, Any]) -> Post:
    return parse(Post, {"body": None, **post})


def _parse_invitation(report: Any) -> Invitation:
    left_out = {entry["account"]: entry["message"] for entry in report.get("left_out", [])}
    invited, already = report.get("invited", []), report.get("already", [])
    return Invitation(report["ticket"], invited, already, left_out, report["former"])


async def request_join(
    node: "AsyncNode", group: Mapping[str, object], start: JoinStart, last: int | None, publish_only: bool
) -> Any:
    if not isinstance(start, datetime) and start not in ("beginning", "now"):
        raise ValueError(f"start must be 'beginning', 'now' or a datetime, not {start!r}")
    part = {} if start == "beginning" else _position(start)
    part |= ({} if last is None else {"last": last}) | ({"publish_only": True} if publish_only else {})
    return await node._api.call("POST", "/v1/groups/join", {"exist_ok": True}, {**group, **part})


async def _statuses(node: "AsyncNode") -> list[Any]:
    return list((await node._api.call("GET", "/v1/groups/subscriptions"))["subscriptions"])


async def find_group(node: "AsyncNode", name: str) -> Any:
    if found := (await node._api.call("GET", "/v1/groups", {"group": name}))["groups"]:
        return found[0]
    raise OverlaneError("api/no_such_group", "usage", f"this node has no group {name!r}; create or join it first")


class AsyncGroup:
    """An encrypted log that its members write and read. `create_group`, `join_group` and `group` return one."""

    id: str
    """The same on every node."""
    name: str
    """Its name on this node."""

    def __init__(self, node: "AsyncNode", report: Mapping[str, Any]) -> None:
        self._node, self.id, self.name = node, report["group"], report["name"]
        self._current = True

    async def _call(self, action: str, fields: Mapping[str, object] | None = None, **options: Any) -> Any:
        body = {"group": self.id, **(fields or {})}
        return await self._node._api.call("POST", f"/v1/groups/{action}", None, body, **options)

    async def info(self) -> GroupInfo:
        """The current members, hosts and numbers of posts."""
        return parse(GroupInfo, {**await find_group(self._node, self.id), "id": self.id})

    def live(self, namespace: str) -> AsyncGroupLive:
        """Sends messages that are never stored to the members that listen now, and listens to them."""
        return AsyncGroupLive(lambda: self._node._session, self.id, namespace)

    def presence(self) -> AsyncPresence:
        """Follows who is here. A member is here while it follows this or listens, and for ten seconds after a send."""
        return follow(self._node._session, self.id)

    async def who(self) -> list[str] | None:
        """The DIDs of the members that are here, or None if no host answers. It does not make this node one of them."""
        # The route has no `wait`, but the call's time limit must allow for it.
        query = {"group": self.id, "wait": None}
        here = (await self._node._api.call("GET", "/v1/groups/who", query, wait=REACH_SECONDS))["here"]
        return None if here is None else [present["member"] for present in here]

    async def invite(
        self, peer: str, *, history: bool = False, host: bool = False, member: bool = True, writer: bool = False
    ) -> str:
        """Adds an account to a group that this node owns, and returns a ticket for `join_group`.

        It can read the earlier posts only with `history`. A `host` stores and serves the log, and cannot read it unless
        it is a `member` too. A member of a table can write only as a `writer`. The ticket is no secret.
        """
        roles = {"member": member, "host": host, "writer": writer}
        return str((await self._invite({"account": peer, **roles}, history))["ticket"])

    async def invite_tag(self, tag: str, *, history: bool = False) -> Invitation:
        """Like `invite`, for the contacts that have `tag` now."""
        return _parse_invitation(await self._invite({"tag": tag, "member": True, "host": False}, history))

    async def invite_all(self, *, history: bool = False) -> Invitation:
        """Like `invite`, for every present member of the private overlay. They can join by the group's name."""
        return _parse_invitation(await self._invite({"all": True}, history))

    async def _invite(self, fields: Mapping[str, object], history: bool) -> Any:
        return await self._call("invite", {**fields, "history": history})

    async def remove(self, peer: str) -> None:
        """Removes an account and changes the group's key, so that it cannot read later posts.

        If the group has other hosts, that holds once one of them has the removal. A stop hands it over or logs it.
        """
        await self._call("remove", {"account": peer})

    async def post(self, body: Body, *, key: str | None = None, wait: float = 30) -> str:
        """Returns the post's id when it is durable here. The node sends it when a host is reachable.

        For 7 days, a repeat with the same `key` returns the first post. While too many posts are unsent, the call waits
        for room for up to `wait`. Concurrent posts keep the order of their calls.
        """
        return (await self.post_batch([body], key=key, wait=wait))[0]

    async def post_batch(self, bodies: Iterable[Body], *, key: str | None = None, wait: float = 30) -> list[str]:
        """Like `post`, for up to 1,024 posts and 120 KiB in one commit, all or none. `key` names the whole batch."""
        if isinstance(bodies, Body):
            raise TypeError("post_batch takes a list of bodies; use post for one")
        digits, deadline = [encode(body).hex() for body in bodies], time.monotonic() + wait
        if (size := sum(map(len, digits)) // 2) > POSTS_MAX_BYTES:
            message = f"{size} bytes are too many: a post takes 60 KiB and a batch 120 KiB; split them, or use share"
            raise OverlaneError("api/too_large", "rejected", message)
        async with self._node._session.post_locks[self.id]:
            posted = await self._call("post", {"bodies": digits}, key=key, wait=max(0, deadline - time.monotonic()))
        return [post["id"] for post in posted["posts"]]

    async def read(self, start: int = 0, *, limit: int = 100) -> Posts:
        """Returns a page of the posts on this node, from number `start` on. The page is empty at the log's end."""
        page = await self._call("read", {"from": start, "most": limit})
        posts = Posts(map(_parse_post, page["posts"]))
        posts.current = self._note_current(page["current"])
        return posts

    def _note_current(self, current: bool) -> bool:
        """Warns when reads stop being current, because a program that does not check would take them for complete."""
        if self._current and not current:
            log.warning("the group %r has not synced with a host yet, so newer posts may be missing", self.name)
        self._current = current
        return current

    async def read_after(
        self,
        cursor: str | None = None,
        *,
        start: Literal["beginning", "now", "last"] = "beginning",
        limit: int = 100,
        wait: float = 0,
    ) -> Page:
        """Returns the posts after the `cursor` of an earlier page, or without one, from `start` on.

        Unlike a number, a cursor neither skips nor repeats a post after the node was restored or has joined again.
        `last` starts with each author's last post. The call waits for up to `wait` for a post.
        """
        if start not in ("beginning", "now", "last"):
            raise ValueError(f"start must be 'beginning', 'now' or 'last', not {start!r}")
        position, deadline = cursor or {"beginning": "new"}.get(start, start), time.monotonic() + wait
        while True:
            left = min(max(0, deadline - time.monotonic()), READ_WAIT_MAX)
            page = await self._node._api.call(
                "POST", "/v1/groups/read", {"cursor": position}, {"group": self.id, "most": limit}, wait=left
            )
            position, missed = page["cursor"], page.get("missed", 0)
            if page["posts"] or missed or time.monotonic() >= deadline:
                posts, more = list(map(_parse_post, page["posts"])), page.get("next") is not None
                return Page(posts, position, missed, more, self._note_current(page["current"]))

    async def retention(self) -> Retention:
        """The limits by which this node evicts the group's posts."""
        return await self.set_retention()

    async def set_retention(
        self,
        *,
        keep: float | None = None,
        posts: int | None = None,
        max_bytes: int | None = None,
        keep_latest: bool | None = None,
        reset: bool = False,
    ) -> Retention:
        """Sets how long and how many of the group's posts this node keeps. Omitted limits stay as they are.

        `keep_latest` spares each author's last post from expiry. `reset` first returns to the node's own limits.
        """
        limits = {
            "keep_ms": None if keep is None else round(keep * 1000),
            "keep_posts": posts,
            "keep_max_bytes": max_bytes,
            "keep_latest": keep_latest,
        }
        return parse(Retention, await self._call("retention", {"reset": reset, **limits}))

    async def unsent(self) -> list[UnsentPost]:
        """Lists this node's posts that wait for a host, oldest first. Each keeps its id when it appears in the log."""
        posts: list[UnsentPost] = []
        request: dict[str, object] = {}
        while True:
            page = await self._call("unsent", request)
            for post in page["posts"]:
                body = None if post["body"] is None else bytes.fromhex(post["body"])
                posts.append(UnsentPost(post["id"], post["written_ms"], body))
            if page["next"] is None:
                return posts
            request["after"] = page["next"]

    async def refused(self) -> list[RefusedPost]:
        """Lists this node's posts that were refused or lost. They stay until `retry` or `discard`."""
        posts: list[RefusedPost] = []
        after = None
        while True:
            page = await self._call("refused", {"after": after})
            for post in page["posts"]:
                body = None if post["body"] is None else bytes.fromhex(post["body"])
                posts.append(RefusedPost(post["id"], post["code"], post["refused_ms"], body))
            after = page["next"]
            if after is None:
                return posts

    async def retry(self, ids: Iterable[str]) -> list[str]:
        """Posts the bodies of these refused posts again, in the order of their writing. Returns their new ids."""
        return list((await self._call("retry", {"posts": list(ids)}))["posts"])

    async def discard(self, ids: Iterable[str]) -> None:
        """Deletes these refused posts."""
        await self._call("discard", {"posts": list(ids)})

    async def subscribe(self, name: str, *, start: Start = "beginning") -> "AsyncSubscription":
        """Feeds the posts into the receive queue, in the namespace `name`, also while no program consumes them.

        If the subscription exists, it keeps its position, so a program can call this at every start.
        """
        report = await self._call("subscribe", {"name": name, **_position(start)})
        return AsyncSubscription(self._node, report["name"])

    async def subscriptions(self) -> list["AsyncSubscription"]:
        """Lists this node's subscriptions to the group."""
        reports = await _statuses(self._node)
        return [AsyncSubscription(self._node, report["name"]) for report in reports if report["group"] == self.id]

    async def leave(self) -> None:
        """Leaves the group and deletes the local copy, including the posts that `info` counts as `waiting`."""
        await self._call("leave")


class AsyncSubscription:
    """A durable position in a group, which `subscribe` returns. Its consumers share its posts."""

    name: str
    """The namespace of its posts in the receive queue."""

    def __init__(self, node: "AsyncNode", name: str) -> None:
        self._node, self.name = node, name

    async def consume(self, handler: Handler, **options: Unpack[ConsumeOptions]) -> AsyncConsumer:
        """The node's `consume` for this namespace. A message's `sender` is the post's author.

        Its headers are `group`, `post` and `written-ms`: the ids of the group and the post, and the author's time.
        """
        return await self._node.consume(handler, **self._select(options))

    def _select(self, options: ConsumeOptions) -> ConsumeOptions:
        if "namespace" in options:
            raise TypeError("a subscription's namespace is its name; pass no `namespace`")
        return {**options, "namespace": self.name}

    async def status(self) -> SubscriptionStatus:
        """Its lag, and what holds it up."""
        for report in await _statuses(self._node):
            if report["name"] == self.name:
                return parse(SubscriptionStatus, report)
        raise OverlaneError("subscription/unknown", "usage", f"the subscription {self.name!r} has been deleted")

    async def unsubscribe(self) -> None:
        """Deletes the subscription and its queued posts. The group keeps them."""
        await self._node._api.call("POST", "/v1/groups/unsubscribe", None, {"name": self.name})
