"""Remote objects in the installed wheel, and the guards of the daemon's session."""

import asyncio
import copy
import gc
import os
import pickle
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
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import cbor2
import pytest
from test_client import cli, daemon, fails

from overlane import AsyncNode, Call, ErrorReply, Node, Object, OverlaneError, Remote


class Token(Object):
    def __init__(self, events: queue.Queue[str]) -> None:
        self.events = events

    def wait(self) -> None:
        self.events.put("waiting")
        while not Call.current().is_abandoned:
            time.sleep(0.01)
        self.events.put("abandoned")

    def __released__(self) -> None:
        self.events.put("released")


class Mixin:
    def inherited(self) -> None:
        raise AssertionError


class Service(Mixin, Object):
    def __init__(self) -> None:
        self.events: queue.Queue[str] = queue.Queue()
        self.token, self.gate, self.attribute = Token(self.events), threading.Event(), print
        self.seen: list[object] = []

    def echo(self, value: object) -> object:
        return value

    def add(self, left: int, right: int) -> int:
        return left + right

    def repeat(self, *, text: str, times: int = 2) -> str:
        return text * times

    def refuse(self) -> None:
        raise ErrorReply("not today")

    def lend(self) -> Token:
        return self.token

    def make(self, count: int) -> list[Object]:
        return [Object() for _ in range(count)]

    def note(self, value: object) -> None:
        self.seen.append(value)

    def bounce(self, other: Remote, depth: int) -> object:
        return other.bounce(self, depth - 1) if depth else Call.current().caller

    def block(self) -> None:
        self.events.put(f"begin {Call.current().is_repeat}")
        self.gate.wait()
        self.events.put("end")

    def _private(self) -> None:
        raise AssertionError


@dataclass
class Site:
    home: Path
    owner: Node
    guest: Node

    def serve(self) -> tuple[Service, Remote]:
        service = Service()
        return service, self.guest.objects.redeem(self.owner.objects.publish(os.urandom(8).hex(), service))

    def app(self, name: str, *flags: str) -> Node:
        token = cli(self.home, "app", "add", name, *flags)["token"]
        return Node(url=self.owner.status()["api"], token=token)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    homes = tmp_path_factory.mktemp("objects")
    with Node(homes / "owner", settings={"api.listen": "127.0.0.1:0"}) as owner, Node(homes / "guest") as guest:
        yield Site(homes / "owner", owner, guest)


class RawSession:
    def __init__(self, connection: socket.socket, headers: str) -> None:
        self.connection, self.input = connection, connection.makefile("rb")
        connection.sendall(f"GET /v1/objects HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\n{headers}\r\n\r\n".encode())
        self.status = int(list(iter(self.input.readline, b"\r\n"))[0].split()[1])

    def exchange(self, frame: bytes) -> Any:
        self.connection.sendall(len(frame).to_bytes(4) + frame)
        return cbor2.loads(self.input.read(int.from_bytes(self.input.read(4))))

    def ask(self, kind: str, target: int, body: bytes, *slots: int) -> Any:
        return self.exchange(cbor2.dumps([kind, 1, target, body, slots, False]))


@contextmanager
def raw_session(home: Path, headers: str = "Upgrade: overlane-objects/1") -> Iterator[RawSession]:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(home / "overlane.sock"))
        with (session := RawSession(connection, headers)).input:
            yield session


def test_the_guide_s_room_works_twice(tmp_path: Path) -> None:
    example = re.findall(r"```python\n(.*?)```", Path(__file__).with_name("objects.md").read_text(), re.DOTALL)[0]
    for _ in range(2):
        ran = subprocess.run([sys.executable, "-W", "error", "-c", example], cwd=tmp_path, capture_output=True)
        assert ran.stdout == b"ben: hello\n" and b"Traceback" not in ran.stderr, ran.stderr


def test_arguments_results_and_errors(site: Site) -> None:
    _, remote = site.serve()
    value: object = [None, True, -(2**70), 0.5, "é", bytes(range(256)), {(1, 2): {"$ref": "#/a"}}, []]
    assert remote.echo(value) == value
    assert (remote.add(1, 2), remote.add(right=1, left=2), remote.repeat(text="a")) == (3, 3, "aa")
    for method in remote.add, remote.repeat, remote.lend:
        with fails("refs/bad_arguments"):
            method(1, 2, 3)
    with pytest.raises(OverlaneError, match=r"not today \[refs/refused"):
        remote.refuse()
    for size in 63_000, 1_000_000:
        with fails("refs/too_large"):
            remote.echo(bytes(size))
    with pytest.raises(OverlaneError, match="send it in parts"):
        remote.repeat(text="a", times=100_000)
    cycle: list[object] = []
    cycle.append(cycle)
    for unsendable in {"$ref": 0}, cycle, print:
        with pytest.raises((TypeError, ValueError), match="cannot send|nested"):
            remote.echo(unsendable)
    with fails("refs/bad_ticket"):
        site.guest.objects.redeem("room")
    with fails("refs/foreign"):
        site.owner.objects.redeem(site.owner.objects.publish("own", Service())).echo(remote)
    with pytest.raises(TypeError, match="keyword-only"):
        type("Ambiguous", (Object,), {"take": lambda self, name, limit=1: None})


@pytest.mark.parametrize("is_local", [False, True])
def test_an_object_keeps_its_identity_until_its_last_release(site: Site, is_local: bool) -> None:
    with Node(site.home) as neighbour:
        service, remote = Site(site.home, site.owner, neighbour if is_local else site.guest).serve()
        own, first, second = Object(), remote.lend(), remote.lend()
        assert remote.echo([own])[0] is own and remote.echo(remote) == remote and len({first, second, remote}) == 2
        with first:
            remote.note(first)
        with fails("refs/reference_not_held"):
            first.wait()
        with fails("refs/timeout"):
            second.wait.with_timeout(0.05)()
        assert [service.events.get(), service.events.get()] == ["waiting", "abandoned"]
        assert service.seen == [service.token] and service.events.empty()
        del second
        # pytest keeps the failed call's traceback in a cycle.
        gc.collect()
        assert service.events.get() == "released"
        # Each release can cross the next mention.
        for _ in range(50):
            remote.note(remote.lend())
        assert service.seen == [service.token] * 51


def test_a_method_gets_its_caller_s_arguments_and_an_override_runs(site: Site) -> None:
    service, remote = site.serve()
    assert (remote.echo(value=1), remote.echo({"value": 1})) == (1, {"value": 1})
    for call in partial(remote.make, count=1, other=2), partial(remote.make, size=1), partial(remote.make, 1, 2):
        with fails("refs/bad_arguments"):
            call()
    vars(service).update(echo=lambda value: "override", add="data")
    assert (remote.echo(1), remote.add(1, 2)) == ("override", 3)


def test_calls_bind_as_local_calls_do(site: Site) -> None:
    _, remote = site.serve()
    for value in None, 1, [1, 2], {"value": 1}:
        assert remote.echo(value) == remote.echo(value=value) == value
    assert remote.add([1], [2]) == remote.add(right=[2], left=[1]) == [1, 2]
    assert remote.repeat(text="a") == remote.repeat({"text": "a"}) == "aa"
    for call in (
        partial(remote.add, [1, 2]),
        partial(remote.add, {"left": 1, "right": 2}),
        partial(remote.echo, 1, 2),
        partial(remote.echo, value=1, other=2),
        partial(remote.lend, 1),
        remote.repeat,
    ):
        with fails("refs/bad_arguments"):
            call()


def test_a_publisher_gets_handles_at_any_depth(site: Site) -> None:
    class Lobby(Object):
        def itself(self) -> Object:
            return self

        def rooms(self) -> list[Service]:
            return [room]

    room = Service()
    lobby = site.owner.objects.redeem(site.owner.objects.publish("lobby", Lobby()))
    assert lobby.itself() == lobby
    [handle] = lobby.rooms()
    handle.note(Service())
    handle.note(handle)
    assert isinstance(room.seen[0], Remote) and room.seen[1] is room
    assert isinstance(handle.make(1)[0], Remote)


@pytest.mark.skipif(sys.version_info < (3, 14), reason="earlier versions evaluate annotations at once")
def test_an_annotation_may_name_a_later_class(site: Site) -> None:
    module: dict[str, Any] = {"Object": Object}
    exec("class Room(Object):\n  def join(self, guest: Guest) -> Seat: return guest", module)
    assert site.guest.objects.redeem(site.owner.objects.publish("later", module["Room"]())).join([1, 2]) == [1, 2]


def test_a_publisher_holds_what_it_gets_through_its_own_ticket(site: Site) -> None:
    service, remote = Site(site.home, site.owner, site.owner).serve()
    [plain] = remote.make(1)
    callback = Service()
    assert isinstance(plain, Remote) and remote.echo(callback) is callback
    with remote.lend() as token:
        remote.note([plain, token])
        remote.note(callback)
        returned = service.seen[0]
        assert isinstance(returned, list) and type(returned[0]) is Object and returned[1] is service.token
        assert isinstance(service.seen[1], Remote)
        assert service.events.empty()
    assert service.events.get() == "released"


@pytest.mark.parametrize("is_async", [False, True])
def test_a_hook_follows_a_method_that_outlasts_its_client(
    site: Site, is_async: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Slow(Token):
        async def work(self) -> None:
            self.events.put("begin")
            try:
                await asyncio.to_thread(service.gate.wait)
            finally:
                self.events.put("end")

    def start(ticket: str) -> None:
        site.guest.objects.redeem(ticket).lend().work.notify()
        assert service.events.get() == "begin"

    async def serve() -> list[str]:
        if is_async:
            async with AsyncNode(site.home) as node:
                await asyncio.to_thread(start, await node.objects.publish("closing", service))
        else:
            with Node(site.home) as blocking:
                start(blocking.objects.publish("closing", service))
        service.gate.set()
        return [await asyncio.to_thread(service.events.get, timeout=60) for _ in range(2)]

    monkeypatch.setattr("overlane._bridge.GRACE_SECONDS", 0.5)
    service = Service()
    service.token = Slow(service.events)
    assert asyncio.run(serve()) == ["end", "released"] and service.events.empty()


def test_a_handle_cannot_be_pickled(site: Site) -> None:
    _, remote = site.serve()
    assert copy.copy(remote).add(1, 2) == 3
    for duplicate in pickle.dumps, copy.deepcopy:
        with pytest.raises(TypeError, match="pass its ticket"):
            duplicate(remote)


def test_the_guide_s_lock_has_one_holder(site: Site) -> None:
    module: dict[str, Any] = {}
    exec(re.findall(r"```python\n(.*?)```", Path(__file__).with_name("objects.md").read_text(), re.DOTALL)[1], module)
    lock = site.guest.objects.redeem(site.owner.objects.publish("lock", module["Lock"]()))
    for _ in range(2):
        with lock.acquire(), fails("refs/timeout"):
            lock.acquire.with_timeout(0.1)()


def test_revocation_and_names(site: Site) -> None:
    service, objects = Service(), site.owner.objects
    remote = site.guest.objects.redeem(ticket := objects.publish("named", service))
    with Node(site.home) as rival, fails("refs/name_in_use"):
        rival.objects.publish("named", Service())
    token = remote.lend()
    objects.revoke(service.token, "expired")
    assert "expired" in site.guest.objects.lost(token).message and service.events.get() == "released"
    assert not token.wait.try_notify()
    with pytest.raises(OverlaneError, match="expired"):
        remote.lend()
    objects.revoke(service, "closed")
    assert site.guest.objects.lost(remote).code == "refs/revoked"
    with fails("refs/revoked"):
        objects.publish("named", Service())
    objects.unpublish("named")
    assert objects.publish("named", Service()) != ticket


def test_a_burst_starts_in_order_and_blocked_methods_stop_no_other(site: Site) -> None:
    async def burst(ticket: str) -> None:
        async with AsyncNode(site.home.with_name("guest")) as node:
            remote = await node.objects.redeem(ticket)
            for _ in range(40):
                await remote.block.notify()
            await asyncio.gather(*map(remote.note, range(1500)))

    service, remote = site.serve()
    asyncio.run(burst(site.owner.objects.publish("burst", service)))
    assert service.seen == list(range(1500))
    assert remote.bounce(Service(), 80) == site.guest.did
    service.gate.set()


def test_a_forked_child_has_its_own_session_and_its_death_ends_its_objects(site: Site) -> None:
    service, remote = site.serve()
    if not (child := os.fork()):
        try:
            _held = remote.lend()
            remote.note(token := Token(queue.Queue()))
            token.events.get(timeout=60)
        finally:
            os.kill(os.getpid(), signal.SIGKILL)
    while not service.seen:
        time.sleep(0.01)
    assert isinstance(callback := service.seen[0], Remote)
    with fails("refs/service_ended"):
        callback.wait()
    os.waitpid(child, 0)
    assert site.owner.objects.lost(callback).code == "refs/service_ended" and service.events.get() == "released"
    assert remote.add(1, 2) == 3


def test_closing_finishes_running_calls_and_leaves_later_ones_to_the_next_program(site: Site) -> None:
    with ThreadPoolExecutor() as pool:
        with Node(site.home) as first:
            remote = site.guest.objects.redeem(first.objects.publish("deployed", service := Service()))
            running = pool.submit(remote.block)
            service.events.get()
            threading.Timer(0.1, service.gate.set).start()
        running.result()
    remote.note.notify("waited")
    site.owner.objects.publish("deployed", service := Service())
    remote.note("new")
    assert service.seen == ["waited", "new"]


def test_a_repeat_after_the_daemon_s_restart_does_not_run_beside_its_first_run(tmp_path: Path) -> None:
    with daemon(tmp_path) as first, Node(tmp_path, start=False) as node:
        remote = node.objects.redeem(ticket := node.objects.publish("slow", service := Service()))
        known = {remote}
        remote.block.notify()
        assert service.events.get() == "begin False"
        first.kill()
        first.wait()
        assert node.objects.lost(remote).fault == "unreachable"
        with daemon(tmp_path):
            assert node.objects.redeem(ticket) in known
            assert remote.add(1, 2) == 3 and remote in known
            service.gate.set()
            assert [service.events.get() for _ in range(3)] == ["end", "begin True", "end"]


def test_only_declared_methods_get_only_plain_values(site: Site) -> None:
    with raw_session(site.home) as session:
        [[handle, _]] = session.ask("redeem", 0, site.owner.objects.publish("guarded", Service()).encode())[3]
        for name in "_private", "__init__", "__class__", "attribute", "inherited", "token.wait", "":
            assert session.ask("call", handle, cbor2.dumps([1, name, None]))[2] == "refs/unknown_method"
        for value in b"\x81" * 70 + b"\0", b"\x81" * 50_000, cbor2.dumps(re.compile("a")), b"\x9b" + b"\xff" * 8, b"":
            assert session.ask("call", handle, b"\x83\x01\x64echo" + value)[2] == "refs/bad_arguments"
        with raw_session(site.home) as other:
            assert other.ask("call", handle, b"")[2] == "refs/reference_not_held"
        assert session.ask("call", handle, b"", handle + 2)[2] == "refs/reference_not_held"


def test_a_bad_frame_ends_only_its_own_session(site: Site) -> None:
    _, remote = site.serve()
    shapes = [["jump", 1, 0, b"", []], ["call", 0, 2, b"", []], ["call", 1, 2, b"", [1] * 65]]
    shapes += [["publish", 1, 2, b"", []], ["redeem", 1, 0, b"\xff", []]]
    for frame in b"", b"\xff", b"\x86" * 60_000, bytes(1 << 20), *(cbor2.dumps([*shape, False]) for shape in shapes):
        with raw_session(site.home) as session:
            assert session.exchange(frame)[:4] == ["error", 0, "api/bad_frame", "usage"]
            assert session.input.read() == b""
    assert remote.add(1, 2) == 3
    for headers, status in ("Upgrade: websocket", 400), ("Upgrade: overlane-objects/1\r\nOrigin: http://x", 403):
        with raw_session(site.home, headers) as session:
            assert session.status == status


def test_a_token_reaches_only_its_names_and_dials_nothing(site: Site, tmp_path: Path) -> None:
    site.owner.objects.publish("shopping", Service())
    with site.app("shop") as shop, Node(tmp_path) as stranger:
        remote = site.guest.objects.redeem(shop.objects.publish("shop.till", Service()))
        with fails("app/forbidden"):
            shop.objects.publish("shops", Service())
        with fails("app/forbidden"):
            shop.objects.unpublish("shopping")
        linked = shop.objects.redeem(site.guest.objects.publish("linked", Service()))
        with pytest.raises(OverlaneError, match="refs/(unreachable|timeout)"):
            shop.objects.redeem(stranger.objects.publish("far", Service()), timeout=1)
        assert not stranger.status()["links"]
        with fails("refs/kept_full"):
            for number in range(64):
                shop.objects.publish(f"shop.{number}", Object())
        held = [remote.make(64) for _ in range(15)]
        with pytest.raises(OverlaneError, match="at most 1024 objects"):
            remote.make(1)
        cli(site.home, "app", "new-token", "shop")
        assert site.guest.objects.lost(held[0][0]).code == "refs/service_ended"
        shop.objects.lost(linked)
        with fails("api/no_token"):
            linked.add(1, 2)
    with site.app("club", "--allow", "0f" * 20) as club, pytest.raises(OverlaneError, match="does not accept"):
        site.guest.objects.redeem(club.objects.publish("club", Service())).add(1, 2)
    with site.app("feed", "--group", "0f" * 32) as feed, fails("app/forbidden"):
        feed.objects.publish("feed", Service())
