"""A group's live messages and presence."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, Self

from ._live import AsyncLiveListener, Newest, Reader, Stream, Target
from ._records import Body

if TYPE_CHECKING:
    from ._session import Session

LIVE_PATH = "/v1/groups/live"
PRESENCE_PATH = "/v1/groups/presence"


@dataclass(slots=True)
class PresenceChange:
    """One step of a group's presence."""

    change: Literal["here", "current", "joined", "left", "unknown"]
    """`here` names each member of the first list, and `current` ends it. `unknown` lasts until the next `current`."""
    member: str | None = None
    """The member's DID, unless the change is `current` or `unknown`."""
    name: str | None = None
    """Its contact name, or else its published name, which grants nothing."""


class Changes:
    """Gives a reader the difference between what it has read and the present, also across restarts of the daemon."""

    def __init__(self) -> None:
        # The names of the members that the daemon has reported, by DID.
        self._here: dict[str, str | None] = {}
        # Whether the first list of this connection is still incomplete.
        self._is_listing = True
        self._is_unknown = False
        # What the reader knows after the last of `_changes`.
        self._shown: dict[str, str | None] | None = None
        self._shows_unknown = False
        self._changes: deque[PresenceChange] = deque()

    def push(self, report: dict[str, Any]) -> None:
        match report["change"]:
            case "here" | "joined":
                self._here[report["member"]] = report.get("name")
            case "left":
                self._here.pop(report["member"], None)
            case "current":
                self._is_listing = self._is_unknown = False
            case "unknown":
                self._is_unknown = True

    def interrupt(self) -> None:
        self._here = {}
        self._is_listing = self._is_unknown = True

    def clear(self) -> None:
        self._changes.clear()
        self._is_listing, self._is_unknown = True, False

    def pop(self) -> PresenceChange | None:
        if not self._changes:
            self._compare()
        return self._changes.popleft() if self._changes else None

    def _compare(self) -> None:
        if self._is_unknown and not self._shows_unknown:
            self._changes.append(PresenceChange("unknown"))
            self._shows_unknown = True
        if self._is_unknown or self._is_listing:
            return
        shown, here = self._shown or {}, self._here
        arrival: Literal["here", "joined"] = "here" if self._shown is None else "joined"
        self._changes.extend(PresenceChange("left", did, name) for did, name in shown.items() if did not in here)
        self._changes.extend(PresenceChange(arrival, did, name) for did, name in here.items() if did not in shown)
        if self._shown is None or self._shows_unknown:
            self._changes.append(PresenceChange("current"))
        self._shown, self._shows_unknown = dict(here), False


class AsyncPresence(Reader[PresenceChange]):
    """Yields who is here in a group, a marker, and then who joins and leaves. This node is here until it is closed.

    A slow reader gets the difference between what it has read and the present. While the daemon restarts, presence is
    `unknown`. Awaiting it, or entering it with `async with`, waits as `ready` does.
    """

    async def ready(self) -> Self:
        """Waits until the daemon follows the group."""
        return await self

    async def receive(self, *, wait: float | None = None) -> PresenceChange | None:
        """Returns the next change, or None after `wait` or once it is closed. By default it has no limit."""
        return await self._stream.receive(wait)

    def close(self) -> None:
        """Stops following. This node then leaves, unless another handle keeps it here."""
        self._stream.close_from_any_thread()


def follow(session: "Session", group: str) -> AsyncPresence:
    return AsyncPresence(Stream(session, Target(PRESENCE_PATH, (("group", group),)), Changes()))


class AsyncGroupLive:
    """The live messages of one namespace of a group. They go to the members that listen now."""

    namespace: str

    def __init__(self, session: Callable[[], "Session"], group: str, namespace: str) -> None:
        if not isinstance(namespace, str):
            raise TypeError('live takes a namespace, as in live("pose")')
        self._session, self.namespace = session, namespace
        self._target = Target(LIVE_PATH, (("group", group), ("namespace", namespace)))

    async def send(self, body: Body) -> None:
        """Sends up to 16 KiB to each member that listens, including this node. It never waits for them.

        This node is here for ten seconds afterwards. Raises for bad input, or if the copies exceed the node's budget.
        """
        await self._session().live.send(self._target, body)

    async def reach(self) -> list[str]:
        """Returns the DIDs of the members that listen, once a host has named them. Raises `live/no_host`."""
        return list((await self._session().live.reach(self._target))["listeners"])

    def listen(self, *, latest: bool = False) -> AsyncLiveListener:
        """Starts a listener, which keeps this node here. With `latest`, a slow one gets only each sender's newest."""
        return AsyncLiveListener(Stream(self._session(), self._target, Newest(latest=latest)))
