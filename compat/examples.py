"""Runs the examples of the last release's README, tutorials and guides against this checkout.

The tests that run the current examples do so, with the release's pages from git. An example may fail only if the
release's `broken-examples.toml` lists it, with words of its upgrade step that the changelog's first section has.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness import Mismatch, version_of

ROOT = Path(__file__).resolve().parent.parent
BROKEN = "broken-examples.toml"
# The examples use fixed ports, so they take turns.
DAEMON_TESTS = ["cargo", "test", "--test", "daemons", "--", "--include-ignored", "--test-threads=1"]
# One test runs all examples of the guides, and names those that fail.
FAILED_RUST_TEST = r"^(?:test (?!\S+::cli_guide_examples)(\S+) \.\.\. FAILED|example failed: (.+))$"
# crates/manual names a file after the page and the line of the block's fence.
FAILED_BLOCK = r"/out/(\S+\.md)--(\d+)\.rs:\d+:\d+: error"

Suite = Callable[[Path, Path], set[str]]


def failures(command: list[str], pattern: str, manual: Path) -> set[tuple[str, ...]]:
    """Runs a command on the pages in `manual`. Returns the groups of each match of `pattern` in its output."""
    env = os.environ | {"MANUAL": str(manual)}
    done = subprocess.run(command, cwd=ROOT, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    found = {match.groups("") for match in re.finditer(pattern, done.stdout, re.MULTILINE)}
    if done.returncode != 0:
        print(done.stdout, flush=True)
        if not found:
            raise Mismatch(f"`{' '.join(command)}` failed, and named no example")
    return found


def tests(command: list[str], pattern: str, program: Path, manual: Path) -> set[str]:
    command = [str(program) if word == "PROGRAM" else word for word in command]
    return {"".join(groups) for groups in failures(command, pattern, manual)}


def rust_blocks(_program: Path, manual: Path) -> set[str]:
    """One error can hide others, so this repeats without the blocks that have failed."""
    command = ["cargo", "check", "--quiet", "--message-format=short", "--package=overlane-manual"]
    broken = set()
    while found := failures(command, FAILED_BLOCK, manual):
        for name, number in found:
            page = name.replace("--", "/")
            lines = (manual / page).read_text().splitlines(keepends=True)
            lines[int(number) - 1] = "```text\n"
            (manual / page).write_text("".join(lines))
            broken.add(f"{page}:{number}")
    return broken


SUITES: dict[str, Suite] = {
    "shell": partial(tests, [*DAEMON_TESTS, "cli_tour::cli_"], FAILED_RUST_TEST),
    "sql": partial(tests, ["scripts/postgres", "run", *DAEMON_TESTS, "postgres::manual::"], FAILED_RUST_TEST),
    "python": partial(
        tests,
        ["scripts/checks/python", "test", "PROGRAM", "-rfE", "-k", "guide or test_workers"],
        r"^(?:FAILED|ERROR) tests/(\S+)",
    ),
    "node": partial(tests, ["scripts/wasm", "node", "PROGRAM"], r"^ *✖ (the guide.*) \([\d.]+ms\)$"),
    "tab": partial(tests, ["scripts/wasm", "peer", "PROGRAM", "the guide's snippets"], r"^FAILED (.+)$"),
    # It comes last, because it edits the pages.
    "rust": rust_blocks,
}


def objections(failed: set[str], steps: dict[str, str]) -> list[str]:
    changes = " ".join((ROOT / "CHANGELOG.md").read_text().split("\n## ")[1].split())
    found = [f"{name} fails; repair it, or list its upgrade step in {BROKEN}" for name in sorted(failed - steps.keys())]
    found += [f"{name} works; remove it from {BROKEN}" for name in sorted(steps.keys() - failed)]
    found += [f"the changelog lacks this for {name}: {step}" for name, step in steps.items() if step not in changes]
    return found


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/checks/examples", description=__doc__)
    parser.add_argument("program", type=Path, help="this checkout's overlane binary, for the clients")
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)}; by default all")
    args = parser.parse_args()
    if unknown := set(args.suites) - SUITES.keys():
        parser.error(f"unknown suite {unknown.pop()}; use {', '.join(SUITES)}")
    release = max((path.parent for path in ROOT.glob("compat/*/commit")), key=version_of)
    listed = tomllib.loads((release / BROKEN).read_text()) if (release / BROKEN).exists() else {}
    commit = (release / "commit").read_text().strip()
    # Releases before 0.13.0 have no spec/, and `git archive` refuses a missing path.
    listing = ["git", "ls-tree", "--name-only", commit, "README.md", "docs", "spec"]
    archive = ["git", "archive", commit, *subprocess.check_output(listing, cwd=ROOT, text=True).split()]
    pages = subprocess.run(archive, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    status = 0
    with tempfile.TemporaryDirectory() as manual:
        subprocess.run(["tar", "-xC", manual], input=pages, check=True)
        for name in (name for name in SUITES if name in args.suites or not args.suites):
            steps = listed.get(name, {})
            try:
                found = objections(SUITES[name](args.program.resolve(), Path(manual)), steps)
            except Mismatch as error:
                found = [str(error)]
            for objection in found:
                print(f"examples: {release.name} {name}: {objection}", file=sys.stderr, flush=True)
                status = 1
            if not found:
                print(f"{release.name} {name}: the examples work, but for {len(steps)} with upgrade steps", flush=True)
    return status


if __name__ == "__main__":
    sys.exit(main())
