"""Processes, network namespaces and daemons for a measurement. Each ends with the `ExitStack` that it was given."""

import dataclasses
import http.client
import json
import os
import socket
import subprocess
import tempfile
import time
import uuid
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any, TypeVar

REPOSITORY = Path(__file__).resolve().parents[3]
PATIENCE_S = 300
ADDRESSES = ("10.77.0.1", "10.77.0.2")

Item = TypeVar("Item")
Result = TypeVar("Result")

# A request's body. A dictionary is sent as JSON.
Body = bytes | dict[str, Any] | None


class Failure(Exception):
    """A table cannot be measured."""


@dataclasses.dataclass(frozen=True)
class Setup:
    programs: dict[str, Path]
    work: Path
    is_trial: bool
    live_seconds: float

    def size(self, full: Item, trial: Item) -> Item:
        return trial if self.is_trial else full


def run(*command: object, text: str = "") -> str:
    """Returns the output of a command that reads `text`."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=text, capture_output=True, text=True)
    if done.returncode:
        raise Failure(f"{' '.join(words)} failed:\n{done.stderr[-2000:]}{done.stdout[-2000:]}")
    return done.stdout


def start(stack: ExitStack, *command: object, stderr: int | None = subprocess.DEVNULL) -> "subprocess.Popen[str]":
    words = [str(word) for word in command]
    process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr, text=True)
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def first_line(process: "subprocess.Popen[str]") -> str:
    line = process.stdout.readline() if process.stdout else ""
    if not line:
        raise Failure(f"{process.args!r} ended before it was ready")
    return line


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"gave up waiting until {what}")
        time.sleep(0.02)


def side_by_side(measure: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    with ThreadPoolExecutor(max_workers=16) as pool:
        return list(pool.map(measure, items))


@dataclasses.dataclass(frozen=True)
class Line:
    """An emulated path. The loss applies to each direction."""

    rtt_ms: float
    mbit: float = 200
    loss_percent: float = 0
    queue_ms: float = 100


@dataclasses.dataclass(frozen=True)
class Host:
    """One end of a network: the prefix that runs a command there, and its address."""

    prefix: tuple[str, ...]
    address: str


def network(stack: ExitStack, setup: Setup, line: Line | None = None) -> tuple[Host, Host]:
    """Two new namespaces without a route to the outside, joined by `line` or else by a veth pair."""
    names = [f"retake-{uuid.uuid4().hex[:8]}" for _ in ADDRESSES]
    for name in names:
        run("ip", "netns", "add", name)
        stack.callback(run, "ip", "netns", "delete", name)
        run("ip", "-n", name, "link", "set", "lo", "up")
    near, far = (Host(("ip", "netns", "exec", name), address) for name, address in zip(names, ADDRESSES, strict=True))
    if line:
        shape = (line.rtt_ms / 2, line.loss_percent, line.mbit, line.queue_ms)
        # An emulator that runs late adds delay and bursts of its own.
        first_line(start(stack, *near.prefix, "nice", "-n", -10, setup.programs["path"], "near", "far", *shape))
    else:
        run("ip", "-n", names[0], "link", "add", "near", "type", "veth", "peer", "name", "far")
    run("ip", "-n", names[0], "link", "set", "far", "netns", names[1])
    for name, device, address in zip(names, ("near", "far"), ADDRESSES, strict=True):
        run("ip", "-n", name, "address", "add", f"{address}/24", "dev", device)
        run("ip", "-n", name, "link", "set", device, "txqueuelen", 10_000, "up")
    return near, far


def folder(stack: ExitStack, setup: Setup) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(dir=setup.work)))


def random_file(stack: ExitStack, setup: Setup, size: float) -> Path:
    path = folder(stack, setup) / "file"
    path.write_bytes(os.urandom(int(size)))
    return path


class Api(http.client.HTTPConnection):
    """One connection to a daemon's local API."""

    def __init__(self, home: Path) -> None:
        super().__init__("localhost")
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(PATIENCE_S)
        self.sock.connect(str(home / "overlane.sock"))

    def begin(self, method: str, path: str, body: Body = None) -> http.client.HTTPResponse:
        if isinstance(body, dict):
            self.request(method, f"/v1/{path}", json.dumps(body).encode(), {"Content-Type": "application/json"})
        else:
            self.request(method, f"/v1/{path}", body)
        response = self.getresponse()
        if response.status != 200:
            raise Failure(f"{method} /v1/{path} failed with {response.status}: {response.read().decode()}")
        return response

    def call(self, method: str, path: str, body: Body = None) -> Any:
        return json.load(self.begin(method, path, body))


class Daemon:
    """A running daemon with a new home. Its settings are the defaults, except for `settings`."""

    def __init__(self, stack: ExitStack, setup: Setup, host: Host, *settings: str, ticket: str = "") -> None:
        """Without a `ticket`, it owns a new team."""
        self.stack = stack
        self.home = folder(stack, setup) / "home"
        self.program: Sequence[object] = (*host.prefix, setup.programs["overlane"], "--home", self.home)
        self.options = [f"--set={setting}" for setting in (f"listen={host.address}:0", "links.ports=any", *settings)]
        self.start("--enrol", ticket or "--team")

    def start(self, *options: str) -> None:
        self.process = start(self.stack, *self.program, "run", "--json", *self.options, *options)
        report = json.loads(first_line(self.process))
        if not report.get("up"):
            raise Failure(f"a daemon did not start: {report}")
        self.did: str = report["did"]

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def run(self, *words: object, text: str = "") -> str:
        return run(*self.program, *words, text=text)

    def invite(self, uses: int = 1) -> str:
        return str(json.loads(self.run("invite", "--json", "--uses", uses))["ticket"])

    def share(self, path: Path) -> str:
        return str(json.loads(self.run("share", "--json", path))["ticket"])

    def api(self, stack: ExitStack) -> Api:
        return stack.enter_context(closing(Api(self.home)))

    def greet(self, other: "Daemon") -> None:
        """Waits until a message has reached the other's consumer, so that the two have a path and each other's keys."""
        self.run("send", other.did, "hello", "--wait", PATIENCE_S)
        other.run("recv", "--count", 1, "--timeout", PATIENCE_S)

    def field(self, file: str, name: str) -> int:
        lines = Path(f"/proc/{self.process.pid}/{file}").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))

    def anonymous_kib(self) -> int:
        return self.field("status", "RssAnon")

    def written_bytes(self) -> int:
        return self.field("io", "write_bytes")

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def pair(stack: ExitStack, setup: Setup, line: Line | None = None, *settings: str) -> tuple[Daemon, Daemon]:
    """A team's server, and a member with `settings` that has dialled it from the other end of a new network."""
    near, far = network(stack, setup, line)
    server = Daemon(stack, setup, near)
    member = Daemon(stack, setup, far, *settings, ticket=server.invite())
    member.greet(server)
    return server, member


def hardware(work: Path) -> str:
    """The processor, and how long the disk under `work` takes to sync."""
    processor = Path("/proc/cpuinfo").read_text()
    model = os.uname().machine
    with suppress(StopIteration):
        model = next(line for line in processor.splitlines() if line.startswith("model name")).partition(":")[2]
    model = " ".join(model.replace("(R)", "").replace("(TM)", "").split())
    extension = " with AVX-512 IFMA" if "avx512ifma" in processor else ""
    syncs = []
    with tempfile.TemporaryFile(dir=work, buffering=0) as file:
        for _ in range(51):
            os.pwrite(file.fileno(), os.urandom(4096), 0)
            began = time.monotonic()
            os.fdatasync(file.fileno())
            syncs.append(time.monotonic() - began)
    cores = len(os.sched_getaffinity(0))
    return f"{cores} cores of {model}{extension}, and a disk that syncs in {sorted(syncs)[25] * 1e3:.2f} ms"
