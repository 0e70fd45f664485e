"""Upgrades a busy team of the last release node by node, and checks that it loses and repeats nothing.

hub     owns the team and hosts its group
box     is a second server and host
ann     calls an object of ben
ben     answers more slowly than she calls
cleo    is offline until her upgrade, so her messages wait as mail

All running nodes send to all others, and post. Each step kills them in the middle of that work, lets an hour pass,
upgrades one node and starts them again. A command that a kill has cut short is repeated with its idempotency key.
"""

import argparse
import itertools
import signal
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from harness import WORK_DIR as HOMES_DIR
from harness import Home, Mismatch, Program, expect, sandbox, wait_for
from members import join_group
from object_session import Session, connect
from teams import admit, failed_methods, init

WORK_DIR = HOMES_DIR.with_name("overlane-compat-rolling")
PORTS = {"hub": 14493, "box": 14494, "ann": 14495, "ben": 14496, "cleo": 14497}
ORDERS = {
    "servers-first": ("hub", "box", "ann", "ben", "cleo"),
    "servers-last": ("cleo", "ben", "ann", "box", "hub"),
    "alternating": ("ann", "hub", "cleo", "box", "ben"),
}
STEP_SECONDS = 3600
BATCH_LINES = 10
STEP_CALLS = 40
ANSWER_SECONDS = 0.5
GROUP = "team"
REFUSAL = "overlay/upgrade_required"


def protocol(home: Home) -> str:
    with closing(HTTPConnection("overlane")) as connection:
        connection.sock = connect(home)
        connection.request("GET", "/v1/status")
        return connection.getresponse().getheader("Overlane-Protocol", "1")


class Team:
    """The nodes, and what their programs have written and read."""

    def __init__(self, old: Program, new: Path) -> None:
        self.program, self.new = old, new
        self.homes = {name: Home(old, name) for name in PORTS}
        self.running = [name for name in PORTS if name != "cleo"]
        self.upgraded: set[str] = set()
        self.is_killed = threading.Event()
        self.dids: dict[str, str] = {}
        self.ticket = b""
        # How many batches each node has completed.
        self.batches = dict.fromkeys(PORTS, 0)
        # The texts by sender and recipient. The group is a recipient too.
        self.written: dict[tuple[str, str], list[str]] = defaultdict(list)
        self.received: dict[tuple[str, str], list[str]] = defaultdict(list)
        # The accepted calls of each step, and the first runs of all calls.
        self.calls: list[list[str]] = []
        self.runs: list[str] = []

    def found(self) -> None:
        hub, box, *leaves = self.homes.values()
        init(hub, "--team")
        hub.start()
        hub("group", "create", GROUP)
        for home in (box, *leaves):
            admit(hub, home, home.name, role="ring" if home is box else "leaf")
            join_group(home, hub.text("group", "invite", GROUP, home.key, *(["--host"] if home is box else [])))
        for home in leaves:
            home("peer", "add", f"http://127.0.0.1:{PORTS[box.name]}")
        self.dids = {name: home.did for name, home in self.homes.items()}
        self.homes["cleo"].stop()
        with closing(Session(self.homes["ben"])) as owner:
            self.ticket = owner.publish("till")

    def write_batch(self, name: str) -> None:
        recipients = [*(other for other in PORTS if other != name), GROUP]
        number = self.batches[name]
        recipient = recipients[number % len(recipients)]
        texts = [f"{name} {number} {line}" for line in range(BATCH_LINES)]
        source = Path(f"{name}.txt")
        source.write_text("".join(f"{text}\n" for text in texts))
        command = ["group", "post", GROUP]
        if recipient != GROUP:
            command = ["send", self.dids[recipient], "--header", f"sender={name}", "--reconnect", "0"]
        with source.open() as lines:
            done = self.homes[name].run(*command, "--lines", "--id", f"batch-{number}", stdin=lines.fileno())
        expect(done.returncode, 0, f"the exit code of {name}'s batch for {recipient} ({done.stderr})")
        self.written[name, recipient] += texts
        self.batches[name] += 1

    def write(self, name: str) -> None:
        while not self.is_killed.is_set():
            self.write_batch(name)

    def read(self, name: str) -> None:
        for message in self.homes[name].lines("recv", "--timeout", "0"):
            sender = message["text"].split()[0]
            expect(message, {"from": self.dids[sender], "headers": {"sender": sender}}, f"a message to {name}")
            self.received[sender, name].append(message["text"])

    def call(self) -> None:
        accepted: list[str] = []
        self.calls.append(accepted)
        with closing(Session(self.homes["ann"])) as caller:
            try:
                till = caller.redeem(self.ticket)
            except Mismatch as error:
                # Across protocols, a redemption waits until the kill, or fails once its own dial is refused.
                if REFUSAL in str(error) and len({"ann", "ben"} & self.upgraded) == 1:
                    return
                raise
            for number in range(STEP_CALLS):
                method = f"call {len(self.calls)} {number}"
                caller.notify(till, method)
                accepted.append(method)

    def answer_one(self, owner: Session) -> None:
        method, is_repeat = owner.answer_next()
        if method in self.runs:
            expect(is_repeat, True, f"the mark on the repeat of {method}")
        else:
            self.runs.append(method)

    def answer(self) -> None:
        with closing(Session(self.homes["ben"])) as owner:
            wait_for("the object's name", lambda: owner.publish("till"))
            while not self.is_killed.wait(ANSWER_SECONDS):
                self.answer_one(owner)

    def until_killed(self, job: Callable[[], None]) -> None:
        try:
            job()
        except (Mismatch, OSError):
            if not self.is_killed.is_set():
                raise

    def work_and_kill(self) -> None:
        for name in self.running:
            self.read(name)
        due = {name: self.batches[name] + len(PORTS) for name in self.running}
        jobs: list[Callable[[], None]] = [self.call, self.answer]
        jobs += [partial(self.write, name) for name in self.running]
        self.is_killed.clear()
        with ThreadPoolExecutor(len(jobs)) as pool:
            runs = [pool.submit(self.until_killed, job) for job in jobs]

            def is_over() -> bool:
                has_failed = any(run.done() and run.exception() for run in runs)
                return has_failed or all(self.batches[name] >= count for name, count in due.items())

            try:
                wait_for("a batch from each node to each other", is_over)
            finally:
                self.is_killed.set()
                for name in self.running:
                    self.homes[name].stop(signal.SIGKILL)
        for run in runs:
            run.result()

    def upgrade(self, name: str) -> None:
        self.program.advance(STEP_SECONDS)
        self.homes[name].command[0] = str(self.new)
        self.upgraded.add(name)
        self.running = [other for other in PORTS if other in (name, *self.running)]
        for other in self.running:
            self.homes[other].start()

    def verify_refusals(self) -> None:
        """Every node dials the hub. If their protocols differ, it must say so."""
        for home in (self.homes[name] for name in self.running):
            if protocol(home) != protocol(self.homes["hub"]):
                wait_for(f"the reason for the refusal at {home.name}", partial(self.names_the_upgrade, home))

    def names_the_upgrade(self, home: Home) -> bool:
        report = home.run("doctor" if home.name in self.upgraded else "status", "--json").stdout
        outdated = self.dids["hub" if home.name in self.upgraded else home.name]
        return REFUSAL in report and any(f"upgrade {name}" in report for name in (outdated[:8], "hub", home.name))

    def has_all_messages(self, name: str) -> bool:
        self.read(name)
        for sender in PORTS:
            expect_texts(self.received[sender, name], self.written[sender, name], f"messages of {sender} at {name}")
        return True

    def has_all_posts(self, home: Home) -> bool:
        home.run("group", "sync", GROUP)
        posts = home.posts()
        for author in PORTS:
            found = [text for text in posts if text.split()[0] == author]
            expect_texts(found, self.written[author, GROUP], f"posts of {author} at {home.name}")
        return True

    def verify_calls(self) -> None:
        """A call may fail only because its owner was killed in four of its runs."""
        ben = self.homes["ben"]
        expect(bool(self.calls[0]), True, "calls before the upgrade")
        with closing(Session(ben)) as owner:
            owner.publish("till")
            while set(itertools.chain(*self.calls)) - {*self.runs, *failed_methods(ben)}:
                self.answer_one(owner)
        for accepted in self.calls:
            found = [method for method in self.runs if method in accepted]
            expect_texts(found, [method for method in accepted if method in found], "the order of calls")

    def verify(self) -> str:
        for name in PORTS:
            self.write_batch(name)
        for home in self.homes.values():
            wait_for(f"an empty outbox at {home.name}", partial(has_sent_all, home))
            expect(home("outbox", "list", "--failed")["messages"], [], f"the failed messages of {home.name}")
        for home in self.homes.values():
            self.has_all_messages(home.name)
            wait_for(f"the posts at {home.name}", partial(self.has_all_posts, home))
        self.verify_calls()
        failed_calls = len(failed_methods(self.homes["ben"]))
        for home in reversed(self.homes.values()):
            home.stop()
            home.lines("store", "verify")
        messages = sum(map(len, self.received.values()))
        posts = sum(len(self.written[name, GROUP]) for name in PORTS)
        return f"{messages} messages and {posts} posts arrived; {len(self.runs)} calls ran, and {failed_calls} failed"


def has_sent_all(home: Home) -> bool:
    expect(home("outbox", "list", "--limit", "1")["messages"], [], "pending messages")
    return True


def expect_texts(found: list[str], written: list[str], what: str) -> None:
    for index, (actual, wanted) in enumerate(itertools.zip_longest(found, written)):
        expect(actual, wanted, f"{what}, number {index} of {len(written)}")


def roll(old: Path, new: Path, order: tuple[str, ...]) -> str:
    with sandbox(old, int(time.time()), WORK_DIR, PORTS) as program:
        team = Team(program, new)
        team.found()
        for name in order:
            team.work_and_kill()
            team.upgrade(name)
            team.verify_refusals()
        return team.verify()


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/checks/rolling-upgrade", description=__doc__.partition("\n")[0])
    parser.add_argument("released", type=Path, help="the last release's program")
    parser.add_argument("program", type=Path, help="this checkout's program")
    parser.add_argument("orders", nargs="*", metavar="ORDER", help=f"{', '.join(ORDERS)}; by default all")
    args = parser.parse_args()
    if unknown := set(args.orders) - ORDERS.keys():
        parser.error(f"unknown order {unknown.pop()}; use {', '.join(ORDERS)}")
    status = 0
    for name in args.orders or ORDERS:
        try:
            print(f"{name}: {roll(args.released.resolve(), args.program.resolve(), ORDERS[name])}", flush=True)
        except (Mismatch, subprocess.TimeoutExpired) as error:
            print(f"rolling-upgrade: {name}: {error}", file=sys.stderr, flush=True)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
