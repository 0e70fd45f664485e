"""Runs the `overlane` program on a home: single commands, and a daemon that ends with its last client."""

import asyncio
import importlib.metadata
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any

from . import _fork
from ._api import closed
from ._records import OverlaneError

SOCKET_PATH_MAX_BYTES = 107
# These lie below the ephemeral ports, which the system may give to any other socket while the daemon is stopped.
LISTEN_PORTS = range(12_000, 30_000)
LISTEN_ATTEMPTS = 32
RESTART_MARKER = "on-demand"
EXIT_WAIT_SECONDS = 30
EXIT_POLL_SECONDS = 0.02


def default_home() -> Path:
    local = os.environ.get("LOCALAPPDATA") if sys.platform == "win32" else None
    data = os.environ.get("XDG_DATA_HOME") or local or Path.home() / ".local/share"
    return Path(os.environ.get("OVERLANE_HOME") or Path(data, "overlane"))


def installed_program() -> str:
    """The wheel's program, which is not on the path unless its environment is activated."""
    for distribution in importlib.metadata.distributions(name="overlane"):
        for file in distribution.files or []:
            if file.name in ("overlane", "overlane.exe") and os.path.isfile(file.locate()):
                return str(file.locate())
    return "overlane"


def free_address() -> str:
    for _ in range(LISTEN_ATTEMPTS):
        port = secrets.choice(LISTEN_PORTS)
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return f"127.0.0.1:{port}"
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


def hide(arguments: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Placeholders for the arguments, and an environment with their values, which other users cannot read."""
    variables = {f"_OVERLANE_ARGUMENT_{number}": argument for number, argument in enumerate(arguments)}
    return ["(hidden)"] * len(arguments), {**os.environ, **variables}


def result(line: bytes) -> Any:
    """Decodes a line of `--json` output."""
    if not line:
        raise OverlaneError("api/not_running", "unreachable", "overlane ended without a result; see standard error")
    report = json.loads(line)
    if "error" in report:
        message = "; ".join(filter(None, [report["message"], report.get("next")]))
        raise OverlaneError(report["error"], report.get("fault", "usage"), message)
    return report


class Home:
    """Every method except `transfer` blocks."""

    def __init__(self, path: str | os.PathLike[str] | None, program: str | os.PathLike[str] | None) -> None:
        self.path = (default_home() if path is None else Path(path)).expanduser().absolute()
        self._program = program
        self._daemon: subprocess.Popen[bytes] | None = None
        self._starting = threading.Lock()
        self._directory: int | None = None
        self._transfers: set[asyncio.subprocess.Process] = set()
        self._closing = False

    def socket(self) -> str:
        path = self.path / "overlane.sock"
        if len(bytes(path)) <= SOCKET_PATH_MAX_BYTES or sys.platform != "linux" or not self.path.is_dir():
            return str(path)
        # Linux reaches a deep directory through its descriptor.
        if self._directory is None:
            self._directory = os.open(self.path, os.O_PATH)
        return f"/proc/self/fd/{self._directory}/{path.name}"

    def _command(self, *arguments: str) -> list[str]:
        name = os.fspath(self._program or installed_program())
        if not (program := shutil.which(name)):
            raise FileNotFoundError(f"cannot find the program {name}; install the wheel, or pass its path as `program`")
        return [program, f"--home={self.path}", "--json", *arguments]

    def run(self, *arguments: str, stdin: str = "", settings: Sequence[str] = ()) -> Any:
        placeholders, env = hide(settings)
        command = self._command(*arguments, *placeholders)
        return result(subprocess.run(command, input=stdin.encode(), stdout=subprocess.PIPE, env=env).stdout)

    async def transfer(self, *arguments: str, stdin: str = "") -> Any:
        """Like `run`, for a command that may wait without end. A cancellation or `end_transfers` kills it."""
        pipe = subprocess.PIPE
        process = await asyncio.create_subprocess_exec(*self._command(*arguments), stdin=pipe, stdout=pipe)
        self._transfers.add(process)
        try:
            output = b"" if self._closing else (await process.communicate(stdin.encode()))[0]
        finally:
            self._transfers.discard(process)
            with suppress(ProcessLookupError):
                process.kill()
            # A resumed download must not meet its predecessor.
            await process.wait()
        if self._closing and not output:
            raise closed()
        return result(output)

    def end_transfers(self) -> None:
        self._closing = True
        for process in self._transfers:
            with suppress(ProcessLookupError):
                process.kill()

    def create(self, listen: str | None, flags: list[str]) -> None:
        """Creates the account if there is none. The port is saved, so that tickets outlive a restart."""
        self.run("init", "--if-missing", settings=[f"--listen={listen or free_address()}", *flags])

    def start(self, listen: str | None, settings: Mapping[str, str]) -> None:
        """Returns when the daemon serves its API."""
        options = [f"--set={key}={value}" for key, value in settings.items()] + [f"--listen={listen}"] * bool(listen)
        with self._starting:
            self._release_daemon(False)
            self._spawn(options)

    def _spawn(self, settings: Sequence[str]) -> None:
        placeholders, env = hide(settings)
        # The system closes the daemon's input even if this process is killed.
        command, pipe = self._command("run", "--stop-when-unused", *placeholders), subprocess.PIPE
        # In its own session or group, the daemon outlives a Ctrl-C for as long as this process needs it.
        group = getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0)
        # Elsewhere, a daemon that outlives this process releases its standard error by itself.
        with open(self.path / "overlane.log", "ab") if sys.platform == "win32" else nullcontext() as log:
            daemon = subprocess.Popen(
                command, stdin=pipe, stdout=pipe, stderr=log, env=env, start_new_session=True, creationflags=group
            )
        self._daemon = daemon
        assert daemon.stdin and daemon.stdout
        _fork.keep_private(daemon.stdin, lambda stdin: -1 if stdin.closed else stdin.fileno())
        try:
            result(daemon.stdout.readline())
        except BaseException:
            self._release_daemon(True)
            raise

    def has_restart_marker(self) -> bool:
        """An on-demand daemon creates this file, and `overlane stop` deletes it."""
        return os.path.exists(self.path / RESTART_MARKER)

    def started_daemon(self) -> bool:
        return self._daemon is not None

    def daemon_exited(self) -> bool:
        """Whether the daemon that `start` ran has exited."""
        daemon = self._daemon
        return daemon is not None and daemon.poll() is not None

    def forget_exited_daemon(self) -> None:
        if self.daemon_exited():
            self._release_daemon(True)

    def _release_daemon(self, stopping: bool) -> None:
        daemon, self._daemon = self._daemon, None
        if not daemon:
            return
        assert daemon.stdin and daemon.stdout
        daemon.stdin.close()
        try:
            daemon.wait(EXIT_WAIT_SECONDS if stopping else 0)
        except subprocess.TimeoutExpired:
            # An exiting interpreter starts no thread, and leaves the reaping to the system.
            with suppress(RuntimeError):
                threading.Thread(target=daemon.wait, name="overlane-reaper", daemon=True).start()
        daemon.stdout.close()

    def close(self, stopping: bool) -> None:
        """Waits for the exit of a daemon that is `stopping`."""
        with self._starting:
            if stopping and not self._daemon:
                self._await_socket_removal()
            self._release_daemon(stopping)
        directory, self._directory = self._directory, None
        if directory is not None:
            os.close(directory)

    def _await_socket_removal(self) -> None:
        """Another process's daemon removes its socket last. A successor's socket has another time."""
        path, deadline = self.path / "overlane.sock", time.monotonic() + EXIT_WAIT_SECONDS
        with suppress(OSError):
            created = path.stat().st_mtime_ns
            while path.stat().st_mtime_ns == created and time.monotonic() < deadline:
                time.sleep(EXIT_POLL_SECONDS)
