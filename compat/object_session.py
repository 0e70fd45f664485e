"""Speaks just enough of spec/object-sessions.md to store calls. The gate has no third-party libraries."""

import io
import socket
from typing import Any

from harness import TIMEOUT_SECONDS, Home, Mismatch, expect

UNSIGNED, BYTES, TEXT, ARRAY = 0, 2, 3, 4
CONSTANTS = {0xF4: False, 0xF5: True, 0xF6: None}
# A larger argument follows the first byte, in as many bytes as this table says.
INLINE_MAX = 23
WIDTHS = {24: 1, 25: 2, 26: 4, 27: 8}


def head(kind: int, argument: int) -> bytes:
    if argument <= INLINE_MAX:
        return bytes([kind << 5 | argument])
    code = next(code for code, width in WIDTHS.items() if argument < 256**width)
    return bytes([kind << 5 | code]) + argument.to_bytes(WIDTHS[code])


def encode(value: None | int | bytes | str | list[Any]) -> bytes:
    if value is None or isinstance(value, bool):
        return bytes(code for code, constant in CONSTANTS.items() if constant is value)
    if isinstance(value, int):
        return head(UNSIGNED, value)
    if isinstance(value, bytes):
        return head(BYTES, len(value)) + value
    if isinstance(value, str):
        return head(TEXT, len(value.encode())) + value.encode()
    return head(ARRAY, len(value)) + b"".join(map(encode, value))


def decode(source: io.BytesIO) -> Any:
    first = source.read(1)[0]
    if first in CONSTANTS:
        return CONSTANTS[first]
    kind, code = divmod(first, 32)
    argument = code if code <= INLINE_MAX else int.from_bytes(source.read(WIDTHS[code]))
    if kind == ARRAY:
        return [decode(source) for _ in range(argument)]
    if kind == TEXT:
        return source.read(argument).decode()
    return source.read(argument) if kind == BYTES else argument


def connect(home: Home) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(TIMEOUT_SECONDS)
    connection.connect(f"{home.name}/overlane.sock")
    return connection


class Session:
    """A session with one request at a time. Closing it looks like a crash of its program."""

    def __init__(self, home: Home) -> None:
        self.socket = connect(home)
        self.source = self.socket.makefile("rb")
        self.frames: list[list[Any]] = []
        upgrade = b"Host: overlane\r\nConnection: upgrade\r\nUpgrade: overlane-objects/1"
        self.socket.sendall(b"GET /v1/objects HTTP/1.1\r\n" + upgrade + b"\r\n\r\n")
        expect(self.source.readline().split()[1], b"101", "the status of the upgrade")
        while self.source.readline().strip():
            pass

    def close(self) -> None:
        self.source.close()
        self.socket.close()

    def receive(self, kind: str) -> list[Any]:
        while not (found := [frame for frame in self.frames if frame[0] in (kind, "error")]):
            try:
                length = int.from_bytes(self.source.read(4))
            except TimeoutError as error:
                raise Mismatch(f"timed out waiting for a {kind}") from error
            frame = self.source.read(length)
            if length == 0 or len(frame) < length:
                raise Mismatch(f"the session ended before a {kind}")
            self.frames.append(decode(io.BytesIO(frame)))
        self.frames.remove(found[0])
        expect(found[0][0], kind, f"the frame {found[0]}")
        return found[0]

    def write(self, frame: list[Any]) -> None:
        encoded = encode(frame)
        self.socket.sendall(len(encoded).to_bytes(4) + encoded)

    def request(self, kind: str, target: int, body: bytes) -> list[Any]:
        """Returns the result's body and slots."""
        self.write([kind, 1, target, body, [], False])
        return self.receive("result")[2:]

    def publish(self, name: str) -> bytes:
        return bytes(self.request("publish", 1, name.encode())[0])

    def redeem(self, ticket: bytes) -> int:
        _, slots = self.request("redeem", 0, ticket)
        return int(slots[0][0])

    def notify(self, handle: int, method: str) -> None:
        self.request("notify", handle, encode([1, method, None]))

    def next_method(self) -> str:
        return str(decode(io.BytesIO(self.receive("call")[3]))[1])

    def answer_next(self) -> tuple[str, bool]:
        """Answers the next call without a value, and returns its method and whether it may have run before."""
        _, call_id, _, body, _, _, _, is_repeat, *_ = self.receive("call")
        self.write(["answer", call_id, 0, encode([1, None]), [], False])
        return str(decode(io.BytesIO(body))[1]), bool(is_repeat)
