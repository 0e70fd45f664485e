"""The processes of a scenario: a daemon, and the workers of one client."""

import json
import os
import re
import select
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import overlane
from overlane._home import free_address

HERE = Path(__file__).parent
PATIENCE_SECONDS = 60
API_ON_TCP = "api.listen=127.0.0.1:0"
Process = subprocess.Popen[bytes]
_claims: dict[str, object] = {}


def unique_address() -> str:
    """A port looks free while its daemon is down, so none is given out twice."""
    claim = object()
    while True:
        address = free_address()
        if _claims.setdefault(address, claim) is claim:
            return address


def until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.03)


def tab_command(options: dict[str, Any]) -> list[str]:
    return ["node", str(HERE / "tab-worker.mjs"), json.dumps(options)]


@contextmanager
def mock_server(answer: Callable[[str], tuple[int, object, dict[str, str]]]) -> Iterator[tuple[str, list[str]]]:
    """Answers each path with a status, JSON and headers. Yields its URL, and the paths that have been asked for."""
    paths: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def respond(self) -> None:
            paths.append(self.path)
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, body, headers = answer(self.path)
            self.send_response_only(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        do_GET = do_POST = do_CONNECT = respond

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", paths
        finally:
            server.shutdown()


class Caller:
    """A process that makes calls with one client. Names and options are the Python client's.

    `group.post` is a method of the last group that a call has returned; `subscription` and `node` are alike.
    Records come back as dictionaries, and bytes in hexadecimal.
    """

    def __init__(self, process: Process) -> None:
        self._process = process

    def _ask(self, *request: object) -> Any:
        requests, answers = self._process.stdin, self._process.stdout
        assert requests and answers
        requests.write(json.dumps(request, default=lambda data: {"hex": data.hex()}).encode() + b"\n")
        requests.flush()
        assert select.select([answers], [], [], PATIENCE_SECONDS)[0], f"waited in vain for {request[0]}"
        return json.loads(answers.readline())

    def call(self, name: str, /, *arguments: object, **options: object) -> Any:
        answer = self._ask(name, arguments, options)
        assert "error" not in answer, f"{name}: {answer['error']}"
        return answer["result"]

    def fails(self, name: str, /, *arguments: object, **options: object) -> str:
        """Returns the error's code and message, or nothing if the call has succeeded."""
        return str(self._ask(name, arguments, options).get("error", ""))


class Site:
    """One client's daemon. The Rust worker and the tabs have a second node, and this daemon is its sender."""

    def __init__(self, client: str, directory: Path, program: str, rust_worker: str) -> None:
        self.client, self.directory, self.program, self.rust_worker = client, directory, program, rust_worker
        self.home = self.worker_home = directory / "daemon"
        directory.mkdir()
        address = unique_address()
        self._create(self.home, address)
        if client == "Rust":
            self.worker_home = directory / "embedded"
            self._create(self.worker_home, "127.0.0.1:0")
            self.cli(self.worker_home, "config", "set", "peers", f"http://{address}")
        self.destination = self.cli(self.worker_home, "id")["did"] if client == "Rust" else "self"
        self.start_daemon()
        self.node = overlane.Node(self.home, start=False, program=program)
        self._peer: Site | None = None
        if client == "tab":
            self.destination = subprocess.check_output(tab_command({"ticket": self.node.invite()}), text=True)

    def peer(self) -> "Site":
        """A second daemon, which is linked to this one."""
        if not self._peer:
            self._peer = Site(self.client, self.directory / "peer", self.program, self.rust_worker)
            self.node.join(self._peer.node.invite())
        return self._peer

    def close(self) -> None:
        if self._peer:
            self._peer.close()
        self.node.close()
        self.daemon.kill()
        self.daemon.wait()

    def _create(self, home: Path, address: str) -> None:
        self.cli(home, "init", "--open", "--listen", address)
        for key, value in ("queue.retry_ms", "5"), ("links.bind", "127.0.0.1"), ("links.ports", "any"):
            self.cli(home, "config", "set", key, value)

    def cli(self, home: Path, *arguments: str) -> Any:
        ran = subprocess.run([self.program, "--home", home, "--json", *arguments], capture_output=True)
        assert ran.returncode == 0, ran
        return json.loads(ran.stdout)

    def start_daemon(self) -> None:
        command = [self.program, f"--home={self.home}", "--json", "run", "--stop-on-eof", f"--set={API_ON_TCP}"]
        with open(self.directory / "daemon.log", "ab") as log:
            self.daemon = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        assert self.daemon.stdout
        report = json.loads(self.daemon.stdout.readline())
        assert report.get("up"), report
        self.api_url = report["api"]

    def freeze_daemon(self) -> None:
        self.daemon.send_signal(signal.SIGSTOP)
        # Its other threads go on answering until one of them has taken the signal.
        os.waitpid(self.daemon.pid, os.WUNTRACED)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        self.freeze_daemon()
        try:
            yield
        finally:
            self.daemon.send_signal(signal.SIGCONT)

    def kill_daemon(self) -> None:
        self.daemon.kill()
        self.daemon.communicate()


class Stage:
    """One scenario on a site, with a namespace, a working directory and a log of its own."""

    def __init__(self, site: Site, name: str) -> None:
        self.site, self.node, self.namespace, self.directory = site, site.node, name, site.directory / name
        self.directory.mkdir()
        (self.directory / "log").touch()
        self._workers: list[Process] = []
        self.variables = os.environ | {"OVERLANE_HOME": str(site.worker_home), "PROGRAM": site.program}

    def _command(self, options: dict[str, Any]) -> list[str]:
        site, concurrency = self.site, str(options.get("concurrency", 1))
        limit_ms = round(options.get("time_limit", 0) * 1000)
        if site.client == "Rust":
            return [site.rust_worker, str(site.worker_home), self.namespace, concurrency, str(limit_ms)]
        if site.client == "recv":
            flags = [f"--namespace={self.namespace}", f"--concurrency={concurrency}", "--reply", "--error-exit=65"]
            flags += [f"--time-limit={limit_ms}ms"] if limit_ms else []
            return [site.program, "recv", f"--exec=exec {shlex.quote(str(HERE / 'handler.sh'))}", *flags]
        if site.client == "tab":
            return tab_command({"namespace": self.namespace} | options)
        encoded = json.dumps({"namespace": self.namespace, "start": False, "program": site.program} | options)
        if site.client == "Node.js":
            return ["node", str(HERE / "node-worker.mjs"), encoded]
        return [sys.executable, str(HERE / "python_worker.py"), site.client, encoded]

    def _spawn(self, command: list[str], **options: Any) -> Process:
        with open(self.directory / "log", "ab") as log:
            options.setdefault("stderr", log)
            process: Process = subprocess.Popen(command, cwd=self.directory, **options)
        self._workers.append(process)
        return process

    def worker(self, output: int | None = None, **options: Any) -> Process:
        """Takes the Python client's names of options. With `group`, it subscribes. `output` replaces the log."""
        streams = {"stdout": subprocess.DEVNULL} | ({} if output is None else {"stderr": output})
        return self._spawn(self._command(options), env=self.variables, **streams)

    def caller(self, site: Site, **options: Any) -> Caller:
        python = [sys.executable, str(HERE / "python_caller.py"), site.client]
        command = ["node", str(HERE / "node-caller.mjs")] if site.client == "Node.js" else python
        command.append(json.dumps({"start": False, "program": site.program} | options))
        variables = self.variables | {"OVERLANE_HOME": str(site.home)}
        return Caller(self._spawn(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    def ready_worker(self, **options: Any) -> Process:
        worker = self.worker(**options)
        self.check_alive()
        return worker

    def send(self, *bodies: str) -> None:
        self.node.send_batch(self.site.destination, bodies, namespace=self.namespace)
        if self.site.client == "tab":
            until(lambda: not self.site.cli(self.site.home, "outbox", "list")["messages"], "the delivery to the tab")

    def request(self, body: str, timeout: float = PATIENCE_SECONDS) -> str:
        """Returns the reply or the error."""
        try:
            return self.node.request(self.site.destination, body, namespace=self.namespace, timeout=timeout).text
        except overlane.OverlaneError as error:
            return str(error)

    def release(self) -> None:
        (self.directory / "release").touch()

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    def count(self, start: str) -> int:
        return len(re.findall(f"(?m)^{start}", self.log()))

    def expect(self, start: str, times: int = 1) -> None:
        """Waits for lines of the workers that start with a pattern."""
        until(lambda: self.count(start) >= times, f"{times} of {start!r}")

    def check_alive(self) -> None:
        """A worker handles a further message."""
        body = f"ok probe-{time.monotonic_ns()}"
        self.send(body)
        self.expect(f"end {body}")

    def is_polled(self) -> bool:
        """Whether a worker waits for the daemon to give it a message."""
        listing = self.site.cli(self.site.home, "queue", "list", f"--namespace={self.namespace}")
        return any(consumer["waiting"] for consumer in listing["consumers"])

    def terminate(self, worker: Process) -> None:
        """Sends SIGTERM, and leaves a faulty worker the time to abort its jobs."""
        worker.terminate()
        with suppress(subprocess.TimeoutExpired):
            worker.wait(0.5)

    def processes(self) -> dict[int, list[bytes]]:
        """The arguments of the workers and all their descendants, which alone have this working directory."""
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if (process / "cwd").readlink() == self.directory:
                    found[int(process.name)] = (process / "cmdline").read_bytes().split(b"\0")
        return found

    def started_daemons(self) -> list[int]:
        return [pid for pid, arguments in self.processes().items() if b"run" in arguments]

    def close(self) -> None:
        self.site.daemon.send_signal(signal.SIGCONT)
        while processes := self.processes():
            for pid in processes:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.03)
        for worker in self._workers:
            worker.wait()
