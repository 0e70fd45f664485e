"""The connection of an object session: an HTTP upgrade, and then frames of a length and a CBOR array."""

import asyncio
import json
import re
from collections.abc import Callable
from typing import Any, Self
from urllib.parse import urlsplit

import cbor2

from ._api import unreachable
from ._http import Address, ConnectError, Stream, connect
from ._records import OverlaneError

PROTOCOL = "overlane-objects/1"
LENGTH_BYTES = 4


class Channel(Stream):
    def __init__(self, receive: Callable[[list[Any]], None], lose: Callable[["Channel"], None]) -> None:
        self._receive, self._lose, self._loop = receive, lose, asyncio.get_running_loop()
        self.ended = asyncio.Event()
        self._upgrade: asyncio.Future[OverlaneError | None] = self._loop.create_future()
        self._input, self._output = b"", bytearray()

    @classmethod
    async def open(
        cls, address: Address, receive: Callable[[list[Any]], None], lose: Callable[["Channel"], None]
    ) -> Self:
        try:
            channel = await connect(address, lambda: cls(receive, lose))
        except ConnectError as error:
            raise unreachable(address.name, error.cause) from error
        await channel._upgrade_connection(address)
        return channel

    async def _upgrade_connection(self, address: Address) -> None:
        url = urlsplit(address.url)
        lines = [f"GET {url.path}/v1/objects HTTP/1.1", f"Host: {url.netloc}", "Connection: upgrade"]
        lines += [f"Upgrade: {PROTOCOL}", *([f"Authorization: Bearer {address.token}"] if address.token else [])]
        self._output += "\r\n".join([*lines, "", ""]).encode()
        self._flush()
        try:
            if refusal := await self._upgrade or (self.ended.is_set() and _broken()):
                raise refusal
        except BaseException:
            self.abort()
            raise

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
        self.transport = None
        self.ended.set()
        if not self._upgrade.done():
            self._upgrade.set_result(_broken())
        self._lose(self)

    def data_received(self, data: bytes) -> None:
        self._input += data
        if not self._upgrade.done():
            return self._read_response()
        data, position = self._input, 0
        while (start := position + LENGTH_BYTES) <= len(data):
            end = start + int.from_bytes(data[position:start])
            if end > len(data):
                break
            self._receive(cbor2.loads(data[start:end]))
            position = end
        self._input = data[position:]

    def _read_response(self) -> None:
        head, is_complete, body = self._input.partition(b"\r\n\r\n")
        length = re.search(rb"(?im)^content-length: *(\d+)", head)
        if is_complete and head.startswith(b"HTTP/1.1 101"):
            self._input = body
            self._upgrade.set_result(None)
        elif is_complete and len(body) >= (int(length[1]) if length else 0):
            self._upgrade.set_result(_refusal(body))


def _broken() -> OverlaneError:
    return OverlaneError("api/broken", "unreachable", "the node did not open a session for objects")


def _refusal(body: bytes) -> OverlaneError:
    try:
        error = json.loads(body)
        return OverlaneError(error["error"], error["fault"], error["message"])
    except (ValueError, KeyError, TypeError):
        return _broken()
