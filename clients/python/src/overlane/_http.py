"""HTTP/1.1 connections to the daemon: over its Unix socket, its named pipe on Windows, or TCP."""

import asyncio
import sys
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Any, TypeVar, cast
from urllib.parse import urlsplit

import httptools

from . import _fork

# A connection is not used again this long after its last request, because the daemon closes an idle one after 10 s.
IDLE_SECONDS = 5
# A response whose reader is this far behind gets backpressure.
BUFFER_BYTES = 1 << 17


@dataclass(frozen=True)
class Address:
    name: str
    """The home or the URL, for error messages."""
    socket: str | None
    url: str
    token: str | None = field(repr=False)


class ConnectError(Exception):
    """No connection was made, so the daemon has not seen the request."""

    def __init__(self, cause: OSError) -> None:
        super().__init__(cause)
        self.cause = cause


class Stream(asyncio.Protocol):
    """A connection that no forked child inherits."""

    transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def abort(self) -> None:
        if self.transport:
            self.transport.abort()

    def descriptor(self) -> int:
        transport = self.transport
        return transport.get_extra_info("socket").fileno() if transport and not transport.is_closing() else -1


S = TypeVar("S", bound=Stream)


async def connect(address: Address, new: Callable[[], S]) -> S:
    loop, url = asyncio.get_running_loop(), urlsplit(address.url)
    while True:
        generation = _fork.generation
        try:
            if not address.socket:
                secure = url.scheme == "https"
                port = url.port or (443 if secure else 80)
                _, stream = await loop.create_connection(new, url.hostname or "", port, ssl=secure)
            elif sys.platform == "win32":
                _, stream = await cast(Any, loop).create_pipe_connection(new, _pipe_name(Path(address.socket)))
            else:
                _, stream = await loop.create_unix_connection(new, address.socket)
        except OSError as error:
            raise ConnectError(error) from error
        _fork.keep_private(stream, Stream.descriptor)
        if generation == _fork.generation:
            return stream
        # A child may have got the socket before it was registered.
        stream.abort()


def _pipe_name(socket_file: Path) -> str:
    """A running daemon keeps writers out of the file. Otherwise, the name in it may be another user's by now."""
    try:
        socket_file.open("r+").close()
    except PermissionError:
        return socket_file.read_text()
    raise ConnectionRefusedError(f"{socket_file} is stale")


class Content(asyncio.StreamReader):
    """A response's body. Reading raises `ConnectionError` if it is cut short."""

    async def iter_any(self) -> AsyncIterator[bytes]:
        while chunk := await self.read(sys.maxsize):
            yield chunk


class Response:
    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        """The names are in lower case."""
        self.content = Content(BUFFER_BYTES)

    async def read(self) -> bytes:
        return await self.content.read()


class Connection(Stream):
    """Carries one request at a time. The methods named `on_…` are the parser's callbacks."""

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        self._response: Response | None = None
        self._head: asyncio.Future[Response] | None = None
        self._is_reusable = False
        self.used_at = 0.0

    def request(self, head: bytes, body: bytes) -> asyncio.Future[Response]:
        """The result has the response's head."""
        # The daemon's idle time begins no earlier, however late a blocked loop reads the response.
        self.used_at = time.monotonic()
        self._head = asyncio.get_running_loop().create_future()
        self._response, self._is_reusable = Response(), False
        if self.transport and not self.transport.is_closing():
            self._response.content.set_transport(self.transport)
            self.transport.writelines((head, body) if body else (head,))
        else:
            self._fail(ConnectionResetError("the connection is closed"))
        return self._head

    @property
    def is_idle(self) -> bool:
        transport = self.transport
        return self._is_reusable and bool(transport and transport.is_reading() and not transport.is_closing())

    def data_received(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            self._fail(ConnectionError(f"not an HTTP response: {error}"))
            self.abort()

    def connection_lost(self, error: Exception | None) -> None:
        self.transport, response = None, self._response
        # A proxy that speaks HTTP/1.0 ends a body by closing the connection.
        if response and response.status and not error and not response.headers.keys() & _FRAMING:
            self.on_message_complete()
        self._fail(ConnectionResetError(str(error or "closed by the node")))

    def _fail(self, error: ConnectionError) -> None:
        response, self._response = self._response, None
        if self._head and not self._head.done():
            self._head.set_exception(error)
        elif response:
            response.content.set_exception(error)

    def on_header(self, name: bytes, value: bytes) -> None:
        if self._response:
            self._response.headers[name.decode("latin-1").lower()] = value.decode(errors="replace")

    def _is_interim(self) -> bool:
        """A proxy may send responses with a status below 200 before the final one (RFC 9110, 15.2)."""
        return self._parser.get_status_code() < HTTPStatus.OK

    def on_headers_complete(self) -> None:
        if self._response and self._is_interim():
            self._response.headers.clear()
        elif self._response and self._head and not self._head.done():
            self._response.status = self._parser.get_status_code()
            self._head.set_result(self._response)

    def on_body(self, body: bytes) -> None:
        if self._response:
            self._response.content.feed_data(body)

    def on_message_complete(self) -> None:
        if self._is_interim():
            return
        response, self._response = self._response, None
        # After an early response, the rest of the request would be taken for the next one.
        is_sent = bool(self.transport and self.transport.get_write_buffer_size() == 0)
        self._is_reusable = bool(response) and is_sent and self._parser.should_keep_alive()
        if response:
            response.content.feed_eof()


_FRAMING = {"content-length", "transfer-encoding"}


class Pool:
    """Has no limit, because calls that wait could then hold up the calls that they wait for."""

    def __init__(self, address: Address) -> None:
        self._address = address
        self._idle: list[Connection] = []
        self._busy: set[Connection] = set()
        self.is_closed = False

    async def take(self) -> Connection:
        """The caller must give the connection back."""
        oldest = time.monotonic() - IDLE_SECONDS
        while self._idle and not (self._idle[-1].is_idle and self._idle[-1].used_at > oldest):
            self._idle.pop().abort()
        connection = self._idle.pop() if self._idle else await connect(self._address, Connection)
        self._busy.add(connection)
        if self.is_closed:
            connection.abort()
        return connection

    def give_back(self, connection: Connection) -> None:
        self._busy.discard(connection)
        if connection.is_idle and not self.is_closed:
            self._idle.append(connection)
        else:
            connection.abort()

    async def close(self) -> None:
        self.is_closed = True
        for connection in *self._idle, *self._busy:
            connection.abort()
        self._idle.clear()
        # The transports close their sockets in the loop's next turn.
        await asyncio.sleep(0)
