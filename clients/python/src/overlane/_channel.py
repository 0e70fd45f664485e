"""The connection of an object session: an HTTP upgrade, and then frames of a length and a CBOR array."""

import asyncio
import json
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast
from urllib.parse import urlsplit

import cbor2

from . import _fork
from ._api import Address, _descriptor, unreachable
from ._pipe import pipe_name
from ._records import OverlaneError

PROTOCOL = "overlane-objects/1"
LENGTH_BYTES = 4


class Channel(asyncio.Protocol):
    def __init__(self, receive: Callable[[list[Any]], None], lose: Callable[["Channel"], None]) -> None:
        self._receive, self._lose, self._loop = receive, lose, asyncio.get_running_loop()
        self.transport: asyncio.Transport | None = None
        self.ended = asyncio.Event()
        self._upgrade: asyncio.Future[OverlaneError | None] = self._loop.create_future()
        self._input, self._output = b"", bytearray()

    async def open(self, address: Address) -> bool:
        """Returns false if a forked child may have got the socket, which is then closed."""
        url, generation = urlsplit(address.url), _fork.generation
        try:
            if not address.socket:
                secure = url.scheme == "https"
                port = url.port or (443 if secure else 80)
                await self._loop.create_connection(lambda: self, url.hostname or "", port, ssl=secure)
            elif sys.platform == "win32":
                await cast(Any, self._loop).create_pipe_connection(lambda: self, pipe_name(Path(address.socket)))
            else:
                await self._loop.create_unix_connection(lambda: self, address.socket)
        except OSError as error:
            raise unreachable(address.name, error) from error
        _fork.keep_private(self, _descriptor)
        if generation != _fork.generation:
            self.abort()
            return False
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
        return True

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

    def abort(self) -> None:
        if self.transport:
            self.transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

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
