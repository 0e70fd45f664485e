"""The objects that this process serves, and their running calls.

Invariant: an object stays in the table until the daemon has released it as often as this process has mentioned it.
"""

import asyncio
import itertools
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import cbor2

from . import _values
from ._api import log
from ._consumer import ErrorReply
from ._methods import Call, Object, current_call
from ._records import OverlaneError
from ._runners import Job, LoopRunner, ThreadRunner
from ._values import ByReference

FAILED, UNKNOWN_METHOD, BAD_ARGUMENTS = range(3)
MESSAGE_MAX_CHARS = 4096

Respond = Callable[[str, bytes, Sequence[ByReference]], None]
"""Sends an `answer` or `refuse` frame, or raises `OverlaneError`."""


@dataclass(slots=True)
class _Export:
    target: Object
    mentions: int
    is_published: bool


def _rejection(kind: int, method: str, cause: object) -> bytes:
    message = (str(cause) or type(cause).__name__)[:MESSAGE_MAX_CHARS].encode(errors="replace").decode()
    return cbor2.dumps([_values.VERSION, kind, method[:MESSAGE_MAX_CHARS], message])


class Exports:
    def __init__(self, runner: LoopRunner | ThreadRunner) -> None:
        self._runner = runner
        self._odd_numbers = itertools.count(1, 2)
        self._table: dict[int, _Export] = {}
        self._numbers: dict[int, list[int]] = {}
        self.running: dict[str, Call] = {}
        # A repeat waits here while its first run, from before the daemon's restart, goes on.
        self._repeats: dict[str, Callable[[], None]] = {}
        self._jobs = 0
        self._finished_one = asyncio.Event()
        self._is_draining = False

    def __getitem__(self, number: int) -> Object:
        return self._table[number].target

    def numbers_of(self, target: ByReference) -> list[int]:
        return self._numbers.get(id(target), [])

    def mention(self, target: Object, to_publish: bool = False) -> int:
        numbers = self._numbers.setdefault(id(target), [])
        if to_publish or not numbers:
            numbers.append(next(self._odd_numbers))
            self._table[numbers[-1]] = _Export(target, 0, to_publish)
        number = numbers[-1 if to_publish else 0]
        self._table[number].mentions += 1
        return number

    def release(self, number: int, mentions: int) -> None:
        export = self._table[number]
        export.mentions -= mentions
        if export.mentions:
            return
        del self._table[number]
        self.numbers_of(export.target).remove(number)
        if not self.numbers_of(export.target):
            del self._numbers[id(export.target)]
        if not export.is_published and (hook := getattr(export.target, "__released__", None)):
            self._jobs += 1
            self._runner.submit(None, Job(None, hook, self._finish_hook))

    def _finish_hook(self, result: object, error: BaseException | None) -> Callable[[], None]:
        if error:
            log.error("a __released__ method failed", exc_info=error)
        return self._count_finished

    def _count_finished(self) -> None:
        self._jobs -= 1
        self._finished_one.set()

    def disconnect(self) -> None:
        self._repeats.clear()
        for call in self.running.values():
            call.is_abandoned = True
        for number, export in list(self._table.items()):
            self.release(number, export.mentions)

    def serve(self, call: Call, target: Object, body: bytes, slots: list[Any], respond: Respond) -> None:
        # The next program gets the new calls of a published object. A running method may still need a callback.
        if self._is_draining and any(self._table[number].is_published for number in self.numbers_of(target)):
            return
        if call.key in self.running:
            self._repeats[call.key] = partial(self.serve, call, target, body, slots, respond)
            return
        name = ""
        try:
            method, value = _values.decode(body, slots, 2)
            name = method if isinstance(method, str) else ""
            if not (parameters := target._overlane_methods.get(name)):
                return respond("refuse", _rejection(UNKNOWN_METHOD, name, "no such method"), ())
            values, keywords = parameters.bind(value)
        except (TypeError, ValueError) as error:
            return respond("refuse", _rejection(BAD_ARGUMENTS, name, error), ())
        self.running[call.key] = call
        self._jobs += 1
        run = partial(getattr(type(target), name), target, *values, **keywords)
        self._runner.submit((id(target), call.caller), Job(call, run, partial(self._encode, call, name, respond)))

    def _encode(
        self, call: Call, name: str, respond: Respond, result: object, error: BaseException | None
    ) -> Callable[[], None]:
        if error is None:
            try:
                body, slots = (b"", [result]) if isinstance(result, ByReference) else _values.encode([], result)
                return partial(self._finish, call, name, respond, "answer", body, slots)
            except Exception as failure:
                return self._encode(call, name, respond, None, failure)
        if not isinstance(error, ErrorReply):
            log.error("the method %s failed", name, exc_info=error)
        return partial(self._finish, call, name, respond, "refuse", _rejection(FAILED, name, error), [])

    def _finish(
        self, call: Call, name: str, respond: Respond, kind: str, body: bytes, slots: list[ByReference]
    ) -> None:
        del self.running[call.key]
        try:
            respond(kind, body, slots)
        except OverlaneError as error:
            # Nobody has got the objects in this result.
            unsent = [slot for slot in slots if isinstance(slot, Object) and slot._overlane_revoked is None]
            for number in [self.mention(target) for target in unsent]:
                self.release(number, 1)
            with suppress(OverlaneError):
                respond("refuse", _rejection(FAILED, name, error), ())
        self._count_finished()
        if repeat := self._repeats.pop(call.key, None):
            repeat()

    def is_in_method(self) -> bool:
        call = current_call.get(None)
        return call is not None and call.key in self.running

    async def drain(self, seconds: float) -> None:
        """Waits for the running methods, except for one that calls this."""
        self._is_draining = True
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self._jobs > self.is_in_method():
                    self._finished_one.clear()
                    await self._finished_one.wait()
