"""Runs the scenarios for each client, and prints the results as tables."""

import argparse
import os
import sys
import tempfile
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from group_scenarios import GROUPS_AND_FILES
from line import delayed_line
from lock_scenarios import LOCK, LOCK_THROUGH_DAEMON
from room_scenarios import ROOM
from scenarios import DAEMON_LIBRARIES, EVERY_CLIENT, IN_A_TAB, Scenario
from short_scenarios import INTERFACES, SHORT_PROGRAMS, ShortScenario
from stage import Site, Stage
from surroundings import BLOCKING_PYTHON, SURROUNDINGS
from team import Team, short_program

LIBRARIES = ["Python", "asyncio", "Node.js"]
CLIENTS = ["recv", "Rust", *LIBRARIES]
TABLES = [
    ("Every client", EVERY_CLIENT, CLIENTS),
    ("Libraries that call a daemon", DAEMON_LIBRARIES, LIBRARIES),
    ("Groups and files", GROUPS_AND_FILES, LIBRARIES),
    ("Remote objects, by owner", ROOM, ["Rust", *LIBRARIES]),
    ("Locks, by owner", LOCK, ["Rust", *LIBRARIES]),
    ("Locks across a daemon's restart", LOCK_THROUGH_DAEMON, LIBRARIES),
    ("Services, pipes and proxies", SURROUNDINGS, LIBRARIES),
    ("Blocking handlers", BLOCKING_PYTHON, ["Python"]),
    ("Tabs that share a node", IN_A_TAB, ["tab"]),
]
# They mostly wait for the line. On an overloaded machine, a node would take its server for absent.
SHORT_PROGRAMS_AT_ONCE = 4
Results = dict[tuple[Callable[..., None], str], bool]


def passes(site: Site, scenario: Scenario) -> bool:
    stage = Stage(site, scenario.__name__)
    try:
        if site.daemon.poll() is not None:
            site.start_daemon()
        scenario(stage)
        return True
    except Exception:
        print(f"== {site.client}: {scenario.__name__}\n{traceback.format_exc(2)}{stage.log()[-3000:]}", file=sys.stderr)
        return False
    finally:
        stage.close()


def run_short_programs(cells: list[tuple[ShortScenario, str]], program: str, rust_worker: str) -> Results:
    def run(cell: tuple[ShortScenario, str]) -> bool:
        scenario, client = cell
        short = short_program(client, rust_worker)
        with tempfile.TemporaryDirectory() as directory, Team(Path(directory), program, short, far) as team:
            try:
                scenario(team)
                return True
            except Exception:
                print(f"== {client}: {scenario.__name__}\n{traceback.format_exc(3)}{team.log()}", file=sys.stderr)
                return False

    with delayed_line() as far, ThreadPoolExecutor(SHORT_PROGRAMS_AT_ONCE) as pool:
        return dict(zip(cells, pool.map(run, cells), strict=True))


def print_table(title: str, rows: Sequence[Callable[..., None]], columns: list[str], results: Results) -> None:
    print(f"{title:36}", *(f"{client:>8}" for client in columns))
    for row in rows:
        cells = [{True: "ok", False: "FAILED", None: "-"}[results.get((row, client))] for client in columns]
        print(f"{row.__name__.replace('_', ' '):36}", *(f"{cell:>8}" for cell in cells))
    print()


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/checks/conformance", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("scenario", nargs="*")
    parser.add_argument("--client", action="append", choices=[*CLIENTS, "command", "HTTP", "tab"])
    parser.add_argument("--isolated", action="store_true", help="the suite has a network namespace of its own")
    parser.add_argument("--rust-worker", type=os.path.abspath)
    options = parser.parse_intermixed_args()
    clients = options.client or [*CLIENTS, "command", "HTTP"]
    parts = [part.replace(" ", "_") for part in options.scenario] or [""]
    rust_worker = options.rust_worker or str(Path(options.program).parent / "examples/conformance_worker")
    os.environ.update(OVERLANE_LINKS_PORTS="any", OVERLANE_LINKS_BIND="127.0.0.1")
    results: Results = {}

    def run(client: str, scenarios: list[Scenario]) -> None:
        with tempfile.TemporaryDirectory() as directory:
            site = Site(client, Path(directory).resolve() / "site", options.program, rust_worker)
            try:
                for scenario in scenarios:
                    results[scenario, client] = passes(site, scenario)
            finally:
                site.close()

    tables = []
    for title, scenarios, columns in TABLES:
        rows = [scenario for scenario in scenarios if any(part in scenario.__name__ for part in parts)]
        if rows and (columns := [client for client in columns if client in clients]):
            tables.append((title, rows, columns))
    short_rows = [row for row in SHORT_PROGRAMS if any(part in row.__name__ for part in parts)]
    short_cells = [(row, client) for row in short_rows for client in SHORT_PROGRAMS[row] if client in clients]
    if not tables and not short_cells:
        parser.error("no scenario matches")
    needs_rust = any("Rust" in columns or rows[0] in ROOM for _, rows, columns in tables)
    if (needs_rust or (short_rows and "Rust" in clients)) and not os.access(rust_worker, os.X_OK):
        parser.error(f"{rust_worker} is missing; build it with `cargo build --workspace --examples`")
    with ThreadPoolExecutor(len(CLIENTS) + len(LIBRARIES)) as pool:
        for column in [pool.submit(run, client, rows) for _, rows, columns in tables for client in columns]:
            column.result()
    for title, rows, columns in tables:
        print_table(title, rows, columns, results)
    if short_cells and options.isolated and os.access("/dev/net/tun", os.W_OK):
        results |= run_short_programs(short_cells, options.program, rust_worker)
        columns = [client for client in INTERFACES if client in clients]
        print_table("Over a delayed line", short_rows, columns, results)
    elif short_cells:
        print("skipped: the short programs need iproute2, /dev/net/tun, and root or user namespaces")
        if os.environ.get("CI") == "true":
            return 1
    passed = sum(results.values())
    print(f"conformance: {passed} passed, {len(results) - passed} failed")
    return int(passed < len(results))


if __name__ == "__main__":
    sys.exit(main())
