"""Byte streams to an exposed port."""

import asyncio
import os
from pathlib import Path

import pytest

from overlane import AsyncNode, OverlaneError

DATA = os.urandom(700_000)
RESETS: list[bool] = []


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Speaks first, and answers only after the caller's half-close."""
    writer.write(b"hello\n")
    try:
        writer.write(await reader.read())
    except ConnectionResetError:
        RESETS.append(True)
    writer.close()


async def scenario(folder: Path) -> None:
    server = await asyncio.start_server(echo, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    async with AsyncNode(folder / "shop") as shop, AsyncNode(folder / "ann") as ann:
        await ann.join(await shop.invite("ann"))
        with pytest.raises(OverlaneError, match="stream/not_exposed"):
            await ann.open_stream(shop.did, port)
        await shop.expose(port, to="ann")

        reader, writer = await ann.open_stream(shop.did, port)
        assert await reader.readline() == b"hello\n"
        writer.write(DATA)
        await writer.drain()
        writer.write_eof()
        assert await reader.read() == DATA
        writer.close()
        await writer.wait_closed()

        reader, writer = await ann.open_stream(shop.did, port)
        await reader.readline()
        writer.transport.abort()
        with pytest.raises(OverlaneError, match="stream/reset"):
            await reader.read()
        while not RESETS:  # noqa: ASYNC110
            await asyncio.sleep(0.01)

        reader, writer = await ann.open_stream(shop.did, port)
        assert await shop.unexpose(port)
        with pytest.raises(OverlaneError, match="stream/revoked"):
            await reader.read()
    server.close()


def test_a_stream_closes_by_halves_and_a_failure_is_no_end(tmp_path: Path) -> None:
    asyncio.run(asyncio.wait_for(scenario(tmp_path), 60))


async def upload_and_close(folder: Path) -> bytes:
    arrived: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
    has_closed = asyncio.Event()

    async def take(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        arrived.set_result(await reader.read())
        # A target that never closes must not hold up the sender.
        await has_closed.wait()
        writer.close()

    async with await asyncio.start_server(take, "127.0.0.1", 0) as server, AsyncNode(folder / "shop") as shop:
        port = server.sockets[0].getsockname()[1]
        async with AsyncNode(folder / "ann") as ann:
            await ann.join(await shop.invite("ann"))
            await shop.expose(port, to="ann")
            _reader, writer = await ann.open_stream(shop.did, port)
            writer.write(DATA)
            writer.close()
            await writer.wait_closed()
        has_closed.set()
        return await arrived


def test_an_upload_arrives_whole_after_its_node_is_closed(tmp_path: Path) -> None:
    assert asyncio.run(asyncio.wait_for(upload_and_close(tmp_path), 60)) == DATA


async def time_out_in_an_upload(home: Path, peer: str, port: int) -> None:
    async with asyncio.timeout(None) as limit, AsyncNode(home) as node:
        reader, writer = await node.open_stream(peer, port)
        writer.write(bytes(32 << 20))
        writer.write_eof()
        limit.reschedule(0)
        await reader.read()


async def upload_to_a_stalled_target(folder: Path) -> None:
    stalled: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    server = await asyncio.start_server(lambda _reader, writer: stalled.put_nowait(writer), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    async with AsyncNode(folder / "shop") as shop, AsyncNode(folder / "ann") as ann:
        await ann.join(await shop.invite("ann"))
        await shop.expose(port, to="ann")

        with pytest.raises(TimeoutError):
            await time_out_in_an_upload(folder / "ann", shop.did, port)
        (await stalled.get()).close()

        _reader, writer = await ann.open_stream(shop.did, port)
        writer.write(bytes(32 << 20))
        writer.close()
        closing = asyncio.create_task(ann.close())
        target = await stalled.get()
        await shop.unexpose(port)
        for waiting in (closing, writer.wait_closed()):
            with pytest.raises(OverlaneError, match="stream/revoked"):
                await waiting
    target.close()
    server.close()


def test_closing_reports_an_upload_that_does_not_arrive(tmp_path: Path) -> None:
    asyncio.run(asyncio.wait_for(upload_to_a_stalled_target(tmp_path), 60))
