"""Byte streams: an asyncio transport over the frames of an upgraded connection."""

import asyncio
from collections.abc import Iterable
from typing import Any
from urllib.parse import urlencode

from ._channel import Upgrading, parse_refusal
from ._http import Address
from ._records import OverlaneError

PROTOCOL = "overlane-stream/1"
# A frame is one byte for its kind, three for its length, and a body.
DATA, END, ERROR, DONE = range(4)
HEAD_BYTES = 4
BODY_MAX_BYTES = 1 << 16
READER_LIMIT_BYTES = 1 << 18


class _Reader(asyncio.StreamReader):
    has_end = False

    def set_exception(self, error: Any) -> None:  # noqa: ANN401
        """What has arrived whole stays readable, even if the other direction fails."""
        if not self.has_end:
            super().set_exception(error)


class _Writer(asyncio.StreamWriter):
    def __del__(self) -> None:
        """The base class would close, and so pass a part of the data for the whole."""
        if not self.transport.is_closing():
            self.transport.abort()


class _Tunnel(Upgrading):
    """Turns frames into the calls that asyncio's streams expect."""

    def __init__(self) -> None:
        super().__init__()
        self.reader = _Reader(READER_LIMIT_BYTES)
        self.protocol = asyncio.StreamReaderProtocol(self.reader)
        self.outer = _Transport(self)
        self.protocol.connection_made(self.outer)
        self.is_closed = False
        self.is_reading = True
        self.ended = asyncio.Event()
        self.error: OverlaneError | None = None

    def send(self, kind: int, body: bytes | memoryview = b"") -> None:
        if self.transport and not self.transport.is_closing():
            self.transport.write((kind << 24 | len(body)).to_bytes(HEAD_BYTES) + body)

    def pause_writing(self) -> None:
        self.protocol.pause_writing()

    def resume_writing(self) -> None:
        self.protocol.resume_writing()

    def read_frames(self) -> None:
        data, position = self._input, 0
        while (start := position + HEAD_BYTES) <= len(data):
            end = start + int.from_bytes(data[position + 1 : start])
            if end > len(data):
                break
            self._handle(data[position], data[start:end])
            position = end
        self._input = data[position:]

    def _handle(self, kind: int, body: bytes) -> None:
        if kind in {DATA, END} and not self.is_reading:
            return
        if kind == DATA:
            self.reader.feed_data(body)
        elif kind == END:
            self.reader.has_end = True
            self.reader.feed_eof()
        else:
            self.is_closed = True
            self.error = parse_refusal(body) if kind == ERROR else None
            self.abort()

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        if not self.is_closed:
            self.error = OverlaneError("stream/lost", "unreachable", "the stream was lost: this node has stopped")
        if self._upgrade.cancelled() or not self._upgrade.result():
            # After a local close, asyncio would give the reader an EOF.
            cut = OverlaneError("stream/reset", "unreachable", "the stream was closed before its end")
            self.reader.set_exception(self.error or cut)
            self.protocol.connection_lost(self.error)
        self.ended.set()


class _Transport(asyncio.Transport):
    def __init__(self, tunnel: _Tunnel) -> None:
        super().__init__()
        self._tunnel, self._has_sent_end, self._is_closing = tunnel, False, False

    def write(self, data: "bytes | bytearray | memoryview[Any]") -> None:
        if self._has_sent_end:
            raise RuntimeError("cannot call write() after write_eof() or close()")
        view = memoryview(data).cast("B")
        for start in range(0, len(view), BODY_MAX_BYTES):
            self._tunnel.send(DATA, view[start : start + BODY_MAX_BYTES])

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if not self._has_sent_end:
            self._has_sent_end = True
            self._tunnel.send(END)

    def close(self) -> None:
        self.write_eof()
        self._is_closing = True
        # The daemon's last frame says whether this end's data has arrived, and closes the connection.
        if self._tunnel.is_reading:
            self._tunnel.is_reading = False
            self._tunnel.send(DONE)
        self.resume_reading()

    def abort(self) -> None:
        self._tunnel.is_closed = self._is_closing = True
        self._tunnel.abort()

    def is_closing(self) -> bool:
        return self._is_closing or not self._tunnel.transport

    def pause_reading(self) -> None:
        if self._tunnel.transport:
            self._tunnel.transport.pause_reading()

    def resume_reading(self) -> None:
        if self._tunnel.transport:
            self._tunnel.transport.resume_reading()


async def close_all(transports: Iterable[asyncio.WriteTransport]) -> OverlaneError | None:
    """Aborts the streams that were not ended, and waits until the others have arrived. Returns the first failure."""
    waiting = []
    for transport in transports:
        if isinstance(transport, _Transport) and transport._has_sent_end and transport._tunnel.transport:
            transport.close()
            waiting.append(transport._tunnel)
        else:
            transport.abort()
    for tunnel in waiting:
        await tunnel.ended.wait()
    return next((tunnel.error for tunnel in waiting if tunnel.error), None)


async def open_stream(address: Address, peer: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    query = urlencode({"peer": peer, "port": port}, errors="replace")
    tunnel = await Upgrading.upgrade(address, f"/v1/connect?{query}", PROTOCOL, _Tunnel)
    return tunnel.reader, _Writer(tunnel.outer, tunnel.protocol, tunnel.reader, asyncio.get_running_loop())
