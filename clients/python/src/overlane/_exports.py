"""The objects that this process serves, and their running calls.

Invariants:

- An object stays in the table until the daemon has released it as often as this process has mentioned it.
- Its release hook starts only once it has left the table and its calls have ended.
"""

import asyncio
import itertools
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

import cbor2

from . import _values
from ._api import log
from ._consumer import ErrorReply
from ._methods import Call, Object, current_call, find_method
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
    def __init__(self, runner: LoopRunner | ThreadRunner, published: Mapping[str, Object]) -> None:
        self._runner = runner
        self._published = published
        self._odd_numbers = itertools.count(1, 2)
        self._table: dict[int, _Export] = {}
        # These four have an object's `id` as their key, because its class may redefine equality.
        self._numbers: dict[int, list[int]] = {}
        self._call_counts: dict[int, int] = {}
        self._due_hooks: dict[int, Job] = {}
        self._released: WeakValueDictionary[int, Object] = WeakValueDictionary()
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
        self._due_hooks.pop(id(target), None)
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
        if not export.is_published:
            self._schedule_hook(export.target)

    def _release_unsent(self, slots: list[ByReference]) -> None:
        """Releases the objects of a result that nobody has got, unless they have another holder."""
        for key, target in {id(slot): slot for slot in slots if isinstance(slot, Object)}.items():
            has_ended = target._overlane_revoked is not None and key in self._released
            if not has_ended and key not in self._numbers and key not in map(id, self._published.values()):
                self._schedule_hook(target)

    def _schedule_hook(self, target: Object) -> None:
        if hook := getattr(target, "__released__", None):
            self._released[id(target)] = target
            self._due_hooks[id(target)] = Job(None, hook, self._finish_hook, id(target))
            self._start_hook(id(target))

    def _start_hook(self, key: int) -> None:
        if key in self._due_hooks and key not in self._call_counts:
            self._jobs += 1
            self._runner.submit(None, self._due_hooks.pop(key))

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
            values, keywords = parameters.bind(value, body)
        except (TypeError, ValueError) as error:
            return respond("refuse", _rejection(BAD_ARGUMENTS, name, error), ())
        self.running[call.key] = call
        self._jobs += 1
        key = id(target)
        self._call_counts[key] = self._call_counts.get(key, 0) + 1
        run = partial(find_method(target, name), *values, **keywords)
        encode = partial(self._encode, name, partial(self._finish, call, target, name, respond))
        self._runner.submit((key, call.caller), Job(call, run, encode, key))

    def _encode(
        self, name: str, finish: Callable[..., None], result: object, error: BaseException | None
    ) -> Callable[[], None]:
        if error is None:
            try:
                body, slots = (b"", [result]) if isinstance(result, ByReference) else _values.encode([], result)
                return partial(finish, "answer", body, slots)
            except Exception as failure:
                return self._encode(name, finish, result, failure)
        if not isinstance(error, ErrorReply):
            log.error("the method %s failed", name, exc_info=error)
        return partial(finish, "refuse", _rejection(FAILED, name, error), list(_values.references_in(result)))

    def _finish(
        self, call: Call, target: Object, name: str, respond: Respond, kind: str, body: bytes, slots: list[ByReference]
    ) -> None:
        del self.running[call.key]
        is_answered = kind == "answer"
        try:
            respond(kind, body, slots if is_answered else ())
        except OverlaneError as error:
            is_answered = False
            with suppress(OverlaneError):
                respond("refuse", _rejection(FAILED, name, error), ())
        if not is_answered:
            self._release_unsent(slots)
        key = id(target)
        self._call_counts[key] -= 1
        if not self._call_counts[key]:
            del self._call_counts[key]
            self._start_hook(key)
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

    def close(self) -> None:
        """Leaves the runner the hooks of the objects whose methods outlast the client."""
        self._runner.close(list(self._due_hooks.values()))
        self._due_hooks.clear()
