"""Tables, for asyncio."""

import asyncio
import builtins
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from ._api import RECONNECT_SECONDS
from ._groups import READ_WAIT_MAX, AsyncGroup
from ._records import Body, OverlaneError, encode
from ._session import ABSENT

if TYPE_CHECKING:
    from ._node import AsyncNode


@dataclass(slots=True)
class Entry:
    """The newest entry of a table's key."""

    key: str
    value: bytes | None
    """None only in a watch, where it means that the key was deleted."""
    author: str
    """The DID of the account that wrote it, which the node has verified."""
    author_name: str | None
    written_ms: int
    """The Unix time by the author's clock."""
    unsent: bool
    """Whether this node wrote it, and no host has confirmed it yet."""

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8; empty if there is none."""
        return (self.value or b"").decode()


@dataclass(slots=True)
class Lookup:
    """The result of a table's `get`."""

    entry: Entry | None
    """None if the key has no value."""
    current: bool
    """Whether the node has synced with a host and has kept contact since. Otherwise a newer value may be missing."""


@dataclass(slots=True)
class Listing:
    """The result of a table's `list`."""

    entries: list[Entry]
    unreadable: int
    """How many entries of the whole table this node cannot read."""
    current: bool
    """As in `Lookup`, and False if any entry is unreadable."""


@dataclass(slots=True)
class Marker:
    """Follows the present values in a watch, and comes again whenever `current` changes."""

    current: bool
    """As in `Listing`."""


def _parse_entry(report: Mapping[str, Any]) -> Entry:
    value = report["text"].encode() if "text" in report else bytes.fromhex(report["hex"]) if "hex" in report else None
    name = report.get("author_name")
    return Entry(report["key"], value, report["author"], name, report["written_ms"], report.get("unsent", False))


class AsyncTable:
    """The newest value of each key. Every member has a whole copy, so reads and writes work offline."""

    id: str
    """The same on every node."""
    name: str
    """Its name on this node."""
    group: AsyncGroup
    """The table as a group, which invites and removes members, and leaves."""

    def __init__(self, node: "AsyncNode", report: Mapping[str, Any]) -> None:
        # A group that has no member list yet may be a table.
        if report["kind"] != "table" and report["members"]:
            raise OverlaneError("table/not_a_table", "usage", f"the group {report['name']!r} is not a table")
        self._node, self.id, self.name, self.group = node, report["group"], report["name"], AsyncGroup(node, report)

    async def _call(self, action: str, fields: Mapping[str, object], **options: Any) -> Any:
        return await self._node._api.call("POST", f"/v1/tables/{action}", None, {"table": self.id, **fields}, **options)

    async def _write(self, action: str, fields: Mapping[str, object]) -> None:
        async with self._node._session.post_locks[self.id]:
            await self._call(action, fields)

    async def put(self, key: str, value: Body) -> None:
        """Sets a key of up to 512 bytes to a value of up to 56 KiB, and returns when that is durable here.

        The node sends it when a host is reachable. Concurrent writes keep the order of their calls.
        """
        await self.put_batch({key: value})

    async def put_batch(self, values: Mapping[str, Body]) -> None:
        """Like `put`, for up to 1,024 keys in a shared commit."""
        await self._write("put", {"entries": [{"key": key, "hex": encode(body).hex()} for key, body in values.items()]})

    async def delete(self, key: str) -> None:
        """Deletes a key, whether or not this node has a value for it."""
        await self._write("delete", {"keys": [key]})

    async def get(self, key: str) -> Lookup:
        """Reads one key. Like every read, the first after a start or an outage waits up to 5 seconds for a sync."""
        found = await self._call("get", {"key": key})
        return Lookup(found["entry"] and _parse_entry(found["entry"]), found["current"])

    async def watch(self, prefix: str = "") -> AsyncIterator[Entry | Marker]:
        """Yields the values of the keys that start with `prefix`, a `Marker`, and then their changes.

        A slow loop gets only the newest value of each key. The watch outlasts a restart of the daemon, after which it
        yields every value and deletion again.
        """
        cursor = None
        while True:
            events, cursor = await self._changes(prefix, cursor)
            for event in events:
                yield event

    async def _changes(self, prefix: str, cursor: str | None) -> tuple[builtins.list[Entry | Marker], str | None]:
        try:
            page = await self._call("watch", {"prefix": prefix, "cursor": cursor}, wait=READ_WAIT_MAX)
        except OverlaneError as error:
            if cursor is None or error.code not in (*ABSENT, "group/closed") or self._node._session.gone_for_good():
                raise
            await asyncio.sleep(RECONNECT_SECONDS)
            return [], cursor
        marker = [] if page["marker"] is None else [Marker(page["marker"])]
        return [*map(_parse_entry, page["entries"]), *marker], page["cursor"]

    async def list(self, prefix: str = "") -> Listing:
        """Reads all keys that start with `prefix`, in the order of their bytes."""
        listing, after = Listing([], 0, True), None
        while True:
            page = await self._call("list", {"prefix": prefix, "after": after})
            listing.entries += map(_parse_entry, page["entries"])
            listing.unreadable = page["unreadable"]
            listing.current &= page["current"]
            if (after := page["next"]) is None:
                return listing
