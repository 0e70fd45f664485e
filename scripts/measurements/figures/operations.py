"""The tables of what one operation costs all daemons: lone messages, requests and posts, and mail."""

import statistics
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

from .daemons import consume
from .harness import Api, Daemon, Failure, Setup, network, wait_until
from .pages import Table, figure

BODY = b"x" * 100

# The daemons finish one operation, with its acknowledgements, before the next begins.
PAUSE_S = 0.05

# The traffic of the set-up ends within this time.
SETTLING_S = 3


def team(stack: ExitStack, setup: Setup, size: int) -> list[Daemon]:
    """A server and its members, `size` in all."""
    near, far = network(stack, setup)
    server = Daemon(stack, setup, near)
    invitation = server.invite(size - 1)
    return [server, *(Daemon(stack, setup, far, ticket=invitation) for _ in range(size - 1))]


def usage(daemons: Sequence[Daemon]) -> tuple[float, int]:
    """Their CPU seconds and the bytes that they have written."""
    return sum(daemon.cpu_seconds() for daemon in daemons), sum(daemon.written_bytes() for daemon in daemons)


def costs(before: tuple[float, int], after: tuple[float, int], count: int) -> list[str]:
    cpu_s, written_bytes = ((end - start) / count for start, end in zip(before, after, strict=True))
    return [f"{figure(cpu_s * 1e3, 2)} ms", f"{figure(written_bytes / 1e3, 2)} kB"]


def repeat(setup: Setup, daemons: Sequence[Daemon], operation: Callable[[], object]) -> list[str]:
    count = setup.size(100, 3)
    # The first one also pays for links and keys.
    operation()
    time.sleep(setup.size(SETTLING_S, 0))
    before = usage(daemons)
    times_ms = []
    for _ in range(count):
        began = time.monotonic()
        operation()
        times_ms.append((time.monotonic() - began) * 1e3)
        time.sleep(PAUSE_S)
    return [*costs(before, usage(daemons), count), f"{figure(statistics.median(times_ms), 2)} ms"]


def receive(api: Api, acknowledged: str = "") -> str:
    """Returns the id of the next message."""
    messages = api.call("POST", "receive?wait=60s&ack=true", acknowledged.encode())["messages"]
    if not messages:
        raise Failure("a message did not arrive")
    return str(messages[0]["id"])


def lone_message(setup: Setup) -> list[str]:
    with ExitStack() as stack:
        _, sender, receiver = daemons = team(stack, setup, 3)
        sending, receiving = sender.api(stack), receiver.api(stack)
        previous = ""

        def message() -> None:
            nonlocal previous
            sending.call("POST", f"messages?to={receiver.did}", BODY)
            previous = receive(receiving, previous)

        return repeat(setup, daemons, message)


def lone_request(setup: Setup) -> list[str]:
    with ExitStack() as stack:
        # It is entered first, so that the daemons end before it waits for its thread.
        pool = stack.enter_context(ThreadPoolExecutor())
        _, caller, handler = daemons = team(stack, setup, 3)
        calling, handling = caller.api(stack), handler.api(stack)
        caller.greet(handler)

        def request() -> None:
            answered = pool.submit(lambda: handling.call("POST", f"reply?id={receive(handling)}", BODY))
            calling.call("POST", f"request?to={handler.did}&timeout=60s", BODY)
            answered.result()

        return repeat(setup, daemons, request)


def lone_post(setup: Setup, size: int) -> list[str]:
    with ExitStack() as stack:
        host, *members = daemons = team(stack, setup, size)
        host.run("group", "create", "chat")
        for member in members:
            member.run("group", "join", host.run("group", "invite", "chat", member.did).strip())
        author, *readers = (member.api(stack) for member in members)
        cursors = dict.fromkeys(readers, "new")

        def has_read(reader: Api) -> bool:
            page = reader.call("POST", f"groups/read?cursor={cursors[reader]}&wait=60s", {"group": "chat"})
            cursors[reader] = page["cursor"]
            return bool(page["posts"])

        def post() -> None:
            author.call("POST", "groups/post", {"group": "chat", "bodies": [BODY.hex()]})
            for reader in readers:
                wait_until("a member has the post", partial(has_read, reader))

        return repeat(setup, daemons, post)


def lone(setup: Setup) -> Table:
    operations: dict[str, Callable[[Setup], list[str]]] = {
        "A message": lone_message,
        "A request and its reply": lone_request,
        "A post, in a group of 3": partial(lone_post, size=3),
        "A post, in a group of 10": partial(lone_post, size=10),
    }
    rows = [[label, *measure(setup)] for label, measure in operations.items()]
    return Table(("Operation", "CPU time", "Disk writes", "Median time"), rows)


def mailed(setup: Setup, count: int, size: int) -> list[str]:
    with ExitStack() as stack:
        server, sender, recipient = team(stack, setup, 3)
        sender.greet(recipient)
        recipient.stop()
        time.sleep(setup.size(SETTLING_S, 0))
        api = sender.api(stack)
        before = usage([server, sender])
        sender.run("send", recipient.did, "--lines", text=f"{'x' * size}\n" * (count - 1))
        # When the server has the last message, it has all before it.
        last = "outbox/" + api.call("POST", f"messages?to={recipient.did}", b"x" * size)["id"]

        def is_held() -> bool:
            # The sender's answers count as its CPU time, so they must be rare.
            time.sleep(0.2)
            return bool(api.call("GET", last).get("server_until_ms"))

        wait_until("the server holds the mail", is_held)
        sender_cpu_s, sender_bytes = usage([sender])
        sender.stop()
        recipient.start()
        consume(recipient, count)
        cpu_s, written_bytes = usage([server, recipient])
        return costs(before, (sender_cpu_s + cpu_s, sender_bytes + written_bytes), count)


def mail(setup: Setup) -> Table:
    loads = (("100 B", 100, 4_000), ("16 KiB", 16_384, 400), ("1 MB", 10**6, 8))
    rows = [[label, *mailed(setup, setup.size(count, 2), size)] for label, size, count in loads]
    return Table(("Message", "CPU time", "Disk writes"), rows)
