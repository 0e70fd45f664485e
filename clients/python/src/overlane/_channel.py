"""HTTP upgrades, and the connection of an object session, whose frames are a length and a CBOR array."""

import asyncio
import json
import re
from collections.abc import Callable
from typing import Any, Self, TypeVar
from urllib.parse import urlsplit

import cbor2

from ._api import unreachable
from ._http import Address, ConnectError, Stream, connect
from ._records import OverlaneError

PROTOCOL = "overlane-objects/1"
LENGTH_BYTES = 4

U = TypeVar("U", bound="Upgrading")


class Upgrading(Stream):
    """A connection that begins with an HTTP upgrade, and then carries frames."""

    def __init__(self) -> None:
        self._loop, self._input = asyncio.get_running_loop(), b""
        self._upgrade: asyncio.Future[OverlaneError | None] = self._loop.create_future()

    @staticmethod
    async def upgrade(address: Address, path: str, protocol: str, new: Callable[[], U]) -> U:
        try:
            connection = await connect(address, new)
        except ConnectError as error:
            raise unreachable(address.name, error.cause) from error
        url = urlsplit(address.url)
        lines = [f"GET {url.path}{path} HTTP/1.1", f"Host: {url.netloc}", "Connection: upgrade"]
        lines += [f"Upgrade: {protocol}", *([f"Authorization: Bearer {address.token}"] if address.token else [])]
        if connection.transport:
            connection.transport.write("\r\n".join([*lines, "", ""]).encode())
        try:
            if refusal := await connection._upgrade:
                raise refusal
        except BaseException:
            connection.abort()
            raise
        return connection

    def connection_lost(self, error: Exception | None) -> None:
        self.transport = None
        if not self._upgrade.done():
            self._upgrade.set_result(_broken())

    def data_received(self, data: bytes) -> None:
        self._input += data
        if not self._upgrade.done():
            head, is_complete, body = self._input.partition(b"\r\n\r\n")
            if not (is_complete and head.startswith(b"HTTP/1.1 101")):
                length = re.search(rb"(?im)^content-length: *(\d+)", head)
                if is_complete and len(body) >= (int(length[1]) if length else 0):
                    self._upgrade.set_result(parse_refusal(body))
                return
            self._input = body
            self._upgrade.set_result(None)
        self.read_frames()

    def read_frames(self) -> None:
        """Consumes the complete frames at the start of the input."""
        raise NotImplementedError


class Channel(Upgrading):
    def __init__(self, receive: Callable[[list[Any]], None], lose: Callable[["Channel"], None]) -> None:
        super().__init__()
        self._receive, self._lose = receive, lose
        self.ended = asyncio.Event()
        self._output = bytearray()

    @classmethod
    async def open(
        cls, address: Address, receive: Callable[[list[Any]], None], lose: Callable[["Channel"], None]
    ) -> Self:
        channel = await cls.upgrade(address, "/v1/objects", PROTOCOL, lambda: cls(receive, lose))
        if channel.ended.is_set():
            raise _broken()
        return channel

    def send(self, *frame: object) -> None:
        """The frames of one turn of the loop share a write."""
        encoded = cbor2.dumps(frame)
        if not self._output:
            self._loop.call_soon(self._flush)
        self._output += len(encoded).to_bytes(LENGTH_BYTES) + encoded

    def _flush(self) -> None:
        output, self._output = self._output, bytearray()
        if self.transport and not self.transport.is_closing():
            self.transport.write(output)

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self.ended.set()
        self._lose(self)

    def read_frames(self) -> None:
        data, position = self._input, 0
        while (start := position + LENGTH_BYTES) <= len(data):
            end = start + int.from_bytes(data[position:start])
            if end > len(data):
                break
            self._receive(cbor2.loads(data[start:end]))
            position = end
        self._input = data[position:]


def _broken() -> OverlaneError:
    return OverlaneError("api/broken", "unreachable", "the node did not upgrade the connection")


def parse_refusal(body: bytes) -> OverlaneError:
    try:
        error = json.loads(body)
        return OverlaneError(error["error"], error["fault"], error["message"])
    except (ValueError, KeyError, TypeError):
        return _broken()
