"""Runs a release's own tests against this checkout, and fails on any difference that its list does not explain."""

import argparse
import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
PROFILE = os.environ.get("TEST_PROFILE", "test")
PROGRAM = TARGET / ("debug" if PROFILE in ("dev", "test") else PROFILE) / "overlane"
TESTS = "crates/node/tests"
PARTS = ("cli", "python", "node", "postgres")
KINDS = ("wording", "internals", "corrected")
TEST_TIMEOUT_SECONDS = 600
MODULE = re.compile(r"^mod (\w+);$", re.MULTILINE)


class Result(NamedTuple):
    test: str
    passed: bool
    output: str


def git(*args: str) -> bytes:
    done = subprocess.run(["git", *args], cwd=ROOT, capture_output=True)
    if done.returncode != 0:
        sys.exit(f"compat-live: {done.stderr.decode().strip()}; name a release, in a clone with the whole history")
    return done.stdout


def write_if_changed(path: Path, text: str) -> None:
    """Cargo compiles again whatever has a new modification time."""
    if not path.exists() or path.read_text() != text:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


class Release:
    """A release's list of differences, and a copy of its sources in the target directory."""

    def __init__(self, listing: Path) -> None:
        self.listing, self.version = listing, listing.parent.name
        table = tomllib.loads(listing.read_text())
        self.commit: str = table["commit"]
        self.compatibility: str | None = table.get("compatibility")
        self.edits: list[dict[str, str]] = table.get("edit", [])
        self.failures = {entry["test"]: entry for entry in table.get("failure", [])}
        for entry in (*self.edits, *self.failures.values()):
            if entry.get("kind") not in KINDS or not entry.get("reason"):
                sys.exit(f"compat-live: {listing}: {entry} needs a reason, and one of the kinds {', '.join(KINDS)}")
        self.work = TARGET / "compat-live" / self.version
        self.source = self.work / "source"

    def extract(self) -> None:
        """The files get the commit's time, so an unchanged one is not compiled again."""
        shutil.rmtree(self.source, ignore_errors=True)
        self.source.mkdir(parents=True)
        subprocess.run(["tar", "-xC", self.source], input=git("archive", self.commit), check=True)
        for edit in self.edits:
            path = self.source / edit["file"]
            if edit["old"] not in path.read_text():
                sys.exit(f"compat-live: {self.listing}: {edit['file']} does not contain {edit['old']!r}")
            path.write_text(path.read_text().replace(edit["old"], edit["new"]))

    def explains(self, result: Result) -> bool:
        listed = self.failures.get(result.test)
        return (not result.passed and listed["output"] in result.output) if listed else result.passed


def find_release(revision: str) -> Release:
    releases = {path.parent.name: Release(path) for path in sorted(ROOT.glob("compat/*/differences.toml"))}
    if revision in releases:
        return releases[revision]
    commit = git("rev-parse", "--verify", f"{revision}^{{commit}}").decode()
    for release in releases.values():
        if commit.startswith(release.commit):
            return release
    sys.exit(f"compat-live: {revision} has no list of differences; use {' or '.join(releases)}, or their commits")


def program_for(release: Release) -> Path:
    """The tests create new homes and clear the environment, so a wrapper gives them an upgraded home's setting."""
    if not release.compatibility:
        return PROGRAM
    wrapper = release.work / "bin/overlane"
    command = f'OVERLANE_COMPATIBILITY={release.compatibility} exec {shlex.quote(str(PROGRAM))} "$@"'
    write_if_changed(wrapper, f"#!/bin/sh\n{command}\n")
    wrapper.chmod(0o755)
    return wrapper


def merge_programs(texts: dict[str, str]) -> str:
    """Makes modules of the test programs that run `overlane`, and returns their root. 0.2.0 had one for each file."""
    shared = ("support", "mail_node")
    root = [f"mod {name};" for name in shared]
    for file, text in texts.items():
        if "/" in file or not re.search("mod support;|CARGO_BIN_EXE", text):
            continue
        name = file.removesuffix(".rs")
        root.append(f'#[path = "{file}"] mod {name};')
        for child in MODULE.findall(text):
            if child in shared:
                texts[file] = texts[file].replace(f"mod {child};", f"use crate::{child};")
                continue
            for below in [path for path in texts if path.startswith(f"{child}/")]:
                texts[below] = texts[below].replace("crate::", f"crate::{name}::")
    return "\n".join(root)


def write_rust_tests(release: Release) -> Path:
    """Copies the tests so that they read the release's files and run the new program. Returns their root module."""
    tests = release.source / TESTS
    is_one_program = (tests / "daemons").exists()
    tests = tests / "daemons" if is_one_program else tests
    paths = {"CARGO_MANIFEST_DIR": release.source / "crates/node", "CARGO_BIN_EXE_overlane": program_for(release)}
    texts = {}
    for path in sorted(tests.rglob("*.rs")):
        text = path.read_text().replace('include_str!("', f'include_str!("{path.parent}/')
        for variable, value in paths.items():
            text = text.replace(f'env!("{variable}")', f'r#"{value}"#')
        texts[str(path.relative_to(tests))] = text
    if is_one_program:
        texts["main.rs"] = "\n".join(f"mod {name};" for name in MODULE.findall(texts["main.rs"]))
    else:
        texts["main.rs"] = merge_programs(texts)
    for file, text in texts.items():
        write_if_changed(release.work / "tests" / file, text)
    return release.work / "tests/main.rs"


def build(release: Release) -> None:
    """Builds the tests as one more test program of this workspace, which reuses everything that is compiled."""
    root = write_rust_tests(release)
    stub = ROOT / TESTS / f"live_{release.version.replace('.', '_')}.rs"
    command = ["cargo", "test", "--profile", PROFILE, "--no-run", "--message-format=json-render-diagnostics"]
    try:
        stub.write_text(f'#![allow(warnings, missing_docs, unreachable_pub)]\ninclude!(r#"{root}"#);\n')
        shutil.copystat(root, stub)
        done = subprocess.run([*command, "--test", stub.stem], cwd=ROOT, stdout=subprocess.PIPE)
    finally:
        stub.unlink()
    if done.returncode != 0:
        sys.exit(f"compat-live: the tests of {release.version} do not compile; restore the items that they use")
    for message in map(json.loads, done.stdout.splitlines()):
        if message.get("executable") and message["target"]["name"] == stub.stem:
            (release.work / "runner").unlink(missing_ok=True)
            (release.work / "runner").symlink_to(message["executable"])


def run_rust_test(release: Release, test: str) -> Result:
    """Ends the test's process group afterwards, so that a failed test leaves no daemon behind."""
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        process = subprocess.Popen(
            [release.work / "runner", "--exact", test, "--include-ignored", "--nocapture"],
            cwd=release.source / "crates/node",
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(TEST_TIMEOUT_SECONDS)
        note = "" if process.returncode is not None else f"\ntimed out after {TEST_TIMEOUT_SECONDS} s"
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        log.seek(0)
        return Result(test, process.wait() == 0, log.read() + note)


def rust_results(release: Release, part: str, filters: list[str], jobs: int) -> Iterator[Result]:
    def listed(*flags: str) -> set[str]:
        listing = subprocess.check_output([release.work / "runner", "--list", *flags, *filters], text=True)
        return set(re.findall(r"^(\S+): test$", listing, re.MULTILINE))

    # From 0.6.0 on, slow tests are ignored too. They belong to the part `cli`.
    need_server = {test for test in listed("--ignored") if "postgres" in test}
    tests = need_server if part == "postgres" else listed() - need_server
    # The manual's commands run as printed, so their nodes would compete for the default ports.
    printed = {test for test in tests if test.startswith("cli_tour::")}
    for group, workers in ((tests - printed, jobs), (printed, 1)):
        with ThreadPoolExecutor(workers) as pool:
            yield from pool.map(lambda test: run_rust_test(release, test), sorted(group))


def client_results(release: Release, part: str, filters: list[str], program: Path) -> Iterator[Result]:
    """Runs the release's tests on this checkout's packaged client."""
    tests = "*/python/tests" if part == "python" else "crates/web/e2e/daemon-client.mjs"
    if not any(release.source.glob(tests)):
        print(f"{release.version} has no {part} client")
        return
    report = release.work / f"{part}.xml"
    report.unlink(missing_ok=True)
    if part == "python":
        command = ["scripts/checks/python", "test", str(program), f"--junitxml={report}"]
        words = [word for text in filters for word in re.findall(r"\w+$", text)]
        command += ["-k", " or ".join(words)]
    else:
        command = ["scripts/wasm", "node", str(program), "--test-reporter-destination=stdout"]
        command += ["--test-reporter=junit", f"--test-reporter-destination={report}"]
        command += [f"--test-name-pattern={re.escape(text)}" for text in filters]
    done = subprocess.run(command, cwd=ROOT, env=os.environ | {"TESTS_FROM": str(release.source)})
    results = []
    for case in ElementTree.parse(report).iter("testcase") if report.exists() else ():
        if case.find("skipped") is None:
            passed = case.find("failure") is None and case.find("error") is None
            results.append(Result(f"{part}::{case.get('name')}", passed, "".join(case.itertext())))
    yield from results
    # pytest exits 5 if the filters select nothing.
    if done.returncode not in ((0, 5) if filters else (0,)) and all(result.passed for result in results):
        yield Result(part, False, f"{command[0]} exited {done.returncode}")


def report(release: Release, result: Result) -> bool:
    listed = release.failures.get(result.test)
    if release.explains(result):
        print(f"{listed['kind']}: {result.test}: {listed['reason']}" if listed else f"same: {result.test}", flush=True)
        return True
    print(f"DIFFERENT: {result.test}\n{'It passes; remove it from the list.' if result.passed else result.output}")
    return False


def parse_arguments() -> argparse.Namespace:
    example = "example: scripts/checks/compat-live 0.3.0 cli --test cli_delivery::workers"
    parser = argparse.ArgumentParser(prog="scripts/checks/compat-live", description=__doc__, epilog=example)
    parser.add_argument("revision", metavar="REV", help="a release's version or commit")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all but postgres")
    parser.add_argument("--test", action="append", default=[], metavar="TEXT", help="only tests with TEXT in the name")
    parser.add_argument("--jobs", type=int, default=2 * (os.cpu_count() or 1), help="Rust tests that run at a time")
    steps = parser.add_mutually_exclusive_group()
    steps.add_argument("--no-run", action="store_true", help="only build the program and the Rust tests")
    steps.add_argument("--no-build", action="store_true", help="use those of the last build")
    steps.add_argument("--program", type=Path, metavar="PATH", help="run the clients with this program, and build none")
    args = parser.parse_args()
    if args.program and not (args.parts and set(args.parts) <= {"python", "node"}):
        parser.error("--program is for the parts python and node; name them")
    args.parts = args.parts or [part for part in PARTS if part != "postgres"]
    if unknown := set(args.parts) - set(PARTS):
        parser.error(f"unknown part {unknown.pop()}; use {', '.join(PARTS)}")
    if "postgres" in args.parts and "TEST_POSTGRES_URL" not in os.environ:
        parser.error("the part postgres needs a server; put `scripts/postgres run` before the command")
    if args.jobs < 1:
        parser.error("--jobs must be at least 1")
    return args


def main() -> int:
    args = parse_arguments()
    release = find_release(args.revision)
    release.extract()
    if not args.no_build and not args.program:
        build(release)
    if args.no_run:
        return 0
    for edit in release.edits:
        print(f"{edit['kind']}: {edit['file']}: {edit['reason']}")
    verdicts = []
    for part in args.parts:
        if part in ("python", "node"):
            results = client_results(release, part, args.test, (args.program or PROGRAM).resolve())
        elif (release.work / "runner").exists():
            results = rust_results(release, part, args.test, args.jobs)
        else:
            sys.exit("compat-live: the tests are not built; run this without --no-build")
        if args.program:
            # A listed difference may be one of the new program, which the release's own does not show.
            results = (result for result in results if not (result.passed and result.test in release.failures))
        verdicts += [report(release, result) for result in results]
    if not verdicts:
        sys.exit("compat-live: no test ran; check the parts and --test")
    print(f"{release.version}: {len(verdicts)} tests, {verdicts.count(False)} unlisted differences")
    if not all(verdicts):
        print(f"Restore the behaviour, or explain the difference in {release.listing.relative_to(ROOT)}.")
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
