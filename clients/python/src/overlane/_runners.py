"""Starts the methods of objects in order: on the event loop for `AsyncNode`, and on threads for `Node`."""

import asyncio
import contextvars
import inspect
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from ._methods import Call, current_call

TICK_SECONDS = 0.01
# A method that has run for this many ticks no longer delays the next. A suspended process counts no ticks.
BLOCKED_AFTER_TICKS = 3
# Further threads start only while no call makes progress, one for each tick.
THREADS_AT_ONCE = 32
# Beyond this, only an object that has no thread gets one. Waiters for a lock thus stop neither its lease nor its hook.
THREADS_MAX = 2048
THREAD_IDLE_SECONDS = 10


class Job(NamedTuple):
    call: Call | None
    method: Callable[[], object]
    finish: Callable[[object, BaseException | None], Callable[[], None]]
    """Encodes the outcome before another call can change it, and returns the step that must run on the loop."""
    target: int = 0
    """The `id` of the object."""


async def _wait(result: Awaitable[object]) -> object:
    return await result


class LoopRunner:
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._tasks: dict[asyncio.Task[None], Job] = {}

    def submit(self, lane: Hashable, job: Job) -> None:
        task = self._loop.create_task(self._run(job), context=contextvars.Context())
        self._tasks[task] = job

    async def _run(self, job: Job) -> None:
        task = asyncio.current_task()
        if job.call:
            current_call.set(job.call)
        try:
            result = job.method()
            outcome = await result if inspect.isawaitable(result) else result
        except (GeneratorExit, KeyboardInterrupt):
            raise
        except BaseException as error:
            # A program that is ending leaves its calls unanswered, so that they are repeated.
            if isinstance(error, asyncio.CancelledError) and task and task.cancelling():
                raise
            job.finish(None, error)()
        else:
            job.finish(outcome, None)()
        finally:
            if task:
                del self._tasks[task]

    def close(self, hooks: Sequence[Job] = ()) -> None:
        """Cancels the methods, and runs each hook once those of its object have ended."""
        for task, job in self._tasks.items():
            if job.call and task is not asyncio.current_task():
                task.cancel()
        for hook in hooks:
            methods = [task for task, job in self._tasks.items() if job.target == hook.target]
            self._tasks[self._loop.create_task(self._run_after(methods, hook), context=contextvars.Context())] = hook

    async def _run_after(self, methods: list[asyncio.Task[None]], hook: Job) -> None:
        if methods:
            await asyncio.wait(methods)
        await self._run(hook)


@dataclass(slots=True, eq=False)
class _Lane:
    """The calls of one caller to one object. The next starts when `running` returns or blocks."""

    key: Hashable
    jobs: deque[Job] = field(default_factory=deque)
    running: Job | None = None
    has_started: bool = False
    """Ticks count only from the entry into the method, because its thread may first wait for the CPU."""
    ticks: int = 0


def _enter(lane: _Lane, job: Job) -> object:
    lane.has_started = True
    result = job.method()
    return asyncio.run(_wait(result)) if inspect.isawaitable(result) else result


async def _enter_async(lane: _Lane, method: Callable[[], Awaitable[object]]) -> object:
    lane.has_started = True
    return await method()


_thread = threading.local()


def let_next_call_start() -> None:
    """A method calls this before it waits for an answer, which may depend on the next call."""
    if advance := getattr(_thread, "advance", None):
        advance()


class ThreadRunner:
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._changed = threading.Condition()
        self._lanes: dict[Hashable, _Lane] = {}
        self._ready: deque[_Lane] = deque()
        self._threads = self._busy = 0
        self._busy_targets: dict[int, int] = {}
        self._closed = self._is_ticking = self._has_finished_one = False

    def submit(self, lane: Hashable, job: Job) -> None:
        with self._changed:
            if self._closed:
                return self.close([] if job.call else [job])
            if lane not in self._lanes:
                self._lanes[lane] = _Lane(lane)
                self._ready.append(self._lanes[lane])
                self._wake(THREADS_AT_ONCE)
            self._lanes[lane].jobs.append(job)
        if not self._is_ticking:
            self._tick()

    def _wake(self, threads_max: int) -> None:
        self._changed.notify()
        if self._threads < min(self._busy + len(self._ready), threads_max):
            # At the system's limit of threads, the next tick tries again.
            with suppress(RuntimeError):
                threading.Thread(target=self._work, name="overlane-method", daemon=True).start()
                self._threads += 1

    def _tick(self) -> None:
        with self._changed:
            for lane in [lane for lane in self._lanes.values() if lane.has_started]:
                lane.ticks += 1
                if lane.ticks >= BLOCKED_AFTER_TICKS:
                    self._unblock(lane, lane.running)
            if not self._has_finished_one and self._next_lane():
                self._wake(max(THREADS_MAX, self._busy + 1))
            self._is_ticking, self._has_finished_one = bool(self._lanes) and not self._closed, False
        if self._is_ticking:
            self._loop.call_later(TICK_SECONDS, self._tick)

    def _next_lane(self) -> _Lane | None:
        for lane in self._ready:
            if self._busy < THREADS_MAX or lane.jobs[0].target not in self._busy_targets:
                return lane
        return None

    def _wait_for_lane(self) -> _Lane | None:
        self._changed.wait_for(lambda: self._closed or self._next_lane(), THREAD_IDLE_SECONDS)
        return self._next_lane()

    def _advance(self, lane: _Lane, job: Job | None) -> None:
        if lane.running is job:
            lane.running, lane.has_started, lane.ticks = None, False, 0
            if lane.jobs:
                self._ready.append(lane)
            else:
                del self._lanes[lane.key]

    def _unblock(self, lane: _Lane, job: Job | None) -> None:
        with self._changed:
            self._advance(lane, job)
            if self._ready:
                self._wake(THREADS_AT_ONCE)

    def _work(self) -> None:
        while contextvars.Context().run(self._run_next):
            pass

    def _run_next(self) -> bool:
        with self._changed:
            lane = self._next_lane() or self._wait_for_lane()
            if not lane or self._closed:
                self._threads -= 1
                return False
            self._ready.remove(lane)
            job = lane.running = lane.jobs.popleft()
            self._busy += 1
            self._busy_targets[job.target] = self._busy_targets.get(job.target, 0) + 1
        _thread.advance = lambda: self._unblock(lane, job)
        if job.call:
            current_call.set(job.call)
        try:
            if inspect.iscoroutinefunction(job.method):
                result = asyncio.run(_enter_async(lane, job.method))
            else:
                result = _enter(lane, job)
            last_step = job.finish(result, None)
        except BaseException as error:
            last_step = job.finish(None, error)
        _thread.advance = None
        with self._changed:
            self._busy, self._has_finished_one = self._busy - 1, True
            if others := self._busy_targets.pop(job.target) - 1:
                self._busy_targets[job.target] = others
            elif self._closed:
                self._changed.notify_all()
            self._advance(lane, job)
        # A method may outlast the loop.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(last_step)
        return True

    def close(self, hooks: Sequence[Job] = ()) -> None:
        """Starts no further method, and runs each hook once those of its object have ended."""
        with self._changed:
            if not self._closed:
                hooks = [*hooks, *(job for lane in self._lanes.values() for job in lane.jobs if not job.call)]
            self._closed = True
            self._changed.notify_all()
        # An interpreter that is exiting starts no thread.
        with suppress(RuntimeError):
            for hook in hooks:
                threading.Thread(target=self._run_last, args=[hook], name="overlane-method", daemon=True).start()

    def _run_last(self, hook: Job) -> None:
        with self._changed:
            self._changed.wait_for(lambda: hook.target not in self._busy_targets)
        _enter(_Lane(None), hook)
