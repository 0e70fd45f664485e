"""Checks a build against every recorded release, or records a release."""

import argparse
import contextlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

import behaviour
import devices
import feeds
import fleet
import handovers
import homes
import interfaces
import json_output
import members
import origins
import postgres
import python_api
import queues
import restores
import teams
import traffic
from harness import GENERATED, Home, Mismatch, Program, sandbox, site, version_of, written_at

COMPAT_DIR = Path(__file__).resolve().parent
LIST_HEADER = f"# {GENERATED}"
# The releases describe this body as a JSON array, although they too read raw bytes.
MISDESCRIBED = {"POST /v1/upload request $ array", "POST /v1/upload request $[] integer"}
# This feature only turned on the test kits of other crates, for this workspace's builds. It keeps its name.
OFF_BY_DEFAULT = {"overlane-node/shared-build by default"}
# The values that responses had gained by this release stay.
ENUMS_CLOSED_SINCE = (0, 6, 0)
# 2026-01-01. The fixtures have expired by the real clock, so a broken clock shift fails at once.
RECORDING_TIME = 1_767_225_600
# Fields that depend on timing drop out when several runs are compared.
RECORDING_RUNS = 3
SCENARIOS: dict[str, ModuleType] = {
    module.__name__: module for module in (fleet, devices, feeds, members, restores, teams, origins, handovers)
}


def recorded(name: str) -> list[Path]:
    """The file of this name in each release that has one, oldest first."""
    files = sorted(COMPAT_DIR.glob(f"[0-9]*/{name}"), key=lambda path: version_of(path.parent))
    if not files:
        raise Mismatch(f"no release has recorded {name}")
    return files


def read_list(path: Path) -> set[str]:
    return {line for line in path.read_text().splitlines() if not line.startswith("# ")}


def write_list(path: Path, lines: set[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in (LIST_HEADER, *sorted(lines))))


def report(path: Path, released: set[str], missing: set[str]) -> bool:
    summary = f"{path.parent.name} {path.stem}: {len(released) - len(missing)} of {len(released)} kept"
    print(summary + "".join(f"\n  removed or changed: {line}" for line in sorted(missing)), flush=True)
    return bool(released) and not missing


def report_usable(archive: Path) -> None:
    print(f"{archive.parent.name} {archive.name}: all data is usable", flush=True)


def keeps_lines(name: str, current: set[str]) -> bool:
    accepted = current | MISDESCRIBED | OFF_BY_DEFAULT
    return all([report(path, read_list(path), read_list(path) - accepted) for path in recorded(name)])


def keeps_enums_closed(routes: set[str]) -> bool:
    binding = [path for path in recorded("routes.txt") if version_of(path.parent) >= ENUMS_CLOSED_SINCE]
    added = {line for path in binding for line in interfaces.new_enum_values(read_list(path), routes)}
    remedy = "; released clients cannot parse them, so report them in a new field of type string" if added else ""
    summary = f"enums of responses: {len(added)} new values{remedy}"
    print(summary + "".join(f"\n  added: {line}" for line in sorted(added)), flush=True)
    return not added


def keeps_fields(name: str, program: Program) -> bool:
    lists = {path: read_list(path) for path in recorded(name)}
    return all([report(path, lines, json_output.missing(lines, program)) for path, lines in lists.items()])


def verify_archive(verify: Callable[[Path], object], archive: Path) -> None:
    try:
        verify(archive)
    except (Mismatch, subprocess.TimeoutExpired) as error:
        raise Mismatch(f"{archive.parent.name}: {error}") from error
    report_usable(archive)


@contextlib.contextmanager
def verifying_older(name: str, verify: Callable[[Path], object]) -> Iterator[Path]:
    """Yields the newest archive of this name for the caller to check, while other processes verify the older ones."""
    *older, newest = recorded(name)
    with ProcessPoolExecutor(max(len(older), 1)) as pool:
        runs = [pool.submit(verify_archive, verify, archive) for archive in older]
        yield newest
        report_usable(newest)
        for run in runs:
            run.result()


def verify_homes(binary: Path, archive: Path) -> None:
    with sandbox(binary, written_at(archive), *site(archive)) as program:
        homes.verify(program, archive)


def observe_homes(binary: Path, archive: Path, source: Path) -> tuple[Program, dict[str, set[str]]]:
    with sandbox(binary, written_at(archive), *site(archive)) as program:
        homes.verify(program, archive)
        names = interfaces.collect(Home(program, "journal"), source)
        json_output.run_remaining_commands(program)
    return program, names


def record_homes(binary: Path, release: Path, source: Path) -> None:
    archive = release / "homes.tar.xz"
    if not archive.exists():
        with sandbox(binary, RECORDING_TIME, *site(archive)) as program:
            homes.create(program, archive)
    runs = [observe_homes(binary, archive, source) for _ in range(RECORDING_RUNS)]
    for kind in runs[0][1]:
        write_list(release / f"{kind}.txt", set.intersection(*(names[kind] for _, names in runs)))
    write_list(release / "json-output.txt", json_output.stable_fields([program for program, _ in runs]))


def check_homes(binary: Path) -> bool:
    # The interfaces do not depend on the homes, so one observation serves every release.
    with verifying_older("homes.tar.xz", partial(verify_homes, binary)) as newest:
        program, names = observe_homes(binary, newest, COMPAT_DIR.parent)
    results = [keeps_lines(f"{kind}.txt", lines) for kind, lines in names.items()]
    return all([*results, keeps_enums_closed(names["routes"]), keeps_fields("json-output.txt", program)])


def observe_queues(binary: Path, archive: Path) -> Program:
    for verify in (queues.verify_backup, queues.verify):
        with sandbox(binary, written_at(archive), *site(archive, queues.WORK_DIR, queues.PORTS)) as program:
            verify(program, archive)
    return program


def record_queues(binary: Path, release: Path, _source: Path) -> None:
    archive = release / "queues.tar.xz"
    if not archive.exists():
        with sandbox(binary, RECORDING_TIME, *site(archive, queues.WORK_DIR, queues.PORTS)) as program:
            queues.create(program, archive)
    runs = [observe_queues(binary, archive) for _ in range(RECORDING_RUNS)]
    write_list(release / "queues-json-output.txt", json_output.stable_fields(runs))


def check_queues(binary: Path) -> bool:
    with verifying_older("queues.tar.xz", partial(observe_queues, binary)) as newest:
        program = observe_queues(binary, newest)
    return keeps_fields("queues-json-output.txt", program)


def observe_scenario(name: str, binary: Path, archive: Path) -> Program:
    scenario = SCENARIOS[name]
    with sandbox(binary, written_at(archive), *site(archive, scenario.WORK_DIR, scenario.PORTS)) as program:
        scenario.verify(program, archive)
    return program


def record_scenario(name: str, binary: Path, release: Path, _source: Path) -> None:
    scenario, archive = SCENARIOS[name], release / f"{name}.tar.xz"
    if not archive.exists():
        with sandbox(binary, RECORDING_TIME, *site(archive, scenario.WORK_DIR, scenario.PORTS)) as program:
            scenario.create(program, archive)
    runs = [observe_scenario(name, binary, archive) for _ in range(RECORDING_RUNS)]
    write_list(release / f"{name}-json-output.txt", json_output.stable_fields(runs))


def check_scenario(name: str, binary: Path) -> bool:
    with verifying_older(f"{name}.tar.xz", partial(observe_scenario, name, binary)) as newest:
        program = observe_scenario(name, binary, newest)
    return keeps_fields(f"{name}-json-output.txt", program)


def record_python(_binary: Path, release: Path, source: Path) -> None:
    write_list(release / "python.txt", python_api.collect(source))


def check_python(_binary: Path) -> bool:
    return keeps_lines("python.txt", python_api.collect(COMPAT_DIR.parent))


def observe_behaviour(binary: Path) -> set[str]:
    with sandbox(binary, int(time.time()), behaviour.WORK_DIR, {}) as program:
        return behaviour.observe(program)


def record_behaviour(binary: Path, release: Path, _source: Path) -> None:
    runs = [observe_behaviour(binary) for _ in range(RECORDING_RUNS)]
    if unstable := set.union(*runs) - set.intersection(*runs):
        raise Mismatch("the behaviour differs between runs:\n" + "\n".join(sorted(unstable)))
    write_list(release / "behaviour.txt", runs[0])


def check_behaviour(binary: Path) -> bool:
    current, paths = observe_behaviour(binary), recorded("behaviour.txt")
    standing = behaviour.standing({path.parent.name: read_list(path) for path in paths})
    missing = {path: behaviour.missing(standing[path.parent.name], current) for path in paths}
    return all([report(path, standing[path.parent.name], missing[path]) for path in paths])


def observe_postgres(binary: Path, archive: Path) -> set[str]:
    with (
        sandbox(binary, written_at(archive), postgres.WORK_DIR, postgres.PORTS) as program,
        postgres.empty_database() as database,
    ):
        postgres.verify(program, database, archive)
        return database.functions()


def record_postgres(binary: Path, release: Path, _source: Path) -> None:
    archive = release / "postgres.tar.xz"
    if not archive.exists():
        with (
            sandbox(binary, RECORDING_TIME, postgres.WORK_DIR, postgres.PORTS) as program,
            postgres.empty_database() as database,
        ):
            postgres.create(program, database, archive)
    write_list(release / "sql-functions.txt", observe_postgres(binary, archive))


def check_postgres(binary: Path) -> bool:
    results = []
    for archive in recorded("postgres.tar.xz"):
        functions = observe_postgres(binary, archive)
        report_usable(archive)
        results.append(keeps_lines("sql-functions.txt", functions))
    return all(results)


class Part(NamedTuple):
    """Each part has its own directory and ports, so the parts run at the same time."""

    record: Callable[[Path, Path, Path], None]
    check: Callable[[Path], bool]


PARTS = {
    "homes": Part(record_homes, check_homes),
    "queues": Part(record_queues, check_queues),
    **{name: Part(partial(record_scenario, name), partial(check_scenario, name)) for name in SCENARIOS},
    "python": Part(record_python, check_python),
    "behaviour": Part(record_behaviour, check_behaviour),
    "postgres": Part(record_postgres, check_postgres),
}


def run_part(name: str, binary: Path, record: list[str] | None) -> bool:
    try:
        if not record:
            return PARTS[name].check(binary)
        release = COMPAT_DIR / record[0]
        release.mkdir(exist_ok=True)
        PARTS[name].record(binary, release, Path(record[1]).resolve())
        return True
    except (Mismatch, subprocess.TimeoutExpired) as error:
        print(f"compat: {name}: {error}", file=sys.stderr, flush=True)
        return False


def check_traffic(binary: Path, released: Path) -> bool:
    for role, first, second in (("owner", released, binary), ("member", binary, released)):
        try:
            with sandbox(first, int(time.time()), traffic.WORK_DIR, traffic.PORTS) as program:
                other = Program(second, program.now())
                # The sandbox ends the daemons of both.
                other.daemons = program.daemons
                traffic.exchange(program, other)
        except (Mismatch, subprocess.TimeoutExpired) as error:
            print(f"compat: traffic with the release as {role}: {error}", file=sys.stderr)
            return False
        print(f"traffic with the release as {role}: messages, requests, files, mail and posts arrive", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/checks/compat", description=__doc__)
    parser.add_argument("program", type=Path, help="the overlane binary, such as target/debug/overlane")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all but postgres")
    parser.add_argument("--record", nargs=2, metavar=("VERSION", "CHECKOUT"), help="record the program as a release")
    parser.add_argument("--traffic", type=Path, metavar="RELEASED", help="only exchange traffic with this program")
    args = parser.parse_args()
    binary = args.program.resolve()
    if not binary.is_file():
        parser.error(f"{binary} does not exist; build it with `cargo build`")
    if args.traffic:
        if args.parts or args.record:
            parser.error("--traffic runs alone; leave out the parts and --record")
        if not args.traffic.is_file():
            parser.error(f"{args.traffic} does not exist; `.ci/release traffic` builds the last release")
        return 0 if check_traffic(binary, args.traffic.resolve()) else 1
    parts = args.parts or [name for name in PARTS if name != "postgres"]
    if unknown := set(parts) - set(PARTS):
        parser.error(f"unknown part {unknown.pop()}; use {', '.join(PARTS)}")
    with ProcessPoolExecutor(len(parts)) as pool:
        runs = [pool.submit(run_part, name, binary, args.record) for name in parts]
    return 0 if all([run.result() for run in runs]) else 1


if __name__ == "__main__":
    sys.exit(main())
