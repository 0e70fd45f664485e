"""Concurrent sends share calls, and behave as if each had its own."""

import asyncio
import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from test_client import AWKWARD, BINARY, daemon

from overlane import AsyncNode, OverlaneError
from overlane._api import Api


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    with daemon(path := tmp_path_factory.mktemp("sends") / "home"):
        yield path


class Calls:
    """Records the size of each call that sends, and can refuse batches."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, refusal: OverlaneError | None = None) -> None:
        self.sizes: list[int] = []
        real = Api.call

        async def call(api: Api, method: str, path: str, query: Any = None, body: Any = None, **options: Any) -> Any:
            if path.startswith("/v1/messages"):
                self.sizes.append(len(body["messages"]) if path.endswith("/batch") else 1)
            if refusal and path.endswith("/batch"):
                raise refusal
            return await real(api, method, path, query, body, **options)

        monkeypatch.setattr(Api, "call", call)


def exchange(home: Path, *sends: dict[str, Any]) -> tuple[list[Any], list[Any]]:
    """The results of concurrent sends, and the messages that they delivered."""

    async def main() -> tuple[list[Any], list[Any]]:
        async with AsyncNode(home) as node:
            results = await asyncio.gather(*(node.send("self", **send) for send in sends), return_exceptions=True)
            last = await node.send("self", "last")
            messages: list[Any] = []
            while not messages or messages[-1].id != last.id:
                messages += await node.receive(limit=1000, wait=60)
                await node.ack(*messages)
            return results, messages[:-1]

    return asyncio.run(main())


def test_sends_share_calls_and_keep_their_order(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = Calls(monkeypatch)
    others: list[Any] = [{"body": "300", "ttl": 600}, {"body": "301", "file_name": "f"}]
    sent, messages = exchange(home, *({"body": str(number)} for number in range(300)), *others)
    assert [(message.id, message.text) for message in messages] == [(sent[n].id, str(n)) for n in range(302)]
    assert calls.sizes == [256, 44, 1, 1, 1]


def test_each_send_has_its_own_options_result_and_error(home: Path) -> None:
    keyed = {"body": BINARY, "key": AWKWARD, "namespace": "keyed", "headers": {"note": AWKWARD}}
    bad: list[Any] = [keyed | {"body": "x"}, {"body": "", "headers": {"a=": ""}}, {"body": "", "key": "\ud800"}]
    sent, (first, second) = exchange(home, keyed, keyed, keyed, *bad, {"body": ""})
    assert [(status.id, status.duplicate) for status in sent[:2]] == [(first.id, False), (first.id, True)]
    assert [error.code for error in sent[3:5]] == ["delivery/key_reused", "delivery/bad_header"]
    assert isinstance(sent[5], UnicodeEncodeError)
    assert (first.body, first.namespace, first.headers) == (BINARY, "keyed", {"note": AWKWARD})
    assert (second.id, second.namespace, second.headers) == (sent[6].id, "text", {})
    assert exchange(home, keyed)[0][0].id == first.id


def test_a_batch_that_may_have_arrived_is_not_repeated(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Calls(monkeypatch, OverlaneError("api/broken", "unreachable", "the connection broke"))
    errors, messages = exchange(home, *[{"body": ""}] * 2)
    assert ([error.code for error in errors], messages) == (["api/broken"] * 2, [])


def test_each_send_times_out_or_is_cancelled_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = Calls(monkeypatch)

    async def main() -> None:
        async with AsyncNode(tmp_path / "home") as node:
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
            try:
                impatient, patient = (asyncio.create_task(node.send("self", "")) for _ in range(2))
                while not calls.sizes:
                    await asyncio.sleep(0)
                impatient.cancel()
                node._api.response_timeout = 0.05
                with pytest.raises(OverlaneError, match="has not answered"):
                    await node.send("self", "never posted")
                node._api.response_timeout = None
            finally:
                process.send_signal(signal.SIGCONT)
            assert (await patient).id != (await node.send("self", "")).id
            assert calls.sizes == [2, 1]

    with daemon(tmp_path / "home") as process:
        asyncio.run(main())
