"""What shell scripts rely on, as lines of `COMMAND LINE | ASPECT | VALUE`.

exit       the exit code, and whether an error is explained on standard error
stdin      whether the command consumed its standard input, a pipe that always has data
stdout     `empty`; `text` for prose that may change; the [columns] of each line; or all "data", with masked identifiers
body       what a `send` delivered
json       the exit code and the error code of a failing command with --json
"""

import json
import os
import re
import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path

from harness import TIMEOUT_SECONDS, Home, Program, wait_for
from harness import WORK_DIR as HOMES_DIR

WORK_DIR = HOMES_DIR.with_name("overlane-compat-behaviour")
SEPARATOR = " | "
# The rest of the list that a `while read` loop would go on to read.
LOOP_INPUT = "next line\nlast line\n"
# Where releases differ, the later one stands, except for these regressions.
REGRESSIONS = {
    "0.2.0": ("ann: send {ben} --wait 90 --receipt text", "ann: send {ben} --wait 90 --plain --receipt text"),
}

MASKS = {
    "KEY": r"did:key:\w+",
    "TICKET": r"\b(overlane|ref:|group:|invite:|delegate:|delegation:)[\w:-]{40,}",
    "ID": r"\b[0-9a-f]{24}-\d+\b",
    "DIGEST": r"\b[0-9a-f]{64}\b",
    "DID": r"\b[0-9a-f]{40}\b",
    "URL": r"\bhttp://\S+",
    "TIME": r"\b\d{4}-\d\d-\d\d[T ][\d:.]+( UTC|Z)?",
    "N": r"\b\d+(\.\d+)?\b",
}

Shape = Callable[[str], str]


def prose(output: str) -> str:
    return "text" if output else "empty"


def data(output: str) -> str:
    """All of the output, for commands whose output other programs consume."""
    output = output.replace(f"{WORK_DIR}/", "DIR/")
    for name, pattern in MASKS.items():
        output = re.sub(pattern, name, output)
    return json.dumps(output)


def columns(output: str) -> str:
    """The first word of each line, and the identifiers with their positions, as `awk` would number them."""
    lines = []
    for line in json.loads(data(output)).splitlines():
        first, *rest = line.split() or [""]
        identifiers = (f"${n}={it}" for n, it in enumerate(rest, 2) if it.strip(":;,()") in MASKS and it != "N")
        lines.append(" ".join((first, *identifiers)))
    return "".join(f"[{line}]" for line in lines) or "empty"


class Script:
    """Runs command lines. `{name}` in a line stands for `values[name]`."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.values = {"nobody": "0f" * 20, "unknown_id": "0f" * 12 + "-1"}
        self.facts: dict[tuple[str, str], object] = {}

    def arguments(self, line: str) -> tuple[Home, list[str]]:
        name, _, command = line.partition(": ")
        return Home(self.program, name), [word.format_map(self.values) for word in shlex.split(command, comments=True)]

    def note(self, line: str, **facts: object) -> None:
        for aspect, value in facts.items():
            assert (line, aspect) not in self.facts, f"`{line}` needs a comment that tells it from an earlier one"
            self.facts[line, aspect] = value

    def __call__(self, line: str, shape: Shape = prose, stdin: str = LOOP_INPUT) -> str:
        home, args = self.arguments(line)
        reader, writer = os.pipe()
        with open(reader) as unread:
            with open(writer, "w") as feed:
                feed.write(stdin)
            done = home.run(*args, stdin=reader)
            consumed = unread.read() != stdin
        code = f"{done.returncode}, explained" if done.returncode > 1 and done.stderr else done.returncode
        self.note(line, exit=code, stdin="consumed" if consumed else "unread", stdout=shape(done.stdout))
        return done.stdout.strip()

    def fails(self, *lines: str) -> None:
        for line in lines:
            self(line)
            home, args = self.arguments(line)
            done = home.run("--json", *args)
            self.note(line, json=f"{done.returncode} {json.loads(done.stdout or '{}').get('error')}")

    def interrupted(self, line: str, provoke: Callable[[], object]) -> None:
        """Stops the node under a command, once `provoke` has made the command print."""
        home, args = self.arguments(line)
        command, output, null = [*home.command, *args], Path("follower.log"), subprocess.DEVNULL
        with output.open("w") as out:
            follower = subprocess.Popen(command, env=self.program.env, stdin=null, stdout=out, stderr=null)
        self.program.daemons["follower"] = follower
        provoke()
        wait_for(f"output of `{line}`", output.read_text)
        home.stop()
        self.note(line, exit=follower.wait(TIMEOUT_SECONDS))


def stopped_node(run: Script) -> None:
    run.fails("ann: id # without an account", "ann: no-such-command", "ann: status --no-such-flag")
    run("ann: --version", lambda output: re.sub(r"\d+", "N", json.dumps(output)))
    run("ann: --help")
    for name in ("ann", "ben"):
        run(f"{name}: init --listen 127.0.0.1:0")
        run.values[name] = Home(run.program, name).key
    run.fails("ann: init # again", "ann: status # stopped", "ann: send {ben} text # stopped", "ann: watch # stopped")
    run("ann: id", columns)
    for command in ("health", "doctor", "config check", "config show", "key show", "backup early"):
        run(f"ann: {command} # stopped")
    run("ann: explain replay/fork")
    run("ann: completions bash")
    run.fails("ann: explain no/such_code", "ann: restore early", "ann: receipt verify missing", "ann: join nonsense")
    run("copy: restore early")


def linked_nodes(run: Script) -> None:
    ann, ben = Home(run.program, "ann"), Home(run.program, "ben")
    for home in (ann, ben):
        home.start()
    run.fails("ann: run # twice", "ann: replay verify # running")
    run("ann: health --links 1 # alone")
    run.values["ticket"] = run("ben: invite", data)
    run("ann: join {ticket}")
    ann.reach(ben)
    ben.reach(ann)
    for command in ("health --links 1", "status", "peer list", "peer ping {ben}", "route {ben}", "bounds", "metrics"):
        run(f"ann: {command}")
    run("ann: backup later")
    run.fails("ann: backup later # again", "ann: peer add ftp://host")


def messages(run: Script) -> None:
    ben = Home(run.program, "ben")
    Path("note.txt").write_text("from a file\n")
    for arguments in (
        "text", "''", "# without a text", "-", "--file note.txt", "text --receipt", "--receipt text",
        "text --receipt=proof", "text --plain --receipt", "--plain --receipt text", "text --keep signed",
    ):  # fmt: skip
        line = f"ann: send {{ben}} --wait 90 {arguments}"
        run(line, prose if line in REGRESSIONS["0.2.0"] else columns)
        sent = run.facts[line, "exit"] == 0
        run.note(line, body=json.dumps(ben.receive() if sent else []))
    run("ann: receipt verify proof")
    run("ann: send --signed signed")
    run("ann: send {ben} # with empty input", stdin="")
    run.fails("ann: send nonsense text", "ann: send {ann} text", "ann: send {ben} --file missing", "ann: send")
    run("ann: send {ben} watched")
    run("ben: watch --count 1", columns)
    run("ben: inbox list")
    run("ben: inbox take # without mail")


def files(run: Script) -> None:
    run("ann: share note.txt", data)
    run.values["file"] = Home(run.program, "ann")("share", "note.txt")["ticket"]
    run("ben: fetch {file} -o fetched.txt")
    run("ben: fetch {file} -o -", data)
    run("ann: ref list")
    run.fails("ann: share missing", "ben: fetch nonsense", "ben: fetch {file} -o note.txt", "ann: ref show 99")


def groups(run: Script) -> None:
    run("ann: group create team")
    run.values["group"] = run("ann: group invite team {ben}", data)
    run("ben: group join {group}")
    for arguments in ("text", "--lines", "# without a text"):
        run(f"ann: group post team {arguments}")
    run("ann: group log team", columns)
    run("ann: group list")
    run.fails("ann: group post nowhere text", "ann: group log nowhere")


def queues(run: Script) -> None:
    """The commands that came with the outbox and the receive queue."""
    ann, ben = Home(run.program, "ann"), Home(run.program, "ben")

    def deliver(*args: str) -> None:
        ann("outbox", "show", ann("send", ben.key, *args)["id"], "--wait", "90s")

    run("ann: contact add ben {ticket}")
    run("ann: contact list", columns)
    run("ann: join -", stdin=run.values["ticket"])
    run("ann: send ben --lines")
    run("ben: recv --count 2", data)
    run("ben: recv --timeout 0", data)
    run("ben: recv --count 1 --timeout 0", data)
    for comment in ("", " # again"):
        run(f"ann: send ben once --id order --wait 90{comment}", columns)
    run.fails("ann: send ben other --id order", "ann: send ben text --ttl 31d", "ann: contact remove nobody")
    run("ben: queue list", columns)
    run.values["id"] = run("ben: recv --no-ack --count 1", data).split()[0]
    run("ann: outbox show {id} --wait 90", columns)
    run("ben: ack {id}")
    run("ben: ack {id} # again")
    deliver("text")
    run("ben: ack # from standard input", stdin=ben("recv", "--no-ack", "--count", "1")["id"])
    run.fails("ben: ack nonsense", "ann: outbox show {unknown_id}", "ben: queue retry {unknown_id}")
    for flags in ("--exec cat", "--save saved", "--namespace text"):
        deliver("--file", "note.txt")
        run(f"ben: recv --count 1 {flags} # a file", data)
    run("ann: send ben text --receipt-file - --wait 90")
    run("ben: recv --count 1 --exec no-such-program", data)
    run("ben: recv --count 1 # after the failed handler", data)

    run.values["id"] = ann("send", run.values["nobody"], "text", "--wait", "0")["id"]
    run("ann: outbox list")
    run("ann: outbox show {id} --wait 0 # pending")
    run("ann: outbox cancel {id}", columns)
    run.fails("ann: member list # in an open network", "ann: store verify # running")
    run.interrupted("ben: recv # until the node stops", lambda: deliver("text"))
    run("ben: store verify")
    run("ben: stop # stopped")
    ben.start()
    ann.reach(ben)


def workers(run: Script) -> None:
    """The commands that came with applications and lease tokens."""
    ann = Home(run.program, "ann")
    for command in ("app add jobs", "app list", "app new-token jobs", "config set name ann", "contact tag ben staff"):
        run(f"ann: {command}")
    run("ann: send self job --namespace jobs.urgent --header trace=7 --wait 90", columns)
    run.values["lease"] = ann("recv", "--no-ack", "--count", "1", "--namespace", "jobs.*", "--lease", "1h")["lease"]
    run("ann: queue extend {lease} --lease 2h")
    run("ann: nack {lease} --delay 1h --reason busy")
    run("ann: queue show {lease}", data)
    run("ann: recv --timeout 0 # before a retry", data)
    run("ann: queue retry {lease}")
    run("ann: recv --count 1 --exec 'printenv OVERLANE_HEADER_TRACE'", data)
    run.fails("ann: nack {lease} # ended", "ann: request self text --timeout 90s", "ann: send --all text")
    run.fails("ann: app remove nothing", "ann: config set no.such_key 1")
    run("ann: app remove jobs")


def stopping(run: Script) -> None:
    ann = Home(run.program, "ann")
    run.interrupted("ben: watch # until the node stops", lambda: ann("send", run.values["ben"], "text"))
    run("ben: replay verify # stopped")
    run("ann: send {nobody} text --wait 1")
    run("ann: peer ping {nobody}")
    run.interrupted("ann: group log team --follow # until the node stops", lambda: None)
    run.note("ann: run # until SIGTERM", exit=run.program.daemons["ann"].returncode)


def observe(program: Program) -> set[str]:
    run = Script(program)
    optional = {queues: "recv", workers: "app"}
    later = [scene for scene, command in optional.items() if not Home(program, "ann").run(command, "--help").returncode]
    for scene in (stopped_node, linked_nodes, messages, files, groups, *later, stopping):
        scene(run)
    return {SEPARATOR.join((line, aspect, str(value))) for (line, aspect), value in run.facts.items()}


def split(fact: str) -> tuple[tuple[str, str], str]:
    line, aspect, value = fact.split(SEPARATOR, 2)
    return (line, aspect), value


def standing(releases: dict[str, set[str]]) -> dict[str, set[str]]:
    """The facts of each release that still bind. `releases` is in order, oldest first."""
    latest: dict[tuple[str, str], str] = {}
    for version, facts in releases.items():
        for key, value in map(split, facts):
            if key[0] not in REGRESSIONS.get(version, ()):
                latest[key] = value
    binding = {SEPARATOR.join((*key, value)) for key, value in latest.items()}
    return {version: facts & binding for version, facts in releases.items()}


def missing(released: set[str], current: set[str]) -> set[str]:
    """A result in columns may gain lines at its end."""
    now, lost = dict(map(split, current)), set()
    for fact in released - current:
        key, value = split(fact)
        if not (key[1] == "stdout" and value.startswith("[") and now.get(key, "").startswith(value)):
            lost.add(f"{fact} (now: {now.get(key, 'nothing')})")
    return lost
