"""Runs the `overlane` program on a home: single commands, and a daemon that ends with this process."""

import importlib.metadata
import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ._records import Fault, OverlaneError

SOCKET_PATH_MAX_BYTES = 107
EXIT_FAULTS: dict[int, Fault] = {1: "peer_misbehaved", 2: "usage", 3: "refused_by_bound", 4: "store_failed_closed"}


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
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


def result(line: bytes) -> Any:
    """Decodes a line of `--json` output."""
    if not line:
        raise OverlaneError("api/not_running", "unreachable", "overlane ended without a result; see standard error")
    report = json.loads(line)
    if "error" in report:
        message = "; ".join(filter(None, [report["message"], report.get("next")]))
        raise OverlaneError(report["error"], EXIT_FAULTS.get(report["exit"], "unreachable"), message)
    return report


class Home:
    """Every method blocks."""

    def __init__(self, path: str | os.PathLike[str] | None, program: str | os.PathLike[str] | None) -> None:
        self.path = (default_home() if path is None else Path(path)).expanduser().absolute()
        self._program = program
        self._daemon: subprocess.Popen[bytes] | None = None
        self._directory: int | None = None

    def socket(self) -> str:
        path = self.path / "overlane.sock"
        if len(bytes(path)) <= SOCKET_PATH_MAX_BYTES or sys.platform != "linux" or not self.path.is_dir():
            return str(path)
        # Linux reaches a deep directory through its descriptor.
        if self._directory is None:
            self._directory = os.open(self.path, os.O_RDONLY)
        return f"/proc/self/fd/{self._directory}/{path.name}"

    def _command(self, *arguments: str) -> list[str]:
        name = os.fspath(self._program or installed_program())
        if not (program := shutil.which(name)):
            raise FileNotFoundError(f"cannot find the program {name}; install the wheel, or pass its path as `program`")
        return [program, f"--home={self.path}", "--json", *arguments]

    def run(self, *arguments: str, stdin: str = "") -> Any:
        return result(subprocess.run(self._command(*arguments), input=stdin.encode(), stdout=subprocess.PIPE).stdout)

    def start(self, listen: str | None, private: bool, settings: Mapping[str, str]) -> None:
        """Creates the account if need be, and returns when the daemon serves its API."""
        # The port is saved, so that tickets outlive a restart.
        self.run("init", "--if-missing", f"--listen={listen or free_address()}", *["--private"] * private)
        options = [f"--set={key}={value}" for key, value in settings.items()] + [f"--listen={listen}"] * bool(listen)
        # The system closes the daemon's input even if this process is killed.
        command, pipe = self._command("run", "--stop-on-eof", *options), subprocess.PIPE
        # In its own session or group, the daemon outlives a Ctrl-C for as long as this process needs it.
        group = getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0)
        daemon = subprocess.Popen(command, stdin=pipe, stdout=pipe, start_new_session=True, creationflags=group)
        self._daemon = daemon
        assert daemon.stdout
        try:
            result(daemon.stdout.readline())
        except BaseException:
            self._stop_daemon()
            raise

    def daemon_exited(self) -> bool:
        """Whether the daemon that `start` ran has exited. Nothing restarts it."""
        return self._daemon is not None and self._daemon.poll() is not None

    def _stop_daemon(self) -> None:
        daemon, self._daemon = self._daemon, None
        if daemon:
            # A forked process may hold the daemon's input open. Windows has no fork, and would kill the daemon.
            if sys.platform != "win32":
                daemon.terminate()
            # This first closes the daemon's input.
            daemon.communicate()

    def close(self) -> None:
        self._stop_daemon()
        directory, self._directory = self._directory, None
        if directory is not None:
            os.close(directory)
