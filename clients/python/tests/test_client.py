"""The installed wheel against real daemons. `scripts/checks/python test` runs a copy of this, beside the manual."""

import asyncio
import inspect
import json
import os
import queue
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

import overlane
from overlane import AsyncNode, Message, Node, Outgoing, OverlaneError, Reply, _http

MANUAL = Path(__file__).with_name("clients.md")
PROGRAM = Path(sys.executable).with_name("overlane")
BINARY = bytes(range(256))
AWKWARD = 'a+b &c=%41 "é"'
Pair = tuple[Node, Node]


def cli(home: Path, *arguments: str) -> Any:
    return json.loads(subprocess.run([PROGRAM, "--home", home, "--json", *arguments], capture_output=True).stdout)


@contextmanager
def fails(code: str) -> Iterator[None]:
    with pytest.raises(OverlaneError) as raised:
        yield
    assert raised.value.code == code


@contextmanager
def daemon(home: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A daemon that no client has started."""
    cli(home, "init", "--if-missing", "--listen", "127.0.0.1:0")
    with subprocess.Popen([PROGRAM, "--home", home, "--json", "run"], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout and json.loads(process.stdout.readline())["up"]
            yield process
        finally:
            process.terminate()
            process.wait()


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    homes = tmp_path_factory.mktemp("pair")
    with Node(homes / "ann") as ann, Node(homes / "ben", settings={"queue.retry_ms": "1"}) as ben:
        assert ann.join(ben.invite()) == ben.did
        yield ann, ben


def test_the_wheel_is_typed_and_both_clients_have_the_same_methods() -> None:
    assert Path(overlane.__file__).with_name("py.typed").is_relative_to(sys.prefix)
    assert Path(overlane.__file__).with_name("py.typed").exists()
    # A byte stream is a pair of asyncio streams, which the blocking client cannot offer.
    for name in {it for it in dir(AsyncNode) if not it.startswith("_")} - {"open", "did", "open_stream"}:
        blocking, asynchronous = (inspect.signature(getattr(it, name)).parameters for it in (Node, AsyncNode))
        assert blocking == asynchronous


def test_the_manual_s_example_works_twice(tmp_path: Path) -> None:
    example = re.findall(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0]
    assert len(example.splitlines()) <= 10
    for _ in range(2):
        ran = subprocess.run([sys.executable, "-W", "error", "-c", example], cwd=tmp_path, capture_output=True)
        assert ran.stdout == b"HELLO\n", ran.stderr
        assert b"Traceback" not in ran.stderr


def test_bodies_headers_and_keys_arrive_unchanged(pair: Pair) -> None:
    ann, ben = pair
    sent = ann.send(ben.did, BINARY, namespace="bytes", key=AWKWARD, headers={"note": AWKWARD}, wait=60)
    assert (sent.state, sent.duplicate) == ("delivered", False)
    assert ann.send_status(sent.id).state == "delivered"
    repeat = Outgoing(BINARY, key=AWKWARD, headers={"note": AWKWARD})
    batch = ann.send_batch(ben.did, [repeat, b"", "é\n", Outgoing(bytearray(BINARY))], namespace="bytes", wait=60)
    assert (batch.ids[0], batch.duplicates, batch.state) == (sent.id, 1, "delivered")
    messages = ben.receive(namespace="bytes", limit=10)
    assert [it.body for it in messages] == [BINARY, b"", "é\n".encode(), BINARY]
    assert (messages[0].sender, messages[0].headers) == (ann.did, {"note": AWKWARD})
    assert ben.extend(messages[0], 60)
    ben.ack(*messages[1:])
    ben.nack(messages[0], delay=0, reason=AWKWARD)
    [again] = ben.receive(namespace="bytes", limit=10, wait=60)
    assert (again.id, again.attempt, again.reason) == (sent.id, 2, AWKWARD)
    assert not ben.extend(messages[0], 60)
    ben.ack(again)


def test_a_failed_message_is_retried_in_order_until_its_handler_parks_it(pair: Pair) -> None:
    ann, ben = pair
    seen: queue.Queue[Message] = queue.Queue()

    def handle(message: Message) -> None:
        seen.put(message)
        if message.text == "later" and message.attempt == 1:
            raise overlane.Retry(0.01, "busy")
        if message.text == "poison":
            raise ValueError("no \udcff") if message.attempt < 7 else overlane.Park("hopeless")

    ann.send_batch(ben.did, ["first", "later", "poison", "last"], namespace="jobs", wait=60)
    with ben.consume(handle, namespace="jobs", prefetch=10):
        attempts = [seen.get() for _ in range(11)]
    assert [it.text for it in attempts] == ["first", "later", "later", *["poison"] * 7, "last"]
    assert [attempts[n].reason for n in (2, 4, 10)] == ["busy", "ValueError: no ?", None]
    assert (attempts[10].attempt, seen.empty()) == (1, True)
    assert ben.status()["delivery"]["parked"] == 1
    assert ben.receive(namespace="jobs", wait=0) == []


def test_a_handler_stops_its_consumer(pair: Pair) -> None:
    ann, _ = pair
    consumer: overlane.Consumer = ann.consume(lambda _: consumer.stop(), namespace="once", prefetch=2)
    ann.send_batch("self", ["handled", "left"], namespace="once")
    consumer.wait()
    assert [(it.text, it.attempt) for it in ann.receive(namespace="once", limit=2)] == [("left", 1)]


def test_errors_have_codes(pair: Pair) -> None:
    ann, ben = pair
    with fails("request/no_consumer"):
        ann.request(ben.did, "", namespace="nobody", timeout=60)
    with fails("ticket/malformed"):
        ann.join("nonsense")
    with fails("delivery/bad_id"):
        ann.cancel("")
    with fails("api/too_large"):
        ann.send("self", bytes(61_000_000))
    with pytest.raises(OverlaneError, match="nobody"):
        ann.consume(print, sender="nobody")
    with pytest.raises(TypeError):
        ann.send("self", {})  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        ann.send_batch("self", "one body")
    assert ann.cancel(ann.send("ab" * 20, "never").id).state.startswith("cancelled")


def test_contacts(pair: Pair) -> None:
    ann, ben = pair
    assert ben.add_contact("ann", ann.did).did == ann.did
    ann.send(ben.did, "hi", namespace="named")
    [message] = ben.receive(namespace="named", sender="ann", wait=60)
    assert message.sender_name == "ann"
    assert ben.block("ann").blocked and not ben.unblock("ann").blocked
    assert ben.contacts() == [overlane.Contact(ann.did, False, "ann")]
    ben.remove_contact("ann")
    assert ben.contacts() == []


def test_asyncio_requests_in_a_private_overlay(tmp_path: Path) -> None:
    async def reverse(request: Message) -> Reply:
        await asyncio.sleep(0)
        return Reply(request.body[::-1], request.headers)

    async def main() -> None:
        # The second path is too long for a socket address.
        async with AsyncNode(tmp_path / "a", private=True) as ann, AsyncNode(tmp_path / ("b" * 110)) as ben:
            await ben.join(await ann.invite("ben", expires=600, tags="sensor"))
            assert [(it.name, it.did) for it in await ann.members()] == [("ben", ben.did)]
            assert (await ann.tag("ben", "Lab", "old")).tags == ["lab", "old"]
            await ann.untag("ben", "old")
            assert [(it.name, it.tags, it.backlog) for it in await ann.members()] == [("ben", ["lab", "sensor"], 0)]
            assert (await ben.members())[0].online
            await ann.consume(reverse)
            calls = [ben.request(ann.did, BINARY[n:], headers={"n": str(n)}, timeout=60) for n in range(5)]
            assert await asyncio.gather(*calls) == [Reply(BINARY[n:][::-1], {"n": str(n)}) for n in range(5)]
        with fails("node/closed"):
            await ann.status()

    asyncio.run(main())


def test_a_message_to_many_has_one_id_and_a_state_for_each(tmp_path: Path) -> None:
    with Node(tmp_path / "ann", private=True) as ann, Node(tmp_path / "ben") as ben:
        ben.join(ann.invite("ben"))
        sent = ann.send_many(BINARY, all=True, key="k", headers={"n": "1"}, wait=60)
        [recipient], [message] = sent.recipients, ben.receive(wait=60)
        assert (sent.state, recipient.to_name, recipient.state) == ("delivered", "ben", "delivered")
        assert (message.id, message.body, message.headers) == (recipient.id, BINARY, {"n": "1"})
        assert ann.send_status(sent.id).recipients == [recipient]
        with fails("delivery/bad_audience"):
            ann.send_many("", tag="pumps")
        with fails("delivery/not_retryable"):
            ann.resend(sent.id)
        cli(tmp_path / "ann", "contact", "tag", "ben", "pumps")

        async def main() -> None:
            async with AsyncNode(tmp_path / "ann") as node:
                repeat = await node.send_many(BINARY, all=True, key="k", headers={"n": "1"})
                assert (repeat.id, repeat.duplicate) == (sent.id, True)
                assert (await node.send_many("stop", tag="pumps", wait=60)).state == "delivered"

        asyncio.run(main())


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_no_setting_is_on_the_daemon_s_command_line(tmp_path: Path) -> None:
    home = tmp_path / "home"
    with Node(home, settings={"outbox.max_bytes": "7654321"}):
        assert "7654321" in json.dumps(cli(home, "status"))
        lines = []
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                lines.append(path.read_bytes())
        (line,) = (line for line in lines if bytes(home) in line and b"--stop-when-unused" in line)
        assert b"7654321" not in line


def test_an_interim_response_is_skipped() -> None:
    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.1 103 Early Hints\r\nLink: </early>\r\n\r\n")
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfinal")

    async def get(port: int) -> tuple[int, dict[str, str], bytes]:
        _, connection = await asyncio.get_running_loop().create_connection(_http.Connection, "127.0.0.1", port)
        response = await connection.request(b"GET / HTTP/1.1\r\n\r\n", b"")
        body = await response.read()
        connection.abort()
        return response.status, response.headers, body

    with HTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        assert asyncio.run(get(server.server_port)) == (200, {"content-length": "5"}, b"final")


def test_an_application_s_token_confines_its_client(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    with Node(tmp_path / "home", settings={"api.listen": address}):
        token = cli(tmp_path / "home", "app", "add", "billing")["token"]
        with Node(url=f"http://{address}", token=token) as app, app.consume(lambda it: it.namespace):
            assert app.request("self", "", timeout=60).text == "billing"
            with fails("app/forbidden"):
                app.send("self", "", namespace="other")
        with fails("api/no_token"):
            Node(url=f"http://{address}", token="wrong")


def test_a_new_home_saves_no_ephemeral_port(tmp_path: Path) -> None:
    with Node(tmp_path / "home"):
        saved = re.search(r'^listen = "127.0.0.1:(\d+)"', (tmp_path / "home/config.toml").read_text(), re.MULTILINE)
    assert saved and 1024 <= int(saved[1]) < 32768


def test_an_overlong_option_is_not_blamed_on_the_daemon(tmp_path: Path) -> None:
    with Node(tmp_path / "home") as node, fails("api/options_too_long"):
        node.send("self", "hello", namespace="n" * 70_000)


def test_a_missing_daemon_is_reported(tmp_path: Path) -> None:
    with fails("api/not_running"):
        Node(tmp_path / "home", start=False)
    assert not (tmp_path / "home").exists()
    with pytest.raises(FileNotFoundError):
        Node(tmp_path / "home", program=tmp_path / "absent")
    with socket.create_server(("127.0.0.1", 0)) as taken, fails("node/listen_in_use"):
        Node(tmp_path / "home", listen=f"127.0.0.1:{taken.getsockname()[1]}")
    with Node(tmp_path / "home") as node:
        consumer = node.consume(print)
        cli(tmp_path / "home", "stop")
        with fails("api/not_running"):
            consumer.wait()


def test_clients_that_start_together_share_a_daemon(tmp_path: Path) -> None:
    with ThreadPoolExecutor() as pool:
        nodes = list(pool.map(Node, [tmp_path / "home"] * 3))
        assert len({it.status()["url"] for it in nodes}) == 1
        waiting = pool.submit(nodes[0].receive, wait=3600)
        for node in nodes:
            node.close()
        with fails("node/closed"):
            waiting.result()


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL])
def test_a_consumer_outlasts_a_restart_during_its_handler(tmp_path: Path, stop: signal.Signals) -> None:
    home, restarted = tmp_path / "home", threading.Event()
    seen: queue.Queue[str] = queue.Queue()

    def handle(message: Message) -> None:
        seen.put(message.text)
        restarted.wait()

    with daemon(home) as first, Node(home) as node, node.consume(handle):
        try:
            node.send("self", "before")
            assert seen.get() == "before"
            first.send_signal(stop)
            first.wait()
            with fails("api/not_running"):
                node.send("self", "refused")
        finally:
            restarted.set()
        with daemon(home) as second:
            node.send("self", "after")
            assert seen.get() == "after"
            node.close()
            assert second.poll() is None
            assert cli(home, "status")["delivery"]["queue"]["messages"] == 0


def test_an_idle_consumer_knows_that_its_last_message_is_acknowledged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    home = tmp_path / "home"
    with daemon(home) as process, Node(home) as node, node.consume(lambda _: None) as consumer:
        node.send("self", "last")
        while node.queue() or consumer._consumer._worker._started:
            time.sleep(0.05)
        process.kill()
        while "waits for its node" not in caplog.text:
            time.sleep(0.05)
    assert "not settled" not in caplog.text


def test_a_connection_whose_response_was_read_late_is_not_used_again(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main(listener: socket.socket) -> None:
        pool = _http.Pool(_http.Address("mock", None, f"http://127.0.0.1:{listener.getsockname()[1]}", None))
        first = await pool.take()
        head = first.request(b"GET / HTTP/1.1\r\n\r\n", b"")
        with listener.accept()[0] as server:
            server.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            time.sleep(2 * _http.IDLE_SECONDS)  # noqa: ASYNC251
            await (await head).read()
            assert first.is_idle
            pool.give_back(first)
            assert await pool.take() is not first
        await pool.close()

    monkeypatch.setattr(_http, "IDLE_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        asyncio.run(main(listener))


WORKER = """
import overlane, signal, sys, time
if sys.argv[2] == "graceful":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
def handle(message):
    print(message.text, flush=True)
    while sys.argv[2] != "graceful" or not consumer._consumer._worker._stopping:
        time.sleep(0.01)
with overlane.Node(sys.argv[1]) as node, node.consume(handle, prefetch=2) as consumer:
    node.send_batch("self", ["one", "two"])
    consumer.wait()
"""


@pytest.mark.parametrize("mode", ["graceful", "SIGTERM", "SIGKILL"])
def test_a_started_daemon_ends_with_its_process(tmp_path: Path, mode: str) -> None:
    home, pipe = tmp_path / "home", subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", WORKER, home, mode], stdout=pipe, stderr=pipe) as worker:
        assert worker.stdout and worker.stdout.readline() == b"one\n"
        os.kill(worker.pid, signal.SIGKILL if mode == "SIGKILL" else signal.SIGTERM)
        # The daemon shares standard error, so this also waits for its exit.
        worker.communicate()
    assert cli(home, "status")["error"] == "api/not_running"
    with Node(home) as node:
        left = node.receive(limit=2, wait=60)
    if mode == "graceful":
        assert [(it.text, it.attempt) for it in left] == [("two", 1)]
    else:
        assert [it.text for it in left][:1] == ["one"]


def test_a_node_is_closed_unless_opened_and_refuses_an_option_that_its_daemon_contradicts(tmp_path: Path) -> None:
    with Node(tmp_path / "hub", open=True) as hub, Node(tmp_path / "ann") as ann:
        assert (hub.status()["open"], ann.status()["open"]) == (True, False)
        with fails("overlay/closed"):
            ann.join(hub.invite())
        with fails("overlay/closed"):
            Node(tmp_path / "ann", open=True)
        with fails("overlay/not_private"):
            Node(tmp_path / "hub", private=True)
    with Node(tmp_path / "hub") as hub, Node(tmp_path / "ann", open=True) as ann:
        assert ann.join(hub.invite()) == hub.did
