"""The tables that come from the programs in `benches/`, and from the other scripts."""

import json
import re
import shutil
import statistics
from contextlib import ExitStack
from typing import Any

from .harness import REPOSITORY, Failure, Setup, folder, network, run, start
from .pages import Table, figure

SCRIPTS = REPOSITORY / "scripts/measurements"

# A median or mean, and the ends of its range.
Spread = tuple[float, float, float]


def with_range(spread: Spread, digits: int = 3) -> str:
    middle, low, high = (figure(value, digits) for value in spread)
    return f"{middle} ({low} to {high})"


def json_lines(output: str) -> list[Any]:
    return [json.loads(line) for line in output.splitlines()]


def version(server: str) -> str:
    found = re.search(r"\d+(\.\d+)+", run(server, "--version"))
    return found[0] if found else "of an unknown version"


def key_value_server() -> tuple[str, str]:
    """The name and program of the server that `end-to-end` chooses."""
    return ("Valkey", "valkey-server") if shutil.which("valkey-server") else ("Redis", "redis-server")


def end_to_end(setup: Setup, part: str, *options: object) -> list[Any]:
    with ExitStack() as stack:
        host, _ = network(stack, setup)
        programs = (setup.programs["end-to-end"], setup.programs["overlane"])
        common = ("--json", "--host", host.address, "--seconds", 1, "--runs", setup.size(3, 1))
        output = run(*host.prefix, *programs, "--only", part, *common, *options)
    return [line["figures"] for line in json_lines(output)]


def criterion(setup: Setup, bench: str, *options: object) -> dict[str, Spread]:
    """The rate of each benchmark that the options select, with its confidence interval."""
    with ExitStack() as stack:
        host, _ = network(stack, setup)
        results = folder(stack, setup)
        variables = {"CRITERION_HOME": results, "OVERLANE_BENCH_DIR": setup.work, "OVERLANE_BENCH_HOST": host.address}
        environment = (f"{name}={value}" for name, value in variables.items())
        run(*host.prefix, "env", *environment, setup.programs[bench], "--bench", "--noplot", *options)
        rates = {}
        for path in results.glob("**/new/benchmark.json"):
            benchmark = json.loads(path.read_text())
            mean = json.loads(path.with_name("estimates.json").read_text())["mean"]
            interval = mean["confidence_interval"]
            scale = benchmark["throughput"]["Elements"] * 1e9
            rates[benchmark["full_id"]] = (
                scale / mean["point_estimate"],
                scale / interval["upper_bound"],
                scale / interval["lower_bound"],
            )
    return rates


def node_times(setup: Setup) -> tuple[object, ...]:
    return ("--warm-up-time", setup.size(4, 0.1), "--measurement-time", setup.size(3, 0.1))


def messages(setup: Setup) -> Table:
    labels = ("1", "64, a request each", "64, batches", "4,096", "4,096 of 1 KiB", "256 of 16 KiB")
    name, server = key_value_server()
    rows = [
        [
            label,
            figure(row["overlane_per_s"][0]),
            f"{figure(row['overlane_ms'][0], 2)} ms",
            figure(row["redis_per_s"][0]),
            with_range(row["over_redis"], 2),
            f"{row['over_jetstream'][0]:.2f}",
            f"{row['over_floor'][0]:.2f}",
        ]
        for label, row in zip(labels, end_to_end(setup, "window"), strict=True)
    ]
    head = ("In flight", "Messages/s", "Median time", name, f"Over {name}", "Over JetStream", "Over the floor")
    return Table(head, rows, note=f"The servers are {name} {version(server)} and NATS {version('nats-server')}.")


def live_rate(setup: Setup) -> Table:
    (lone,) = end_to_end(setup, "live")
    streamed = criterion(setup, "admissions", *node_times(setup), "^live/")["live/messages"]
    nats = f"Core NATS {version('nats-server')}"
    rows = [
        ["Two daemons, 1 in flight", figure(lone["overlane_per_s"][0]), f"{lone['overlane_ms'][0]:.2f} ms"],
        [f"{nats}, 1 in flight", figure(lone["nats_per_s"][0]), f"{lone['nats_ms'][0]:.2f} ms"],
        ["Two nodes in one process, 32 in flight", with_range(streamed), ""],
    ]
    return Table(("Path", "Messages/s", "Median time"), rows)


def admissions(setup: Setup) -> Table:
    rates = criterion(setup, "admissions", *node_times(setup), "^admissions/node/(origins|two_strict_checks/1$)")
    yardstick = rates["admissions/node/two_strict_checks/1"]
    rows = []
    for origins, label in ((1, "1"), (200, "200, direct"), (4096, "4,096, relayed")):
        for function, signatures in (("origins", "Single"), ("origins_with_runs", "Runs")):
            rate = rates[f"admissions/node/{function}/{origins}"]
            rows.append([label, signatures, with_range(rate), f"{rate[0] / yardstick[0]:.2f}"])
    head = ("Origins", "Signatures", "Admissions/s", "Ratio")
    return Table(head, rows, 2, f"The yardstick reached {with_range(yardstick)} a second.")


def standalone(setup: Setup) -> Table:
    rates = criterion(setup, "standalone")
    yardstick = rates["admissions/standalone/two_strict_checks"][0]
    rows = []
    for function, senders, signatures, per_call in (
        ("runs", "1", "Runs", 512),
        ("runs", "1", "Runs", 64),
        ("single", "1", "Single", 512),
        ("single", "1", "Single", 64),
        ("single", "1", "Single", 1),
        ("senders_4096_runs", "4,096", "Runs", 512),
        ("senders_4096_single", "4,096", "Single", 512),
        ("senders_20000_single", "20,000", "Single", 512),
    ):
        rate = rates[f"admissions/standalone/{function}/{per_call}"][0]
        rows.append([senders, signatures, str(per_call), figure(rate), figure(rate / yardstick, 2)])
    head = ("Senders", "Signatures", "Requests per call", "Admissions/s", "Ratio")
    return Table(head, rows, 3, f"The yardstick reached {figure(yardstick)} a second.")


def lanes(setup: Setup) -> Table:
    rows = []
    for size, label in ((100, "100 B"), (1024, "1 KiB"), (16_384, "16 KiB")):
        output = run(setup.programs["lanes"], "--size", size, "--runs", setup.size(3, 1), "--seconds", 0.3)
        patterns = (
            rf"{size} lane +(\d+)",
            r"lane over bare, of \d+ pairs: (\S+ \(\S+ to [\d.]+)",
            r"lane: control round trips under load (\S+)",
            r"bare: control round trips under load (\S+)",
        )
        rate, ratio, loaded, bare = (re.findall(pattern, output)[0] for pattern in patterns)
        rows.append([label, figure(float(rate)), f"{ratio})", loaded, bare])
    head = ("Message", "Messages/s", "Lane over bare", "Control round trip, loaded over idle", "The same, bare")
    return Table(head, rows)


def reconciliation(setup: Setup) -> Table:
    items = setup.size("100000,300000,1000000", "5000")
    options = ("--differences", 1000, "--shapes", "symmetric,tail", "--message-bytes", 1 << 20, "--json")
    cases = json_lines(run(setup.programs["recon-bench"], "--items", items, *options))
    rows = []
    for case in sorted(cases, key=lambda case: (case["shape"], case["items"])):
        sides = (case["ours"], case["negentropy"])
        costs = (f"{figure(side['bytes'] / 1e3)} kB in {side['rounds']} rounds" for side in sides)
        shape = "The newest" if case["shape"] == "tail" else "Scattered"
        rows.append([f"{case['items']:,}", shape, *costs, f"{sides[0]['bytes'] / sides[1]['bytes']:.2f}"])
    return Table(("Items", "Differences", "`Limits::frugal`", "`negentropy` 0.5", "Ratio of bytes"), rows, 2)


def groups(setup: Setup) -> Table:
    posts = setup.size(50_000, 200)
    options = ("--json", "--rows", "rates,latency", "--posts", posts, "--latency-posts", posts)
    found = json.loads(run(SCRIPTS / "groups", setup.programs["overlane"], *options))["program"]
    rows = [
        ["A host posts, with `group post --lines`", f"{figure(found['host'])}/s"],
        ["A member posts, until the host has stored them", f"{figure(found['member'])}/s"],
        [f"A member catches up on {posts:,} posts", f"{figure(found['catch_up'])}/s"],
        ["A member reads its stored posts", f"{figure(found['read'])}/s"],
        ["Median latency to a following member", f"{figure(found['latency_ms'], 2)} ms"],
    ]
    return Table(("Measure", "Result"), rows)


def transfers(setup: Setup) -> Table:
    options = ("--json", "--quic", setup.programs["quic"], *setup.size((), ("--megabytes", 1)))
    output = run(SCRIPTS / "transfer", setup.programs["overlane"], "wide", "lossy", *options)
    labels = ("200 Mbit/s, 40 ms, 150 MB", "The same with 1 % loss each way")
    rows = []
    for label, row in zip(labels, json_lines(output), strict=True):
        rates = (row["results"].get(f"{subject}: MB/s") for subject in ("fetch", "quinn-cubic", "quinn-bbr"))
        rows.append([label, *(figure(statistics.median(rate)) if rate else "" for rate in rates)])
    return Table(("Path", "`fetch`, MB/s", "quinn with CUBIC", "quinn with BBR"), rows)


def backlog(setup: Setup) -> Table:
    rows = [
        [label, f"{figure(row['peak_memory_mb'])} MB", f"{figure(row['disk_full_mb'])} MB"]
        for label, row in zip(("Outbox", "Receive queue"), end_to_end(setup, "backlog"), strict=True)
    ]
    return Table(("A million messages wait in the", "Peak memory", "Disk"), rows)


def fleet(setup: Setup, *options: str) -> list[str]:
    """One column of the capacity table. The bench is stopped before its restarts, which take minutes."""
    phases = {}
    with ExitStack() as stack:
        host, _ = network(stack, setup)
        # The namespace of processes ends the collector together with the bench.
        isolated = (*host.prefix, "unshare", "--pid", "--kill-child", "--mount-proc")
        programs = (setup.programs["end-to-end"], setup.programs["overlane"])
        sizes = ("--runs", 1, "--leaves", setup.size(1000, 10), "--idle-seconds", setup.size(10, 1))
        bench = start(stack, *isolated, *programs, "--only", "fleet", "--json", *sizes, *options, stderr=None)
        for result in map(json.loads, bench.stdout or ()):
            phases[result["name"].partition(", ")[2]] = result["figures"]
            if "rate" in phases:
                return [
                    f"{figure(phases['enrolment']['linked_s'], 2)} s",
                    f"{figure(phases['idle']['memory_mb'])} MB",
                    f"{phases['idle']['core_percent']:.1f} %",
                    f"{figure(phases['send --all']['received_s'], 2)} s",
                    f"{figure(phases['rate']['all_per_s'][0])}/s",
                ]
    raise Failure("the fleet's bench ended early")


def capacity(setup: Setup) -> Table:
    labels = (
        "Until all are enrolled",
        "Resident memory of the idle collector",
        "Its share of a core",
        "Until all have a `send --all`",
        "100 messages from each at once",
    )
    rows = list(zip(labels, fleet(setup), fleet(setup, "--metered"), strict=True))
    return Table(("Measure", "Default leaves", "Metered leaves"), rows)
