"""The order in which methods start on threads."""

import asyncio
import time
from functools import partial
from types import SimpleNamespace

import pytest

from overlane import Call, _runners


@pytest.mark.parametrize("is_async", [False, True])
def test_a_thread_that_stalls_before_its_method_is_not_overtaken(
    is_async: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    stalls = {"first": 0.2, "second": 0}
    monkeypatch.setattr(_runners, "current_call", SimpleNamespace(set=lambda call: time.sleep(stalls[call.key])))
    started: list[str] = []

    async def note(key: str) -> None:
        started.append(key)

    async def run() -> None:
        runner, finished = _runners.ThreadRunner(), asyncio.Semaphore(0)
        for key in stalls:
            method = partial(note, key) if is_async else partial(started.append, key)
            runner.submit("lane", _runners.Job(Call(None, key, False), method, lambda result, error: finished.release))
        for _ in stalls:
            await finished.acquire()
        runner.close()

    asyncio.run(run())
    assert started == ["first", "second"]
