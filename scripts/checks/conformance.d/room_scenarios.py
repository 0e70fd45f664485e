"""A chat room of remote objects. The column's client owns it, and every client is a guest on another node."""

import re
import subprocess
import sys

from scenarios import Scenario
from stage import HERE, Process, Stage, unique_address, until

ROOM: list[Scenario] = []
scenario = ROOM.append
THROUGH_DAEMON = ["Python", "asyncio", "Node.js"]


class Room:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.site = stage, stage.site
        self.embedded = ["Rust"]
        self.names = self.embedded + THROUGH_DAEMON
        self.guests: dict[str, Process] = {}
        self._asked = dict.fromkeys(self.names, 0)
        self._owner_home = stage.directory / "owner" if self.site.client == "Rust" else self.site.home
        if self.site.client == "Rust":
            self.site._create(self._owner_home, unique_address())
        self.start_owner()
        stage.expect("ticket ")
        self.start_guests(self.names)
        self.run("join")

    def _start(self, client: str, role: str, **variables: str) -> Process:
        commands = {"Rust": [self.site.rust_worker, role], "Node.js": ["node", str(HERE / "node-room.mjs")]}
        command = commands.get(client, [sys.executable, str(HERE / "python_room.py"), client])
        return self.stage._spawn(command, env=self.stage.variables | variables, stdin=subprocess.PIPE, bufsize=0)

    def start_owner(self) -> None:
        self.owner = self._start(self.site.client, "room-owner", OVERLANE_HOME=str(self._owner_home))

    def start_guests(self, names: list[str]) -> None:
        for name in names:
            home = self.stage.directory / name if name in self.embedded else self.site.peer().home
            variables = {"OVERLANE_HOME": str(home), "ROOM_GUEST": name, "ROOM_TICKET": self.lines("ticket")[0]}
            self.guests[name] = self._start(name, "room-guest", **variables)

    def lines(self, start: str) -> list[str]:
        return re.findall(f"(?m)^{start} (.*)\n", self.stage.log())

    def ask(self, command: str, names: list[str]) -> None:
        for name in names:
            assert (commands := self.guests[name].stdin)
            commands.write(f"{command}\n".encode())
            self._asked[name] += 1

    def expect(self, outcome: str, names: list[str]) -> None:
        for name in names:
            self.stage.expect(f"{name} done .*\n", self._asked[name])
            assert re.match(outcome, last := self.lines(f"{name} done")[-1]), f"{name}: {last}"

    def run(self, command: str, outcome: str = "ok", names: list[str] | None = None) -> None:
        self.ask(command, names or self.names)
        self.expect(outcome, names or self.names)

    def chat(self) -> None:
        """The owner starts each guest's ten lines in order, and every guest hears each of them once."""
        numbers, before = [str(number) for number in range(10)], self.stage.count(r"\S+ heard")
        self.run("say")
        self.stage.expect(r"\S+ heard", before + 10 * len(self.names) ** 2)
        for speaker in self.names:
            assert self.lines(f"said {speaker}")[-10:] == numbers, speaker
            assert all(sorted(self.lines(f"{name} heard {speaker}")[-10:]) == numbers for name in self.names)

    def expect_freed(self, names: list[str]) -> None:
        until(lambda: len(self.lines("freed")) >= len(names), f"the seats of {names}")
        assert sorted(self.lines("freed")) == sorted(names)


def kill(process: Process) -> None:
    process.kill()
    process.wait()


@scenario
def room_calls_revokes_and_releases(stage: Stage) -> None:
    room = Room(stage)
    room.chat()
    room.ask("echo", room.names)
    room.expect("ok", room.names)
    room.run("constructor", "refs/unknown_method")
    room.run("leave")
    room.expect_freed(room.names)
    room.run("join")
    room.run("remove")
    room.run("say", "refs/revoked .*removed by the host")
    room.expect_freed(room.names * 2)


@scenario
def room_outlasts_killed_programs(stage: Stage) -> None:
    room = Room(stage)
    for guest in room.guests.values():
        kill(guest)
    # A killed node releases nothing until it returns.
    room.expect_freed(THROUGH_DAEMON)
    room.start_guests(room.names)
    room.expect_freed(room.names)
    room.run("join")
    room.ask("hold", room.names)
    stage.expect("holding", len(room.names))
    kill(room.owner)
    room.start_owner()
    room.expect("ok", room.names)
    room.run("say", "refs/service_ended")
    room.run("join")
    room.chat()


@scenario
def room_outlasts_killed_daemons(stage: Stage) -> None:
    room, peer = Room(stage), stage.site.peer()
    room.ask("hold", THROUGH_DAEMON)
    stage.expect("holding", len(THROUGH_DAEMON))
    peer.kill_daemon()
    room.expect("refs/disconnected", THROUGH_DAEMON)
    peer.start_daemon()
    room.run("say", "refs/disconnected", THROUGH_DAEMON)
    room.run("join", names=THROUGH_DAEMON)
    room.expect_freed(THROUGH_DAEMON)
    if stage.site.client != "Rust":
        room.ask("hold", room.names)
        stage.expect("holding", len(THROUGH_DAEMON + room.names))
        stage.site.kill_daemon()
        room.expect_freed(THROUGH_DAEMON + room.names)
        stage.site.start_daemon()
        room.expect("ok", room.names)
        room.run("say", "refs/service_ended")
        room.run("join")
    room.chat()
