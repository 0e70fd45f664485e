"""Calls the daemon's HTTP API, and reports every failure as an `OverlaneError`."""

import asyncio
import json
import logging
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

import cbor2

from ._http import Address, ConnectError, Connection, Pool, Response
from ._records import OverlaneError

log = logging.getLogger("overlane")

CBOR = "application/cbor"
# This client works only with a daemon of the same protocol.
PROTOCOL = 3
RECONNECT_SECONDS = 0.2
# How long the daemon may take for a call that has no wait of its own, and beyond the wait of one that has.
RESPONSE_SECONDS = 30
GRACE_SECONDS = 5
# The most that a daemon's waits for the current names, posts and mail add to that.
READY_MAX_SECONDS = 20
# The end of a time limit, in which the client asks whether the daemon is in such a wait.
LAST_SECONDS = 2
# A large body gets the time that a slow disk needs to store it.
SLOW_DISK_BYTES_PER_SECOND = 1_000_000
# The longest URL that the daemon takes. It also bounds the idempotency key.
HEAD_MAX_BYTES = 65_534
# The errors that a consumer waits out.
DAEMON_GONE = {
    "api/broken",
    "api/no_such_consumer",
    "api/not_running",
    "api/standby",
    "api/stopping",
    "api/too_many_waiting",
    "node/closed",
}


def duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{round(seconds * 1000)}ms"


@asynccontextmanager
async def _time_limit(
    seconds: float, delay_age: Callable[[], Awaitable[float]] | None
) -> AsyncIterator[Callable[[], None]]:
    """Yields a function that lifts the limit. It begins anew when the daemon is ready, which `delay_age` dates.

    The last seconds have their own timer, so that a blocked event loop still reads a response that came in time.
    """
    if seconds == math.inf:
        yield lambda: None
        return
    loop, last = asyncio.get_running_loop(), min(LAST_SECONDS, seconds / 2)
    latest = loop.time() + seconds + READY_MAX_SECONDS
    async with asyncio.timeout(None) as timeout:
        pending: asyncio.TimerHandle | asyncio.Task[None]

        def start_last() -> None:
            nonlocal pending
            timeout.reschedule(loop.time() + last)
            if delay_age:
                pending = loop.create_task(prolong(delay_age))

        async def prolong(delay_age: Callable[[], Awaitable[float]]) -> None:
            nonlocal pending
            age = await delay_age()
            end = min(loop.time() - age + seconds, latest)
            if end - last > loop.time() and not timeout.expired():
                timeout.reschedule(None)
                pending = loop.call_at(end - last, start_last)

        def lift() -> None:
            pending.cancel()
            if not timeout.expired():
                timeout.reschedule(None)

        pending = loop.call_later(seconds - last, start_last)
        try:
            yield lift
        finally:
            pending.cancel()


def _check_head(size: int) -> None:
    """Refuses a request that could not reach the daemon, whose failure would look like a lost response."""
    if size > HEAD_MAX_BYTES:
        cause = f"the names, headers and key take {size} bytes, and at most {HEAD_MAX_BYTES} can be sent"
        raise OverlaneError("api/options_too_long", "usage", f"{cause}; put large values in the body")


class Api:
    """A pool of connections, for use on the event loop that creates it."""

    def __init__(self, address: Address, response_timeout: float | None, restarts: Callable[[], bool] = bool) -> None:
        """While `restarts` returns true, a call waits for a daemon that is not running."""
        self._address, self.response_timeout, self._restarts = address, response_timeout, restarts
        url = urlsplit(address.url)
        # Without `Overlane-Ready`, a call with a short `wait` would make do with the saved names and posts.
        lines = [f"Host: {url.netloc}", f"Accept: {CBOR}", "Overlane-Ready: wait"]
        lines += [f"User-Agent: overlane/python protocol/{PROTOCOL}"]
        lines += [f"Authorization: Bearer {address.token}"] if address.token else []
        if not all(line.isprintable() for line in [*lines, url.path]):
            raise ValueError("the URL or the token has a control character")
        self._prefix, self._lines = url.path, "".join(f"{line}\r\n" for line in lines)
        self._pool = Pool(address)

    async def close(self) -> None:
        await self._pool.close()

    def unanswered(self, seconds: float) -> OverlaneError:
        cause = f"the node on {self._address.name} has not answered in {seconds:.3g} s"
        return OverlaneError("api/broken", "unreachable", f"{cause}; the call may or may not have taken effect")

    def _limit(self, wait: float | None, size: int) -> float:
        patience = self.response_timeout or (GRACE_SECONDS if wait else RESPONSE_SECONDS)
        return (wait or 0) + patience + size / SLOW_DISK_BYTES_PER_SECOND

    async def _delay_age(self) -> float:
        """How long ago a call last waited until the daemon was ready."""
        try:
            age_ms = (await self.call("GET", "/v1/queue/ready/delay", limit=LAST_SECONDS))["age_ms"]
        except OverlaneError:
            return math.inf
        return math.inf if age_ms is None else float(age_ms) / 1000

    @asynccontextmanager
    async def time_limit(self, wait: float | None, size: int) -> AsyncIterator[None]:
        """Gives several steps the time limit of one call."""
        limit = self._limit(wait, size)
        try:
            async with _time_limit(limit, self._delay_age):
                yield
        except TimeoutError as error:
            raise self.unanswered(limit) from error

    @asynccontextmanager
    async def stream(
        self,
        method: str,
        path: str,
        query: Mapping[str, object] | None = None,
        body: object = None,
        *,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
        wait: float | None = None,
        limit: float | None = None,
        endless: bool = True,
    ) -> AsyncIterator[Response]:
        """Sends `body` unchanged if it is bytes, and otherwise as CBOR. `headers` are a message's.

        The daemon waits for up to `wait`. `limit` replaces the time limit that follows from that, which covers only
        the start of an `endless` response.
        """
        params = [
            (name, str(value).lower() if isinstance(value, bool) else str(value))
            for name, value in {"wait": duration(wait), **(query or {})}.items()
            if value is not None
        ]
        for name, value in (headers or {}).items():
            if "=" in name:
                raise OverlaneError("delivery/bad_header", "usage", f"the header name {name!r} contains '='")
            params.append(("header", f"{name}={value}"))
        target = f"{self._prefix}{path}?{urlencode(params, errors='replace')}" if params else self._prefix + path
        quoted_key = quote(key or "")
        _check_head(len(target) + len(quoted_key))
        lines = self._lines if key is None else f'{self._lines}Idempotency-Key: %"{quoted_key}"\r\n'
        if body is not None and not isinstance(body, bytes):
            body, lines = cbor2.dumps(body), f"{lines}Content-Type: {CBOR}\r\n"
        content, name = body or b"", self._address.name
        head = f"{method} {target} HTTP/1.1\r\n{lines}Content-Length: {len(content)}\r\n\r\n".encode()
        delay_age = None if limit else self._delay_age
        limit = limit or self._limit(wait, len(content))
        try:
            async with _time_limit(limit, delay_age) as lift:
                connection = await self._connect()
                try:
                    response = await connection.request(head, content)
                    if response.status >= 300:
                        raise await refusal(response)
                    _check_protocol(response)
                    if endless:
                        lift()
                    yield response
                finally:
                    self._pool.give_back(connection)
        except TimeoutError as error:
            raise self.unanswered(limit) from error
        except ConnectionError as error:
            if self._pool.is_closed:
                raise closed() from error
            message = f"the connection to {name} broke ({error}); the call may or may not have taken effect"
            raise OverlaneError("api/broken", "unreachable", message) from error

    async def _connect(self) -> Connection:
        while not self._pool.is_closed:
            try:
                return await self._pool.take()
            except ConnectError as error:
                if not self._restarts():
                    raise unreachable(self._address.name, error.cause) from error
            await asyncio.sleep(RECONNECT_SECONDS)
        raise closed()

    async def call(
        self, method: str, path: str, query: Mapping[str, object] | None = None, body: object = None, **options: Any
    ) -> Any:
        async with self.stream(method, path, query, body, endless=False, **options) as response:
            content = await response.read()
            return cbor2.loads(content) if response.headers.get("content-type") == CBOR else json.loads(content)


async def first_line(response: Response) -> bytes:
    if line := await response.content.readline():
        return line
    raise OverlaneError("api/stopping", "unreachable", "the node is stopping")


def unreachable(name: str, cause: OSError) -> OverlaneError:
    if isinstance(cause, PermissionError):
        return OverlaneError("api/not_ours", "usage", f"the node on {name} runs as another user")
    message = f"no node is running on {name}; start it with `overlane --home DIR start`"
    return OverlaneError("api/not_running", "unreachable", message)


def closed() -> OverlaneError:
    return OverlaneError("node/closed", "usage", "this client is not open; use it inside its `with` block")


def _check_protocol(response: Response) -> None:
    """A client only reads until it is open, so this stops it before it has changed anything."""
    daemon = int(response.headers.get("overlane-protocol", 1))
    if daemon != PROTOCOL:
        cause = f"the running daemon has protocol {daemon}, and this client has protocol {PROTOCOL}"
        remedy = "restart the daemon with the new program" if daemon < PROTOCOL else "upgrade this package"
        raise OverlaneError("api/other_protocol", "usage", f"{cause}: {remedy}")


async def refusal(response: Response) -> OverlaneError:
    try:
        report = json.loads(await response.read())
        error = OverlaneError(report["error"], report["fault"], report["message"])
        _check_protocol(response)
        return error
    except (ValueError, KeyError, TypeError):
        return OverlaneError("api/broken", "unreachable", f"HTTP status {response.status} is not a node's response")
