"""Checks a build against every recorded release, or records a release."""

import argparse
import subprocess
import sys
from pathlib import Path

import homes
import interfaces
import json_output
from harness import Home, Mismatch, Program, sandbox

COMPAT_DIR = Path(__file__).resolve().parent
ARCHIVE = "homes.tar.xz"
# 2026-01-01. The fixtures have expired by the real clock, so a broken clock shift fails at once.
RECORDING_TIME = 1_767_225_600
# Fields that depend on timing drop out when several runs are compared.
RECORDING_RUNS = 3


def observe(binary: Path, release: Path, source: Path) -> tuple[Program, dict[str, set[str]]]:
    with sandbox(binary, homes.written_at(release / ARCHIVE)) as program:
        homes.verify(program, release / ARCHIVE)
        names = interfaces.collect(Home(program, "journal"), source)
        json_output.run_remaining_commands(program)
    return program, names


def record(binary: Path, release: Path, source: Path) -> None:
    release.mkdir(exist_ok=True)
    if not (release / ARCHIVE).exists():
        with sandbox(binary, RECORDING_TIME) as program:
            homes.create(program, release / ARCHIVE)
    runs = [observe(binary, release, source) for _ in range(RECORDING_RUNS)]
    lists = {kind: set.intersection(*(names[kind] for _, names in runs)) for kind in runs[0][1]}
    lists["json-output"] = json_output.stable_fields([program for program, _ in runs])
    for kind, lines in lists.items():
        (release / f"{kind}.txt").write_text("".join(f"{line}\n" for line in sorted(lines)))


def check(binary: Path, release: Path) -> bool:
    program, names = observe(binary, release, COMPAT_DIR.parent)
    print(f"{release.name} homes: all data is usable")
    passed = True
    for kind in (*names, "json-output"):
        released = set((release / f"{kind}.txt").read_text().splitlines())
        missing = released - names[kind] if kind in names else json_output.missing(released, program)
        print(f"{release.name} {kind}: {len(released) - len(missing)} of {len(released)} kept")
        for line in sorted(missing):
            print(f"  removed or changed: {line}")
        passed &= bool(released) and not missing
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/compat", description=__doc__)
    parser.add_argument("program", type=Path, help="the overlane binary, such as target/debug/overlane")
    parser.add_argument("--record", nargs=2, metavar=("VERSION", "CHECKOUT"), help="record the program as a release")
    args = parser.parse_args()
    binary = args.program.resolve()
    if not binary.is_file():
        parser.error(f"{binary} does not exist; build it with `cargo build`")
    try:
        if args.record:
            record(binary, COMPAT_DIR / args.record[0], Path(args.record[1]).resolve())
            return 0
        results = [check(binary, release) for release in sorted(COMPAT_DIR.glob("[0-9]*"))]
    except (Mismatch, subprocess.TimeoutExpired) as error:
        print(f"compat: {error}", file=sys.stderr)
        return 1
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
