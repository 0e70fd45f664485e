"""Calls the daemon's HTTP API, and reports every failure as an `OverlaneError`."""

import json
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

import aiohttp
import cbor2

from ._pipe import PipeConnector
from ._records import OverlaneError

CBOR = "application/cbor"


@dataclass(frozen=True)
class Address:
    name: str
    """The home or the URL, for error messages."""
    socket: str | None
    url: str
    token: str | None = field(repr=False)


def duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{round(seconds * 1000)}ms"


class Api:
    """A pool of connections, for use on the event loop that creates it."""

    def __init__(self, address: Address) -> None:
        self._address = address
        headers = {"Accept": CBOR} | ({"Authorization": f"Bearer {address.token}"} if address.token else {})
        local = PipeConnector if sys.platform == "win32" else aiohttp.UnixConnector
        # With a limit, calls that wait could hold up the calls that they wait for.
        connector = local(address.socket, limit=0) if address.socket else aiohttp.TCPConnector(limit=0)
        # The daemon bounds each wait.
        self._session = aiohttp.ClientSession(connector=connector, headers=headers, timeout=aiohttp.ClientTimeout())

    async def close(self) -> None:
        await self._session.close()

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
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Sends `body` unchanged if it is bytes, and otherwise as CBOR. `headers` are a message's."""
        if self._session.closed:
            raise closed()
        params = [
            (name, str(value).lower() if isinstance(value, bool) else str(value))
            for name, value in (query or {}).items()
            if value is not None
        ]
        for name, value in (headers or {}).items():
            if "=" in name:
                raise OverlaneError("delivery/bad_header", "usage", f"the header name {name!r} contains '='")
            params.append(("header", f"{name}={value}"))
        http = {} if key is None else {"Idempotency-Key": f'%"{quote(key)}"'}
        if body is not None and not isinstance(body, bytes):
            body, http["Content-Type"] = cbor2.dumps(body), CBOR
        url, name = self._address.url + path, self._address.name
        try:
            async with self._session.request(method, url, params=params, data=body, headers=http) as response:
                if not response.ok:
                    raise await refusal(response)
                yield response
        except aiohttp.ClientConnectorError as error:
            if isinstance(error.os_error, PermissionError):
                raise OverlaneError("api/not_ours", "usage", f"the node on {name} runs as another user") from error
            message = f"no node is running on {name}; start it with `overlane start`"
            raise OverlaneError("api/not_running", "unreachable", message) from error
        except aiohttp.ClientError as error:
            if self._session.closed:
                raise closed() from error
            message = f"the connection to {name} broke ({error}); the call may or may not have taken effect"
            raise OverlaneError("api/broken", "unreachable", message) from error

    async def call(
        self, method: str, path: str, query: Mapping[str, object] | None = None, body: object = None, **options: Any
    ) -> Any:
        async with self.stream(method, path, query, body, **options) as response:
            content = await response.read()
            return cbor2.loads(content) if response.content_type == CBOR else json.loads(content)


def closed() -> OverlaneError:
    return OverlaneError("node/closed", "usage", "this client is not open; use it inside its `with` block")


async def refusal(response: aiohttp.ClientResponse) -> OverlaneError:
    try:
        error = json.loads(await response.read())
        return OverlaneError(error["error"], error["fault"], error["message"])
    except (ValueError, KeyError, TypeError):
        return OverlaneError("api/broken", "unreachable", f"HTTP status {response.status} is not a node's response")
