"""The blocking and the asyncio worker. scenarios.py describes what their handlers do."""

import asyncio
import json
import os
import signal
import sys
import threading
import time
from contextlib import suppress

import overlane

options = json.loads(sys.argv[2])
consumers, group = options.pop("consumers", 1), options.pop("group", None)
NODE_OPTIONS = "start", "program", "response_timeout", "url", "token"
node_options = {name: options.pop(name) for name in NODE_OPTIONS if name in options}


class Unprintable(Exception):
    def __str__(self) -> str:
        raise ValueError("no text")


def note(line: str) -> None:
    os.write(2, f"{line}\n".encode())


def begin(message: overlane.Message) -> list[str]:
    """Performs the actions that are the same in both workers, and returns the words of the body."""
    note(f"begin {message.text} {message.attempt}")
    words = message.text.split()
    match words:
        case ["cancel" | "hang" | "fork" | "delay" | "unprintable", *_] if message.attempt > 1:
            return ["ok"]
        case ["fail", *_] if message.attempt < 8:
            raise ValueError("boom")
        case ["refuse"]:
            raise overlane.ErrorReply("no such order")
        case ["cancel"]:
            raise asyncio.CancelledError
        case ["delay", seconds]:
            raise overlane.Retry(float(seconds))
        case ["unprintable"]:
            raise Unprintable
        case ["fork"] if os.fork() == 0:
            note("forked")
            time.sleep(600)
        case ["block"]:
            while not os.path.exists("release"):
                time.sleep(0.02)
    return words


def waits(action: str) -> bool:
    holds = action in ("hold", "fork", "call", "forward")
    return not os.path.exists("release") if holds else action in ("hang", "stall")


def end(message: overlane.Message) -> object:
    note(f"end {message.text} {message.attempt}")
    if message.text == "oversize":
        return bytes(61_000_000)
    return {"not": "a body"} if message.text == "object" else message.text


def run_own_loop() -> None:
    for find_loop in asyncio.get_running_loop, asyncio.get_event_loop:
        with suppress(RuntimeError):
            raise AssertionError(f"the handler has found {find_loop()}")
    asyncio.run(asyncio.sleep(0.01))
    note(f"thread {threading.get_ident()} {threading.current_thread().name}")


def blocking() -> None:
    def handle(message: overlane.Message) -> object:
        action, *arguments = begin(message)
        while waits(action):
            time.sleep(0.02)
        if action == "loop":
            run_own_loop()
        if action == "forward":
            node.send("self", "forwarded", namespace=message.namespace)
        if action == "call":
            try:
                node.request(arguments[0], "", namespace="nobody", timeout=1)
            except overlane.OverlaneError as error:
                note(f"called {error.code}")
        return end(message)

    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with overlane.Node(**node_options) as node:
        source = node.group(group).subscribe(options.pop("namespace")) if group else node
        started = [source.consume(handle, **options) for _ in range(consumers)]
        note("ready")
        started[0].wait()


async def asynchronous() -> None:
    async def handle(message: overlane.Message) -> object:
        action, *arguments = begin(message)
        while waits(action):
            await asyncio.sleep(0.02)
        if action == "forward":
            await node.send("self", "forwarded", namespace=message.namespace)
        if action == "call":
            try:
                await node.request(arguments[0], "", namespace="nobody", timeout=1)
            except overlane.OverlaneError as error:
                note(f"called {error.code}")
        return end(message)

    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with overlane.AsyncNode(**node_options) as node:
        source = await (await node.group(group)).subscribe(options.pop("namespace")) if group else node
        started = [await source.consume(handle, **options) for _ in range(consumers)]
        note("ready")
        asyncio.create_task(started[0].wait()).add_done_callback(lambda _: stop.set())
        await stop.wait()


if sys.argv[1] == "asyncio":
    asyncio.run(asynchronous())
else:
    blocking()
