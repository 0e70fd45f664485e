"""The arguments and results of remote calls: CBOR in which `{"$ref": index}` stands for an object."""

import dataclasses
import re
from collections import deque
from collections.abc import Iterator, Mapping, MappingView, Sequence
from contextlib import suppress
from typing import Any, cast

import cbor2

from ._records import OverlaneError

VERSION = 1
DEPTH_MAX = 64
REFERENCES_MAX = 64
# This keeps a frame within the session's limit. The node checks the exact one, which is a little lower.
BODY_MAX_BYTES = 64_000
TEXT_MAX_BYTES = 4096

_SCALARS = frozenset({type(None), bool, int, float, str, bytes})
_TOO_DEEP = f"values are nested more than {DEPTH_MAX} deep"
_BYTES, _TEXT, _TAG = 2, 3, 6
_BIG_INTEGER_TAGS = (2, 3)
_TAG_HEAD = re.compile(rb"[\xc0-\xdf]")
# A head with this value in its low bits has a four-byte length, which no array or map in a body needs.
_WIDE = 26


class ByReference:
    """The base of the values that travel as references."""

    __slots__ = ()


def encode(head: list[object], value: Any, is_spread: bool = False) -> tuple[bytes, list[ByReference]]:
    """Returns the body `[VERSION, *head, value]`, and the objects in its slots.

    `is_spread` marks the value as a call's several arguments, or its keywords.
    """
    slots: list[ByReference] = []
    body = cbor2.dumps([VERSION, *head, _flatten(value, slots, 0)])
    if is_spread:
        start = _arguments_start(body)
        wide_head = bytes([body[start] & 0xE0 | _WIDE]) + len(value).to_bytes(4)
        body = body[:start] + wide_head + body[start + _head_bytes(body[start]) :]
    if len(body) > BODY_MAX_BYTES or len(slots) > REFERENCES_MAX:
        sizes = f"{len(body)} bytes and {len(slots)} objects (limits: about 61,900 and {REFERENCES_MAX})"
        raise OverlaneError("refs/too_large", "rejected", f"the value has {sizes}; send it in parts")
    return body, slots


def _head_bytes(initial: int) -> int:
    return 1 if initial % 32 < 24 else 1 + (1 << initial % 32 - 24)


def _arguments_start(call: bytes) -> int:
    name_start = 2 + _head_bytes(call[2])
    return name_start + (int.from_bytes(call[3:name_start]) or call[2] % 32)


def is_spread(call: bytes) -> bool:
    """Whether a valid call is marked as having several arguments or keywords, rather than one list or dict."""
    start = _arguments_start(call)
    return start < len(call) and call[start] in b"\x9a\x9b\xba"


def references_in(result: object) -> Iterator[ByReference]:
    """Searches a result that cannot be encoded. It enters a foreign instance, but no further one inside that."""
    seen: dict[int, object] = {}
    pending: deque[tuple[Any, bool]] = deque([(result, False)])
    while pending:
        value, is_in_instance = pending.popleft()
        if type(value) in _SCALARS or id(value) in seen:
            continue
        seen[id(value)] = value
        if isinstance(value, ByReference):
            yield value
            continue
        # The container that made the encoding fail may raise again.
        with suppress(Exception):
            items = value.items() if isinstance(value, Mapping) else value
            if isinstance(items, list | tuple | set | frozenset | deque | MappingView):
                pending.extend((item, is_in_instance) for item in cast(Any, items))
            elif not is_in_instance:
                pending.append((object.__getstate__(value), not dataclasses.is_dataclass(value)))


def encode_text(text: str) -> bytes:
    """Encodes a name, a ticket or a reason."""
    if len(encoded := str.encode(text)) > TEXT_MAX_BYTES:
        raise ValueError(f"a name, a ticket or a reason can have at most {TEXT_MAX_BYTES} bytes")
    return encoded


def _flatten(value: object, slots: list[ByReference], depth: int) -> object:
    if type(value) in _SCALARS or isinstance(value, (int, float, str)):
        return value
    if depth >= DEPTH_MAX:
        raise ValueError(_TOO_DEEP)
    if isinstance(value, ByReference):
        slots.append(value)
        return {"$ref": len(slots) - 1}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [_flatten(item, slots, depth + 1) for item in value]
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if not isinstance(value, Mapping):
        raise TypeError(f"cannot send a {type(value).__name__}; convert it to plain data, or subclass overlane.Object")
    if _slot_index(value) is not None:
        raise ValueError('cannot send {"$ref": NUMBER}, which would be read as an object; add or rename a key')
    if not all(map(_is_key, value)):
        raise TypeError("the keys of a dict must be strings, numbers, bytes or tuples of those")
    return {key: _flatten(item, slots, depth + 1) for key, item in value.items()}


def _is_key(key: object) -> bool:
    return all(map(_is_key, key)) if isinstance(key, tuple) else isinstance(key, str | int | float | bytes | None)


def _slot_index(value: Mapping[Any, object]) -> int | None:
    index = value.get("$ref") if len(value) == 1 else None
    return index if isinstance(index, int) and not isinstance(index, bool) else None


def decode(body: bytes, slots: Sequence[object], items: int) -> list[Any]:
    """Returns the `items` that follow a body's version, or raises `ValueError`."""
    if _TAG_HEAD.search(body):
        _refuse_tags(body)
    try:
        envelope = cbor2.loads(body)
    except Exception as error:
        raise ValueError(f"invalid CBOR: {error}") from None
    if type(envelope) is not list or len(envelope) != items + 1 or envelope[0] != VERSION:
        raise ValueError(f"it is not a typed body of version {VERSION}")
    envelope[-1] = _restore(envelope[-1], slots, 0)
    return envelope[1:]


def _refuse_tags(body: bytes) -> None:
    """With tags, a caller could make cbor2 compile patterns, parse mail or build cycles."""
    position = 0
    while position < len(body):
        major, argument = divmod(body[position], 32)
        position += 1
        if 24 <= argument < 28:
            start, position = position, position + (1 << argument - 24)
            argument = int.from_bytes(body[start:position])
        elif argument >= 28:
            argument = 0
        if major in (_BYTES, _TEXT):
            position += argument
        elif major == _TAG and argument not in _BIG_INTEGER_TAGS:
            raise ValueError(f"CBOR tag {argument} is not supported")


def _restore(value: object, slots: Sequence[object], depth: int) -> object:
    if type(value) in _SCALARS:
        return value
    if depth >= DEPTH_MAX:
        raise ValueError(_TOO_DEEP)
    if isinstance(value, list):
        return [_restore(item, slots, depth + 1) for item in value]
    if not isinstance(value, dict):
        raise ValueError(f"the CBOR value {value!r} is not supported")
    index = _slot_index(value)
    if index is None or not 0 <= index < len(slots):
        return {key: _restore(item, slots, depth + 1) for key, item in value.items()}
    if slots[index] is None:
        raise ValueError("a reference was hard-revoked")
    return slots[index]
