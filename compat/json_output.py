"""The fields that commands print with --json, as lines of `COMMAND PATH TYPE`."""

import re
from collections import defaultdict
from typing import Any

from harness import Home, Program, wait_for
from homes import PASSPHRASE, nodes

# Other keys are data, such as error codes or IDs in a map of counters.
FIELD_NAME = re.compile(r"[a-z][a-z0-9_]{0,35}")
TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}

Objects = dict[str, list[dict[str, Any]]]


def run_remaining_commands(program: Program) -> None:
    """Runs the commands that `homes.verify` does not, on the daemons that it left running."""
    journal, files, sealed, _ = nodes(program)
    fresh = Home(program, "fresh")
    fresh("init")
    fresh("key", "export", "fresh.key", "--open")
    fresh("key", "seal", *PASSPHRASE)
    for command in (
        "api", "bounds", "config show", "config explain listen", "dashboard", "explain replay/fork", "group list",
        "health", "invite", "key rotate", "key show", "log", "man pages", "metrics", "support-bundle bundle",
        "sim --nodes 4 --minutes 1", "demo",
    ):  # fmt: skip
        journal.lines(*command.split())
    for diagnosis in (["doctor"], ["doctor", "mail"], ["doctor", "peer", files.did], ["inbox", "probe"]):
        journal.lines(*diagnosis, exits=(0, 1))
    journal("route", files.did)
    sent = journal("send", files.key, "text", "--receipt=new.receipt", case="receipt")
    files.receive()
    journal("explain", sent["digest"], case="message")
    journal("send", fresh.key, "mail", case="held")
    files("backup", "new.backup")

    number = str(journal("share", "passphrase")["number"])
    journal("ref", "show", number)
    journal("ref", "revoke", number, "--reason", "done")
    journal("ref", "drop", number)

    wait_for("a group sync", lambda: files("group", "sync", "team"))
    wait_for("a group plan", lambda: files("group", "plan", "team"))
    journal("group", "create", "other")
    journal("group", "invite", "other", sealed.key)
    journal("group", "remove", "other", sealed.did)
    sealed("group", "leave", "team", "--yes")

    url = f"http://127.0.0.1:{program.ports['sealed']}"
    files("peer", "add", url)
    files("peer", "list")
    files("peer", "drop", url)

    files.stop()
    by_kind = {record["table"]: record["record"] for record in files.lines("replay", "list")}
    for kind in ("sender", "receiver"):
        files("replay", "show", by_kind[kind], case=kind)
    files.lines("replay", "floor")
    files.lines("replay", "forks")
    files("replay", "clear", by_kind["receiver"], "--yes")


def collect(programs: list[Program]) -> Objects:
    """Groups every printed object by command and path."""
    objects: Objects = defaultdict(list)

    def visit(path: str, value: object) -> None:
        if isinstance(value, list):
            for element in value:
                visit(f"{path}[]", element)
        elif isinstance(value, dict):
            objects[path].append(value)
            for name in filter(FIELD_NAME.fullmatch, value):
                visit(f"{path}.{name}", value[name])

    for program in programs:
        for command, values in program.json_output.items():
            for value in values:
                visit(f"{command} $", value)
    return objects


def types_of(instances: list[dict[str, Any]], name: str) -> set[str]:
    return {TYPES[type(instance[name])] for instance in instances if instance.get(name) is not None}


def stable_fields(runs: list[Program]) -> set[str]:
    """Top-level fields that every run printed, and nested fields that every instance had."""
    each_run, lines = [collect([run]) for run in runs], set()
    for path, instances in collect(runs).items():
        if not all(run[path] for run in each_run):
            continue
        if path.endswith("$"):
            samples = [{name for instance in run[path] for name in instance} for run in each_run]
        else:
            samples = [set(instance) for instance in instances]
        for name in filter(FIELD_NAME.fullmatch, set.intersection(*samples)):
            types = types_of(instances, name)
            lines.add(f"{path}.{name} {types.pop() if len(types) == 1 else 'any'}")
    return lines


def missing(released: set[str], program: Program) -> set[str]:
    objects = collect([program])

    def is_kept(line: str) -> bool:
        field, _, kind = line.rpartition(" ")
        path, _, name = field.rpartition(".")
        if not objects[path]:
            # An empty array or a null. The parent field has a line of its own.
            return not path.endswith("$")
        types = types_of(objects[path], name)
        return any(name in instance for instance in objects[path]) and (kind == "any" or not types or kind in types)

    return {line for line in released if not is_kept(line)}
