"""The owner or a guest of the room scenarios, with the blocking client or with asyncio."""

import asyncio
import inspect
import os
import sys
import threading
from typing import Any

import overlane

NAME, IS_BLOCKING = os.environ.get("ROOM_GUEST"), sys.argv[1] == "Python"
VALUES = [None, 2**64 - 1, -7, [20.0, 1.5, 0.1], "\ufeffé", {1: "one"}, {"Ok": 3}]
seats: set["Seat"] = set()
unreported: list[str] = []
reporting = threading.Lock()


def report(line: str) -> None:
    os.write(2, f"{line}\n".encode())


async def finish(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


class Seat(overlane.Object):
    def __init__(self, name: str, listener: Any) -> None:
        self.name, self.listener = name, listener
        seats.add(self)

    def say(self, text: str) -> object:
        # Calls start in order, but the next one overtakes a method that blocks, as a write may.
        unreported.append(f"said {self.name} {text}")
        with reporting:
            report(unreported.pop(0))
        sends = [seat.listener.heard.try_notify(self.name, text) for seat in list(seats)]
        return None if IS_BLOCKING else self._await(sends)

    async def _await(self, sends: list[Any]) -> None:
        await asyncio.gather(*sends)

    def __released__(self) -> None:
        seats.remove(self)
        report(f"freed {self.name}")


class Room(overlane.Object):
    def __init__(self, objects: Any) -> None:
        self.objects = objects

    def join(self, name: str, listener: Any) -> Seat:
        return Seat(name, listener)

    def echo(self, a: object, b: object, c: object, d: object, e: object, f: object, g: object) -> object:
        return [a, b, c, d, e, f, g]

    def remove(self, seat: Seat) -> object:
        return self.objects.revoke(seat, "removed by the host")

    async def hold(self, name: str) -> None:
        """Only a repeat of this call is answered."""
        if not (call := overlane.Call.current()).is_repeat:
            report(f"holding {name}")
            while not call.is_abandoned:
                await asyncio.sleep(0.1)


class Listener(overlane.Object):
    def heard(self, sender: str, text: str) -> None:
        report(f"{NAME} heard {sender} {text}")


async def visit(room: Any) -> None:
    seat: Any = None
    while command := (await asyncio.to_thread(sys.stdin.readline)).strip():
        try:
            if command == "join":
                seat = await finish(room.join(NAME, Listener()))
            elif command == "say":
                for number in range(9):
                    await finish(seat.say.notify(str(number)))
                await finish(seat.say("9"))
            elif command == "echo":
                assert await finish(room.echo(*VALUES)) == VALUES
            elif command == "leave":
                seat = None
            else:
                await finish(getattr(room, command)(seat if command == "remove" else NAME))
            report(f"{NAME} done ok")
        except overlane.OverlaneError as error:
            report(f"{NAME} done {error.code} {error.message}")


async def main() -> None:
    node = overlane.Node(start=False) if IS_BLOCKING else await overlane.AsyncNode(start=False).open()
    if NAME:
        return await visit(await finish(node.objects.redeem(os.environ["ROOM_TICKET"])))
    report(f"ticket {await finish(node.objects.publish('room', Room(node.objects)))}")
    await asyncio.Event().wait()


asyncio.run(main())
