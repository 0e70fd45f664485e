"""Leases messages for a handler, and settles each by its result.

A message is acknowledged only after its handler has returned. A consumer ends only when it is asked to, or with a
logged error.
"""

import asyncio
import json
import math
import os
import sys
import time
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Self, TypedDict, TypeVar, Unpack

from ._api import DAEMON_GONE, RECONNECT_SECONDS, duration, first_line, log
from ._handlers import Handler, Invoker, TimeLimitExceeded
from ._records import BATCH_MAX, Message, OverlaneError, Reply, encode, parse_messages, reason_text
from ._session import Session

T = TypeVar("T")

# Inside a handler, this is its worker. A blocking call carries it to the node's thread.
running: ContextVar["Worker"] = ContextVar("overlane_worker")

POLL_SECONDS = 3600
RETRY_DELAY_MAX_SECONDS = 30 * 86400
# An idle timeout waits for a retry that is due within this time, as `recv --timeout` does.
RETRY_AWAITED_SECONDS = 300
# How long a stopping consumer waits for the daemon after its last handler.
STOP_SECONDS = 10
# How often the leases of long jobs are claimed again. A restarted daemon waits 1.5 s for that.
RESUME_SECONDS = 0.4
# How many handlers, beyond `concurrency`, may ignore their time limit before the consumer gives up.
STUCK_HANDLERS_MAX = 64


class ConsumeOptions(TypedDict, total=False):
    """The keyword arguments of `consume`."""

    namespace: str
    """Only messages in this namespace. `tele.*` selects `tele` and those below it."""
    sender: str
    """Only messages from this peer."""
    unordered: bool
    """Go on with a sender's later messages while one waits for a retry."""
    prefetch: int
    """How many messages are leased and acknowledged together, 1 by default. A crash repeats them all."""
    concurrency: int
    """How many handlers run at once, 1 by default. With more, messages can finish out of order."""
    time_limit: float | None
    """Interrupt a handler after this time, and count a failure. By default there is no limit."""
    count: int | None
    """Stop after the handler has completed this many messages."""
    idle_timeout: float | None
    """Stop after this long without a message, unless a retry is due within 5 minutes."""
    name: str
    """The consumer's name in `overlane queue list` and on the dashboard."""


class Retry(Exception):
    """A handler raises this to retry its message after `delay` seconds instead of with backoff. It counts a failure.

    Any other exception fails a request at once.
    """

    def __init__(self, delay: float, reason: str = "the handler asked for a retry") -> None:
        super().__init__(delay, reason)
        self.delay, self.reason = delay, reason


class Park(Exception):
    """A handler raises this if no retry can succeed. The message is set aside with `reason`, and later ones pass it."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class ErrorReply(Exception):
    """A handler raises this to answer a request with an error. The caller gets `request/failed` with `reason` at once.

    The request is not retried. For any other message, this is an ordinary failure.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


def _check(options: Mapping[str, Any]) -> None:
    if unknown := options.keys() - ConsumeOptions.__optional_keys__:
        raise TypeError(f"consume() has no option {', '.join(unknown)}")
    concurrency, count = options.get("concurrency", 1), options.get("count")
    if not isinstance(concurrency, int) or not 1 <= concurrency <= BATCH_MAX:
        raise ValueError(f"concurrency must be an integer from 1 to {BATCH_MAX}, not {concurrency!r}")
    if count is not None and (not isinstance(count, int) or count < 1):
        raise ValueError(f"count must be a positive integer, not {count!r}")
    for name, least in ("time_limit", 0.001), ("idle_timeout", 0):
        seconds = options.get(name)
        if seconds is not None and (not isinstance(seconds, int | float) or not least <= seconds < math.inf):
            raise ValueError(f"{name} must be None or a number of seconds from {least}, not {seconds!r}")


class WorkerTask(asyncio.Task[T]):
    """After `sys.exit()`, `asyncio.run` cancels every task. This one then stops its worker gracefully instead."""

    stop_worker: Callable[[], None]

    def cancel(self, msg: Any | None = None) -> bool:
        if self.get_loop().is_running() or not isinstance(sys.exception(), SystemExit):
            return super().cancel(msg)
        self.stop_worker()
        return False


class Worker:
    """One consumer. It has its own connections, so it can run on any event loop and be stopped from any thread.

    `run` leases messages, and starts up to `concurrency` runners, which handle them until none is left.
    """

    def __init__(self, session: Session, handler: Handler, **options: Unpack[ConsumeOptions]) -> None:
        _check(options)
        self._session, self._options, self.process = session, options, os.getpid()
        self._concurrency = options.get("concurrency", 1)
        self._invoker = Invoker(handler, self._concurrency, options.get("time_limit"), self.spawn)
        self._remaining = options.get("count") or sys.maxsize
        self._label = options.get("name")
        self._name: str | None = None
        self._task: asyncio.Task[Any] | None = None
        self._stopping, self._stop_requested = False, asyncio.Event()
        self._error: BaseException | None = None
        self._unread: deque[Message] = deque()
        self._leased_at = 0.0
        self._runners: set[asyncio.Task[None]] = set()
        self._runner_ended = asyncio.Event()
        self._handlers = 0
        # The messages that have reached the handler, and have neither failed nor been acknowledged.
        self._started: dict[str, Message] = {}
        self._started_before_poll: dict[str, Message] = {}
        # The messages that only need an acknowledgement. It rides with the next poll, if that follows at once.
        self._handled: list[str] = []
        self._polls_next = False

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = WorkerTask(work, loop=asyncio.get_running_loop())
        task.stop_worker = self.stop
        return task

    def stop(self, error: BaseException | None = None) -> None:
        self._stopping, self._error = True, self._error or error
        if self._task and self.process == os.getpid():
            # The loop closes when the worker has ended.
            with suppress(RuntimeError):
                self._task.get_loop().call_soon_threadsafe(self._stop_requested.set)

    async def run(self, opened: Callable[[], object]) -> None:
        """Consumes until `stop`. Once it has called `opened`, it outlasts restarts of the daemon."""
        self._api, self._task = self._session.connect(), asyncio.current_task()
        running.set(self)
        watchers = [self.spawn(self._end_poll_at_stop()), self.spawn(self._limit_stop())]
        try:
            await self._reconnect(opened)
            await self._await_runners(0)
            if self._error:
                raise self._error
        except BaseException as error:
            if self._name:
                log.error("the consumer has stopped: %s", _describe(error))
            raise
        finally:
            self._stopping = True
            for task in *watchers, *self._runners:
                task.cancel()
            self._invoker.close()
            await self._api.close()

    async def _end_poll_at_stop(self) -> None:
        """Hanging up instead could lose a response, whose messages would count as failed."""
        await self._stop_requested.wait()
        with suppress(OverlaneError):
            await self._api.call("POST", "/v1/consumer/stop", {"consumer": self._name}, limit=math.inf)

    async def _limit_stop(self) -> None:
        await self._stop_requested.wait()
        while self._handlers:
            await asyncio.sleep(RECONNECT_SECONDS)
        seconds = self._api.response_timeout or STOP_SECONDS
        await asyncio.sleep(seconds)
        self.stop(self._api.unanswered(seconds))
        await self._api.close()

    async def _reconnect(self, opened: Callable[[], object]) -> None:
        options, connected = self._options, False
        query = {"namespace": options.get("namespace"), "from": options.get("sender")}
        while not self._stopping:
            try:
                selection = query | {"unordered": options.get("unordered"), "name": self._label}
                # The leases last as long as this response.
                async with self._api.stream("GET", "/v1/consumer", selection) as response:
                    first, self._name = self._name is None, json.loads(await first_line(response))["consumer"]
                    connected = True
                    if first:
                        opened()
                    try:
                        await self._consume()
                    except OverlaneError:
                        self._unread.clear()
                        await self._acknowledge()
                        # A stopping daemon waits for the handlers of the consumers that are still open.
                        while self._runners and not (response.content.at_eof() or response.content.exception()):
                            await asyncio.sleep(RECONNECT_SECONDS)
                        raise
            except OverlaneError as error:
                if self._name is None or error.code not in DAEMON_GONE or self._session.gone_for_good():
                    self.stop(error)
                elif not self._stopping:
                    if connected:
                        log.warning("the consumer waits for its node: %s", error)
                    connected = False
                    await asyncio.sleep(RECONNECT_SECONDS)

    async def keep_leases(self) -> None:
        """Keeps long jobs from other consumers after a restart of the daemon.

        It runs on the node's event loop, because a blocking handler may occupy the worker's.
        """
        held: set[str] = set()
        while True:
            await asyncio.sleep(RESUME_SECONDS)
            earlier, held = held, {job.lease for job in [*self._started.copy().values(), *self._unread.copy()]}
            if leases := list(earlier & held):
                # It fails while the daemon is down.
                with suppress(OverlaneError):
                    query = {"resume": True, "lease": "10s"}
                    await self._session.api.call("POST", "/v1/extend", query, {"ids": leases})

    async def _await_runners(self, most: int) -> None:
        while len(self._runners) > most:
            self._runner_ended.clear()
            await self._runner_ended.wait()

    async def _consume(self) -> None:
        prefetch = self._options.get("prefetch", 1)
        window = max(1 if prefetch is None else int(prefetch), self._concurrency)
        while True:
            self._polls_next = True
            await self._await_runners(self._concurrency - 1)
            self._polls_next = False
            if self._stopping:
                break
            if not self._unread:
                if (wanted := min(window, self._remaining) - len(self._runners)) > 0:
                    await self._poll(wanted)
                else:
                    most = len(self._runners) - 1
                    await self._acknowledge()
                    await self._await_runners(most)
            for _ in range(min(len(self._unread), self._concurrency - len(self._runners))):
                runner = self.spawn(self._run_unread())
                self._runners.add(runner)
                runner.add_done_callback(self._end_runner)
            # The runners take their messages.
            self._polls_next = True
            await asyncio.sleep(0)
        await self._acknowledge()
        await self._give_back(self._take_unread())
        await self._await_runners(0)

    async def _poll(self, wanted: int) -> None:
        idle_timeout, was_idle = self._options.get("idle_timeout"), not self._runners
        wait = POLL_SECONDS if idle_timeout is None else idle_timeout
        handled, self._handled = self._handled, []
        # Only the response confirms the acknowledgement, so it must come soon.
        is_brief = bool(handled) and wait > RECONNECT_SECONDS
        wait = RECONNECT_SECONDS if is_brief else wait
        query = {"consumer": self._name, "max": wanted, "wait": duration(wait), "ack": bool(handled) or None}
        self._started_before_poll = dict(self._started)
        try:
            response = await self._api.call("POST", "/v1/receive", query, " ".join(handled).encode(), limit=math.inf)
        except OverlaneError:
            self._handled += handled
            raise
        for id in handled:
            self._started.pop(id, None)
        self._leased_at = time.monotonic()
        for message in parse_messages(response):
            # A restarted daemon offers the messages that are still being handled here.
            if started := self._started_before_poll.get(message.id):
                started.lease = message.lease
            else:
                self._unread.append(message)
        if idle_timeout is not None and not is_brief and not response["messages"]:
            if was_idle and response.get("retry_in_ms", math.inf) > RETRY_AWAITED_SECONDS * 1000:
                self.stop()
            else:
                await asyncio.sleep(RECONNECT_SECONDS - wait)

    def _end_runner(self, runner: asyncio.Task[None]) -> None:
        self._runners.discard(runner)
        self._runner_ended.set()
        if not runner.cancelled() and (error := runner.exception()):
            self.stop(error)

    async def _run_unread(self) -> None:
        while self._unread and not self._stopping:
            message = self._unread.popleft()
            if message.timeout is not None and time.monotonic() - self._leased_at >= message.timeout:
                self._handled.append(message.id)
            else:
                await self._handle(message)
        if not self._polls_next:
            await self._acknowledge()

    async def _acknowledge(self) -> None:
        handled, self._handled = self._handled, []
        if handled:
            await self._settle("/v1/ack", None, " ".join(handled).encode())
        for id in handled:
            self._started.pop(id, None)

    async def _handle(self, message: Message) -> None:
        self._started[message.id] = message
        self._handlers += 1
        try:
            result, error = await self._invoker.invoke(message)
        finally:
            self._handlers -= 1
        if isinstance(error, asyncio.CancelledError):
            self._absorb(error)
        if message.is_request and isinstance(error, ErrorReply | None):
            try:
                await self._reply(message, error or result)
                error = None
            except Exception as failure:
                # The handler's own error says more than the failure to send it.
                error = error or failure
        elif error is None:
            self._handled.append(message.id)
        if error is not None:
            return await self._fail(message, error)
        self._remaining -= 1
        if self._remaining == 0:
            self.stop()

    def _absorb(self, cancellation: asyncio.CancelledError) -> None:
        """Raises a cancellation of the whole consumer. Any other was meant for one handler."""
        if self._task and (self._task.cancelling() or self._task.done()):
            raise cancellation
        if task := asyncio.current_task():
            task.uncancel()

    async def _reply(self, request: Message, result: object) -> None:
        query: dict[str, object] = {"id": request.lease}
        headers: Mapping[str, str] | None = None
        if isinstance(result, ErrorReply):
            query["error"], result = True, reason_text(result.reason)
        elif isinstance(result, Reply):
            headers, result = result.headers, result.body
        try:
            await self._settle("/v1/reply", query, b"" if result is None else encode(result), headers)
        except OverlaneError as error:
            if error.code != "request/not_waiting":
                raise
            log.warning("request %s expired before its reply", request.id)
        self._started.pop(request.id, None)

    async def _fail(self, message: Message, error: BaseException) -> None:
        self._started.pop(message.id, None)
        self._started_before_poll.pop(message.id, None)
        if isinstance(error, Retry):
            nack = {"delay": _retry_delay(error.delay), "reason": reason_text(error.reason)}
        elif isinstance(error, Park):
            nack = {"reason": reason_text(error.reason)}
        else:
            log.error("attempt %d of message %s failed", message.attempt, message.id, exc_info=error)
            nack = {"reason": reason_text(_describe(error))}
        if isinstance(error, SystemExit | KeyboardInterrupt):
            self.stop(error)
        elif isinstance(error, TimeLimitExceeded) and self._invoker.stuck() > self._concurrency + STUCK_HANDLERS_MAX:
            self.stop(RuntimeError("too many handlers still run after their time limit; restart this process"))
        # Later messages must wait behind the retry.
        behind = [] if self._options.get("unordered") else self._take_unread()
        await self._settle("/v1/nack", {"park": isinstance(error, Park)}, {"ids": [message.lease], **nack})
        await self._give_back(behind)

    def _take_unread(self) -> list[str]:
        leases = [message.lease for message in self._unread]
        self._unread.clear()
        return leases

    async def _give_back(self, leases: list[str]) -> None:
        if leases:
            await self._settle("/v1/nack", {"unread": True}, {"ids": leases})

    async def _settle(
        self, path: str, query: Mapping[str, object] | None, body: object, headers: Mapping[str, str] | None = None
    ) -> None:
        """Repeats the call while the daemon is down, so that a restart does not repeat finished work."""
        while True:
            try:
                await self._api.call("POST", path, query, body, headers=headers, limit=math.inf)
                return
            except asyncio.CancelledError as cancellation:
                self._absorb(cancellation)
            except OverlaneError as error:
                if error.code not in DAEMON_GONE:
                    raise
                if self._stopping or self._session.gone_for_good():
                    return log.warning("a message was not settled, and may be delivered again: %s", error)
                await asyncio.sleep(RECONNECT_SECONDS)


def _retry_delay(seconds: float | None) -> str | None:
    """A delay that the daemon accepts. Without a number, the message is retried with backoff."""
    try:
        return None if seconds is None else duration(min(max(seconds, 0), RETRY_DELAY_MAX_SECONDS))
    except (TypeError, ValueError):
        log.warning("the retry delay %r is not a number of seconds", seconds)
        return None


def _describe(error: BaseException) -> str:
    return f"{type(error).__name__}: {reason_text(error)}"


class AsyncConsumer:
    """A running consumer. Leaving its `async with` block stops it."""

    def __init__(self, worker: Worker, task: asyncio.Future[None]) -> None:
        self._worker, self._task = worker, task

    async def wait(self) -> None:
        """Waits until the consumer has stopped, and raises the error that stopped it, if any."""
        if self._worker.process == os.getpid():
            await asyncio.shield(self._task)

    async def stop(self) -> None:
        """Lets the running handlers finish, and returns the prefetched messages. A handler may call this too."""
        self._worker.stop()
        if running.get(None) is not self._worker:
            await self.wait()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: Any) -> None:
        await self.stop()
