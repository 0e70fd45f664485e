"""Runs the scenarios for each client, and prints the results as tables."""

import argparse
import os
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from group_scenarios import GROUPS_AND_FILES
from lock_scenarios import LOCK, LOCK_THROUGH_DAEMON
from room_scenarios import OLD_GUESTS, ROOM
from scenarios import DAEMON_LIBRARIES, EVERY_CLIENT, IN_A_TAB, Scenario
from stage import Site, Stage
from surroundings import BLOCKING_PYTHON, SURROUNDINGS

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


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/checks/conformance", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("scenario", nargs="*")
    parser.add_argument("--client", action="append", choices=[*CLIENTS, "tab"])
    parser.add_argument("--rust-worker", type=os.path.abspath)
    parser.add_argument("--old-guest", type=os.path.abspath)
    options = parser.parse_intermixed_args()
    if options.old_guest:
        OLD_GUESTS["old-Rust"] = options.old_guest
    clients, parts = options.client or CLIENTS, [part.replace(" ", "_") for part in options.scenario] or [""]
    rust_worker = options.rust_worker or str(Path(options.program).parent / "examples/conformance_worker")
    os.environ.update(OVERLANE_LINKS_PORTS="any", OVERLANE_LINKS_BIND="127.0.0.1")
    results: dict[tuple[Scenario, str], bool] = {}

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
    if not tables:
        parser.error("no scenario matches")
    if any("Rust" in columns or rows[0] in ROOM for _, rows, columns in tables) and not os.access(rust_worker, os.X_OK):
        parser.error(f"{rust_worker} is missing; build it with `cargo build --workspace --examples`")
    with ThreadPoolExecutor(len(CLIENTS) + len(LIBRARIES)) as pool:
        for column in [pool.submit(run, client, rows) for _, rows, columns in tables for client in columns]:
            column.result()
    for title, rows, columns in tables:
        print(f"{title:36}", *(f"{client:>8}" for client in columns))
        for row in rows:
            cells = ["ok" if results[row, client] else "FAILED" for client in columns]
            print(f"{row.__name__.replace('_', ' '):36}", *(f"{cell:>8}" for cell in cells))
        print()
    passed = sum(results.values())
    print(f"conformance: {passed} passed, {len(results) - passed} failed")
    return int(passed < len(results))


if __name__ == "__main__":
    sys.exit(main())
