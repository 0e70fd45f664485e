"""Live messages, with the blocking client and with asyncio."""

import asyncio
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import pytest
from test_client import BINARY, cli, daemon, fails

from overlane import AsyncNode, LiveMessage, Node, OverlaneError
from overlane._live import BODY_MAX_BYTES, LISTENER_MAX_BYTES, MESSAGES_MAX, Newest


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    with daemon(path := tmp_path_factory.mktemp("live") / "home"):
        yield path


def check_gaps(messages: list[LiveMessage]) -> None:
    """The messages are numbered from 0, and each gap is counted."""
    expected = 0
    for message in messages:
        assert message.missed == int(message.text) - expected
        expected = int(message.text) + 1


def test_every_listener_gets_the_body_and_its_sender(home: Path, tmp_path: Path) -> None:
    with Node(home) as ben, Node(tmp_path / "ann") as ann:
        ann.join(ben.invite())
        ben.add_contact("ann", ann.did)
        listeners = [ben.live("pose").listen(), ben.live("pose").listen()]
        assert ann.live("pose").reach(ben.did) == ben.did
        for body in BINARY, bytes(BODY_MAX_BYTES), b"":
            ann.live("pose").send(ben.did, body)
            for message in map(next, listeners):
                assert (message.body, message.sender, message.missed, message.sender_name) == (body, ann.did, 0, "ann")
        assert listeners[0].receive(wait=0) is None
        listeners[0].close()
        assert list(listeners[0]) == []


def test_bad_input_is_refused(home: Path) -> None:
    with Node(home) as node:
        with fails("live/too_large"):
            node.live("pose").send("self", bytes(BODY_MAX_BYTES + 1))
        with pytest.raises(TypeError, match=r"json\.dumps"):
            node.live("pose").send("self", {"x": 1})  # type: ignore[arg-type]
        with pytest.raises(OverlaneError, match="nobody"):
            node.live("pose").send("nobody", "x")
        with pytest.raises(OverlaneError, match="namespace"):
            node.live("x" * 65).listen()


def test_concurrent_sends_keep_their_order_and_build_no_backlog(home: Path) -> None:
    async def main() -> list[LiveMessage]:
        messages = []
        async with AsyncNode(home) as node, node.live("burst").listen() as listener:
            await asyncio.gather(*(node.live("burst").send("self", str(number)) for number in range(1000)))
            async for message in listener:
                messages.append(message)
                if message.text == "999":
                    break
        return messages

    check_gaps(messages := asyncio.run(main()))
    assert len(messages) <= MESSAGES_MAX + 1


def test_a_slow_reader_gets_the_newest(home: Path) -> None:
    with Node(home) as node, node.live("slow").listen() as slow, node.live("slow").listen() as fast:
        for number in range(300):
            node.live("slow").send("self", str(number))
            next(fast)
        messages = [next(slow)]
        while messages[-1].text != "299":
            messages.append(next(slow))
    check_gaps(messages)
    assert len(messages) < 2 * MESSAGES_MAX


def test_a_reader_that_blocks_its_loop_gets_the_latest(home: Path) -> None:
    async def main() -> LiveMessage | None:
        async with AsyncNode(home) as node, node.live("busy").listen(latest=True) as listener:
            with Node(home) as other:
                # Without `latest`, the listener would keep all of them.
                for number in range(MESSAGES_MAX - 1):
                    other.live("busy").send("self", str(number))
            time.sleep(1)  # noqa: ASYNC251
            return await listener.receive()

    message = asyncio.run(main())
    assert message and int(message.text) == message.missed
    # A busy machine can keep the daemon from passing on the very last ones in time.
    assert int(message.text) > 0


def line(sender: str, stream: int, index: int, missed: int | None, text: str = "") -> dict[str, object]:
    return {"from": sender, "stream": stream, "index": index, "missed": missed, "text": text}


def test_missed_is_exact_or_unknown_across_connections() -> None:
    newest = Newest(latest=True)
    newest.push(line("ann", 1, 4, 0))
    newest.push(line("cem", 7, 0, 0))
    assert [message.missed for message in iter(newest.pop, None)] == [0, 0]
    newest.interrupt()
    for report in line("ann", 1, 9, None), line("ann", 1, 10, 0), line("cem", 8, 0, 0), line("dan", 3, 5, 0):
        newest.push(report)
    assert [message.missed for message in iter(newest.pop, None)] == [5, None, None]


def test_a_listeners_memory_is_bounded() -> None:
    newest = Newest()
    for sender in range(5000):
        newest.push(line(str(sender), 1, 0, 0, "x" * BODY_MAX_BYTES))
    assert LISTENER_MAX_BYTES / 2 < sum(BODY_MAX_BYTES for _ in iter(newest.pop, None)) <= LISTENER_MAX_BYTES


def test_an_abandoned_listener_is_closed(home: Path) -> None:
    async def main() -> None:
        async with AsyncNode(home) as node:
            await node.live("pose").listen()
            while node._session.live.streams:
                await asyncio.sleep(0.01)

    asyncio.run(main())


def test_a_listener_outlasts_the_daemon_and_ends_with_its_client(tmp_path: Path) -> None:
    home = tmp_path / "home"
    with daemon(home) as first, ThreadPoolExecutor() as pool, Node(home, start=False) as node:
        listener = node.live("pose").listen()
        first.kill()
        first.wait()
        with fails("api/not_running"):
            node.live("other").listen()
        with daemon(home):
            while not (message := listener.receive(wait=0.05)):
                node.live("pose").send("self", "again")
            assert message.text == "again"
            rest = pool.submit(list, listener)
            node.close()
            assert {message.text for message in rest.result()} <= {"again"}


def test_a_listener_counts_what_it_missed_while_its_daemon_was_down(tmp_path: Path) -> None:
    home, numbers = tmp_path / "ben", count()
    with Node(tmp_path / "ann") as ann, daemon(home) as first, Node(home, start=False) as ben:
        ben.join(ann.invite())
        listener, live = ben.live("pose").listen(), ann.live("pose")
        live.reach(ben.did)
        live.send(ben.did, str(next(numbers)))
        messages = [next(listener)]
        first.kill()
        first.wait()
        live.send(ben.did, str(next(numbers)))
        with daemon(home):
            while not (message := listener.receive(wait=0.05)):
                live.send(ben.did, str(next(numbers)))
    check_gaps([*messages, message])
    assert message.missed


def test_a_listener_ends_with_its_token(home: Path) -> None:
    with Node(home, token=cli(home, "app", "add", "game")["token"], start=False) as node:
        with fails("app/forbidden"):
            node.live("pose").listen()
        listener = node.live("game.pose").listen()
        node.live("game.pose").send("self", "1")
        assert next(listener).text == "1"
        cli(home, "app", "new-token", "game")
        with fails("api/no_token"):
            next(listener)
