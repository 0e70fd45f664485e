"""A team at the far end of the delayed line, and the short programs that one interface runs at the near end.

A short program takes the arguments `HOME TEXT STEP=ARGUMENT…`. It opens the node, takes the steps and closes the node.
It never sleeps, polls or repeats a call. TEXT is the body of all that it sends, and the namespace of its messages.

    join=TICKET        joins the team
    join-group=TICKET  joins a group
    send=NAME          queues a message, without waiting for its delivery
    all=               does so for all members, and prints their DIDs
    post=GROUP         posts to a group
    last=GROUP         prints each author's last post
    put=TABLE:KEY      sets a key of a table
    delete=TABLE:KEY   deletes one
    list=TABLE         prints `current` if the table is, and each entry as KEY=VALUE
    request=NAME       prints the reply to a request
    reply=BYTES        answers one request with so many bytes
    remove=NAME        removes a member
    reach=NAME         waits until a member can get live messages
    live=NAME:BODY     sends BODY as a live message, and prints the code of an error
    listen=COUNT       prints so many live messages, each as a line of JSON with `text` and `missed`
    to-group=GROUP     waits until a host has named a group's listeners, and sends them a live message
    from-group=GROUP   prints one live message of a group, as `listen` does
    watch=GROUP        prints a group's presence up to its second `current`, each change as a line of JSON
"""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import Any

from line import FAR_ADDRESS
from stage import HERE, PATIENCE_SECONDS, unique_address, until

import overlane


def short_program(client: str, rust_worker: str) -> list[str]:
    return {
        "command": [str(HERE / "short.sh")],
        "HTTP": [sys.executable, str(HERE / "http_short.py")],
        "Rust": [rust_worker, "short"],
        "Python": [sys.executable, str(HERE / "python_short.py")],
        "Node.js": ["node", str(HERE / "node-short.mjs")],
        "tab": ["node", str(HERE / "tab-worker.mjs"), "short"],
    }[client]


class Team(ExitStack):
    """The server `hub` owns it. Leaving the `with` block ends every node."""

    def __init__(self, directory: Path, program: str, short: list[str], far: list[str]) -> None:
        super().__init__()
        self._directory = directory
        self._program = program
        self._short = short
        self._far = far
        self._daemons: dict[str, tuple[subprocess.Popen[bytes], tuple[str, ...]]] = {}
        self._variables = os.environ | {"PROGRAM": program, "XDG_DATA_HOME": str(directory)}
        self._variables.pop("OVERLANE_LINKS_BIND", None)

    @cached_property
    def hub(self) -> overlane.Node:
        address = unique_address().replace("127.0.0.1", FAR_ADDRESS)
        return self._start("hub", "--team", "--name=hub", f"--listen={address}")

    def _start(self, name: str, *arguments: str) -> overlane.Node:
        self._run_daemon(name, *arguments)
        return self.enter_context(overlane.Node(self._directory / name, start=False, program=self._program))

    def kill(self, name: str) -> None:
        daemon, _ = self._daemons[name]
        daemon.kill()
        daemon.wait()

    def restart(self, name: str) -> None:
        _, arguments = self._daemons[name]
        self._run_daemon(name, *arguments)

    def _run_daemon(self, name: str, *arguments: str) -> None:
        home = self._directory / name
        command = [*self._far, self._program, f"--home={home}", "--json", "run", "--enrol", "--stop-on-eof", *arguments]
        with open(self._directory / f"{name}.log", "ab") as log:
            pipe = subprocess.PIPE
            daemon = subprocess.Popen(command, env=self._variables, stdin=pipe, stdout=pipe, stderr=log)
        self.enter_context(daemon)
        self.callback(daemon.kill)
        self._daemons[name] = daemon, arguments
        assert daemon.stdout
        report = json.loads(daemon.stdout.readline())
        assert report.get("up"), report

    def admit(self, name: str) -> overlane.Node:
        """Starts a member beside the server."""
        node = self._start(name, "--listen=127.0.0.1:0", self.hub.invite(name))
        until(lambda: self.is_online(name), f"the admission of {name}")
        return node

    def is_online(self, name: str) -> bool:
        return any(member.published_name == name and member.online is True for member in self.hub.members())

    def cli(self, name: str, *arguments: str) -> Any:
        return json.loads(self._output(self._program, f"--home={self._directory / name}", "--json", *arguments))

    def join(self, *steps: str) -> str:
        """The first run of the short program, which joins as `app`."""
        # A program that fails may leave its daemon running.
        self.callback(subprocess.run, [self._program, f"--home={self._directory / 'app'}", "stop"], capture_output=True)
        return self.run("first", f"join={self.hub.invite('app')}", *steps)

    def run(self, text: str, *steps: str) -> str:
        """Runs the short program, and returns its output."""
        home = self._directory / "app"
        output = self._output(*self._short, str(home), text, *steps)
        assert not (home / "overlane.sock").exists(), "the node has outlived its program"
        return output

    def _output(self, *command: str) -> str:
        with open(self._directory / "app.log", "ab") as log:
            limit = 2 * PATIENCE_SECONDS
            ran = subprocess.run(command, env=self._variables, stdout=subprocess.PIPE, stderr=log, timeout=limit)
        assert ran.returncode == 0, f"exit code {ran.returncode} after {ran.stdout[-500:]!r}"
        return ran.stdout.decode()

    def log(self) -> str:
        paths = sorted(self._directory.rglob("*.log"))
        return "".join(f"-- {path}\n{path.read_text(errors='replace')[-1500:]}" for path in paths)
