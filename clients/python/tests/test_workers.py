"""The guide's programs, and what `scripts/checks/conformance` leaves out because only Python has it."""

import asyncio
import http.client
import inspect
import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from test_client import cli, daemon, fails

from overlane import (
    AsyncGroup,
    AsyncNode,
    AsyncSubscription,
    Group,
    Message,
    Node,
    OverlaneError,
    Subscription,
    Tally,
    TimeLimitExceeded,
)


def until(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.05)


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    guide = Path(__file__).with_name("python.md").read_text()
    for name, source in re.findall(r"```python\n# (\S+)\n(.*?)```", guide, re.DOTALL):
        (tmp_path / name).write_text(source)
    monkeypatch.chdir(tmp_path)
    return tmp_path / "shop"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node") / "home", settings={"queue.retry_ms": "1"}) as node:
        yield node


@contextmanager
def service(*arguments: str, fds: tuple[int, ...] = ()) -> Iterator[subprocess.Popen[bytes]]:
    """A program that prints `ready`, and must exit cleanly at SIGTERM."""
    with subprocess.Popen([sys.executable, *arguments], stdout=subprocess.PIPE, pass_fds=fds) as process:
        try:
            assert process.stdout and process.stdout.readline() == b"ready\n"
            yield process
        finally:
            process.terminate()
            process.wait()
    assert process.returncode == 0


GUNICORN_HOOKS = """
import os
def post_worker_init(worker): os.write(1, b"ready\\n")
def child_exit(server, worker): os.write(1, b"exited\\n")
"""


@pytest.mark.parametrize("flags", [[], ["--preload"]])
def test_the_guide_s_shop_runs_under_gunicorn(shop: Path, flags: list[str], capfd: pytest.CaptureFixture[str]) -> None:
    def call(method: str, path: str, key: str = "") -> tuple[int, str]:
        with closing(http.client.HTTPConnection(*listener.getsockname())) as connection:
            connection.request(method, path, key or None, {"Idempotency-Key": key})
            response = connection.getresponse()
            return response.status, response.read().decode()

    Path("gunicorn.conf.py").write_text(GUNICORN_HOOKS)
    listener = socket.create_server(("127.0.0.1", 0))
    fd = listener.fileno()
    with listener, service("-m", "gunicorn", f"--bind=fd://{fd}", *flags, "web:app", fds=(fd,)) as master:
        first, started = call("POST", "/", "tea"), (shop / "overlane.sock").stat().st_mtime_ns
        # Scaling down ends the oldest worker, which has started the daemon unless the master has.
        for scale, line in [(signal.SIGTTIN, b"ready\n")] * 2 + [(signal.SIGTTOU, b"exited\n")] * 2:
            master.send_signal(scale)
            assert master.stdout and master.stdout.readline() == line
            assert [call("POST", "/", "tea") for _ in range(5)] == [(202, first[1])] * 5
        assert (shop / "overlane.sock").stat().st_mtime_ns == started
        with service("worker.py"):
            until(lambda: call("GET", f"/{first[1]}") == (200, "tea"))
            until(lambda: call("GET", "/unknown") == (404, "request/failed"))
    until(lambda: cli(shop, "status").get("error") == "api/not_running")
    assert not re.search("Traceback|Unclosed|destroyed", capfd.readouterr().err)


def test_the_guide_s_other_programs(shop: Path) -> None:
    with Node(shop) as node, service("shout.py"):
        assert node.request("self", "hi", namespace="shout", timeout=60).text == "HI"
        sent = node.send("self", b"\xff", namespace="orders")
        node.nack(*node.receive(namespace="orders", wait=60), park=True, reason="bad")
        assert subprocess.check_output([sys.executable, "parked.py"]).decode() == f"{sent.id} bad b'\\xff'\n1 retried\n"
        assert [(message.id, message.parked) for message in node.queue()] == [(sent.id, False)]


EXITS_AT_SIGTERM = """
import asyncio, overlane, signal, sys
async def handle(message):
    print("ready", flush=True)
    await exiting.wait()
    await asyncio.sleep(0.1)
async def main():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: sys.exit(exiting.set()))
    async with overlane.AsyncNode("shop") as node:
        await node.send("self", "job")
        await (await node.consume(handle)).wait()
exiting = asyncio.Event()
asyncio.run(main())
"""


def test_sys_exit_lets_a_coroutine_finish(shop: Path) -> None:
    with service("-c", EXITS_AT_SIGTERM):
        pass
    with Node(shop) as node:
        assert node.queue() == []


FORKS = """
import atexit, os, overlane, sys
def handle(message):
    if not (child := os.fork()):
        node.send("self", "from the child", namespace="child")
        sys.exit(7)
    return str(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
node = overlane.Node("shop")
atexit.register(node.close)
node.consume(handle, namespace="text")
print(node.request("self", "", timeout=60).text, node.receive(namespace="child")[0].text)
"""


def test_a_handler_s_child_uses_the_node_and_exits(shop: Path) -> None:
    ran = subprocess.run([sys.executable, "-c", FORKS], capture_output=True)
    assert ran.stdout == b"7 from the child\n" and b"Traceback" not in ran.stderr, ran.stderr


def test_a_time_limit_interrupts_a_thread(node: Node) -> None:
    interrupted = threading.Event()

    def handle(_: Message) -> None:
        try:
            until(interrupted.is_set)
        except TimeLimitExceeded:
            interrupted.set()

    node.send("self", "", namespace="slow")
    with node.consume(handle, namespace="slow", time_limit=0.2):
        assert interrupted.wait(60)


def test_a_consumer_ends_when_its_threads_are_stuck_or_exit(node: Node) -> None:
    release = threading.Event()
    node.send_batch("self", [""] * 100, namespace="stuck")
    with pytest.raises(RuntimeError, match="too many handlers"):
        node.consume(lambda _: release.wait(), namespace="stuck", time_limit=0.1, concurrency=20, unordered=True).wait()
    release.set()
    with pytest.raises(SystemExit):
        node.consume(lambda _: sys.exit(3), namespace="stuck", concurrency=2).wait()


def test_a_handler_cancels_its_own_task(tmp_path: Path) -> None:
    async def handle(message: Message) -> str:
        if task := asyncio.current_task():
            task.cancel()
        if message.text == "waits":
            await asyncio.sleep(60)
        return message.text

    async def main() -> None:
        async with AsyncNode(tmp_path / "home") as node, await node.consume(handle):
            for _ in range(2):
                with fails("request/failed"):
                    await node.request("self", "waits", timeout=60)
                assert (await node.request("self", "returns", timeout=60)).text == "returns"

    asyncio.run(main())


def test_calls_to_a_frozen_daemon_end(tmp_path: Path) -> None:
    with daemon(tmp_path / "home") as process, Node(tmp_path / "home") as node:
        os.kill(process.pid, signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        try:
            node._node._api.response_timeout = 0.1
            with fails("api/broken"):
                node.send("self", "")
            with fails("api/broken"):
                node.receive(wait=0.1)
            with fails("api/broken"):
                Node(tmp_path / "home", response_timeout=0.1)
            with pytest.raises(OverlaneError, match=r"the handler may have run \[request/timed_out]$"):
                node.request("self", "", timeout=0.1)
        finally:
            os.kill(process.pid, signal.SIGCONT)


def test_the_command_line_s_options(node: Node) -> None:
    sent = node.send("self", "x", namespace="options", id="k", file_name="x.txt")
    assert node.send("self", "x", namespace="options", key="k", file_name="x.txt").duplicate
    node.nack(*node.receive(namespace="options", wait=60), unread=True)
    found = node.inspect(sent.id)
    assert found and (found.body, found.file_name, found.failures) == (b"x", "x.txt", 0)
    node.ack(sent.id)
    assert (node.inspect(sent.id), node.retry(found)) == (None, 0)
    pending = node.send("ab" * 20, "never")
    assert [status.id for status in node.outbox(to=pending.to)] == [pending.id]
    assert node.discard(pending.id) == node.discard_all(pending.to) == Tally(0, 0)
    assert node.resend_all(pending.to) == Tally(0, 0) and node.cancel_all(pending.to).messages == 1
    with node.consume(lambda request: node.reply_error(request, "no"), namespace="options"), fails("request/failed"):
        node.request("self", "", namespace="options", timeout=60)
    for options in '{"concurrency": 0}', '{"time_limit": "5s"}', '{"count": 0}':
        with pytest.raises(ValueError):
            node.consume(print, **json.loads(options))


def test_the_guide_s_group_and_file(shop: Path) -> None:
    for _ in range(2):
        assert subprocess.check_output([sys.executable, "-W", "error", "prices.py"]) == b"green tea: 4.50\n0 left\n"
    for printed in b"['green tea: 4.50', 'green tea: 4.50'] 0 missed\n", b"[] 0 missed\n":
        assert subprocess.check_output([sys.executable, "-W", "error", "report.py"]) == printed
    assert subprocess.check_output([sys.executable, "-W", "error", "catalogue.py"]) == b"green tea\n"


@pytest.mark.parametrize("classes", [(Group, AsyncGroup), (Subscription, AsyncSubscription)])
def test_both_kinds_of_handle_have_the_same_methods(classes: tuple[type, type]) -> None:
    blocking, asynchronous = (
        {name: inspect.signature(method).parameters for name, method in vars(kind).items() if not name.startswith("_")}
        for kind in classes
    )
    assert blocking == asynchronous
