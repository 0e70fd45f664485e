"""Checks that a build opens the stored data of every release whole, or records a release's data."""

import argparse
import os
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

import devices
import feeds
import fleet
import handovers
import homes
import kept
import members
import midwork
import origins
import postgres
import queues
import restores
import settings
import teams
from harness import Mismatch, Program, sandbox, site, version_of, written_at

COMPAT_DIR = Path(__file__).resolve().parent
# 2026-01-01. The fixtures have expired by the real clock, so a broken clock shift fails at once.
RECORDING_TIME = 1_767_225_600
# The daemons of an archive mostly wait for timers. This many keep a core busy, and more would only slow each one down.
ARCHIVES_PER_CORE = 6

Scenario = Callable[[Program, Path], None]


class Part(NamedTuple):
    """One kind of archive. It has its own directory and ports, so the parts run at the same time."""

    work_dir: Path
    ports: dict[str, int]
    create: Scenario
    # Each of these gets an empty directory and a new clock.
    checks: tuple[Scenario, ...]


PARTS = {
    module.__name__: Part(module.WORK_DIR, module.PORTS, module.create, (module.verify,))
    for module in (homes, fleet, devices, feeds, members, restores, teams, origins, handovers, settings, kept, postgres)
} | {
    "queues": Part(queues.WORK_DIR, queues.PORTS, queues.create, (queues.verify_backup, queues.verify)),
    "midwork-team": Part(midwork.TEAM_DIR, midwork.TEAM_PORTS, partial(midwork.create, is_team=True), midwork.CHECKS),
    "midwork-ring": Part(midwork.RING_DIR, midwork.RING_PORTS, partial(midwork.create, is_team=False), midwork.CHECKS),
}


def run(scenario: Scenario, binary: Path, unix_time: int, part: Part, archive: Path) -> None:
    # There is one database, so its releases share a directory, whose lock makes them take turns.
    shares_site = part.work_dir == postgres.WORK_DIR
    work_dir, ports = (part.work_dir, part.ports) if shares_site else site(archive, part.work_dir, part.ports)
    with sandbox(binary, unix_time, work_dir, ports) as program:
        scenario(program, archive)


def check(name: str, binary: Path, archive: Path) -> bool:
    """Writes the archive first if it does not exist."""
    part, label = PARTS[name], f"{archive.parent.name} {name}"
    try:
        if not archive.exists():
            run(part.create, binary, RECORDING_TIME, part, archive)
        for verify in part.checks:
            run(verify, binary, written_at(archive), part, archive)
    except (Mismatch, subprocess.TimeoutExpired) as error:
        print(f"compat: {label}: {error}", file=sys.stderr, flush=True)
        return False
    print(f"{label}: all data is usable", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/checks/compat", description=__doc__)
    parser.add_argument("program", type=Path, help="the overlane binary, such as target/debug/overlane")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all but postgres")
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("--release", default="[0-9]*", metavar="VERSION", help="check only this release")
    selection.add_argument("--record", metavar="VERSION", help="write the archives that this release lacks")
    jobs = ARCHIVES_PER_CORE * (os.cpu_count() or 1)
    parser.add_argument("--jobs", type=int, default=jobs, metavar="N", help="check this many archives at a time")
    args = parser.parse_args()
    binary = args.program.resolve()
    if not binary.is_file():
        parser.error(f"{binary} does not exist; build it with `cargo build`")
    parts = args.parts or [name for name in PARTS if name != "postgres"]
    if unknown := set(parts) - set(PARTS):
        parser.error(f"unknown part {unknown.pop()}; use {', '.join(PARTS)}")
    if args.record:
        (COMPAT_DIR / args.record).mkdir(exist_ok=True)
        archives = [(name, COMPAT_DIR / args.record / f"{name}.tar.xz") for name in parts]
    else:
        archives = [(name, path) for name in parts for path in COMPAT_DIR.glob(f"{args.release}/{name}.tar.xz")]
    if not archives:
        parser.error(f"no such archive is recorded in {COMPAT_DIR}")
    # The oldest releases share their ports and take turns, so they start first.
    archives.sort(key=lambda entry: version_of(entry[1].parent))
    with ProcessPoolExecutor(min(args.jobs, len(archives))) as pool:
        runs = [pool.submit(check, name, binary, archive) for name, archive in archives]
    return 0 if all(finished.result() for finished in runs) else 1


if __name__ == "__main__":
    sys.exit(main())
