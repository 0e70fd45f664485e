"""Runs real nodes, records their metrics, and has promtool evaluate the alert rules on those records."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

RULES = Path(__file__).resolve().parents[3] / "ops/alerts.yml"
WAIT_S = 240

#: Longer than the `for` of every rule, and than the hour for which a loss is reported.
HELD_MINUTES = 90

Scrape = dict[str, float]


def until(what: str, condition: Callable[[], object]) -> None:
    """Polls until the condition holds."""
    deadline = time.monotonic() + WAIT_S
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting until {what}")
        time.sleep(1)


class Node:
    """A daemon with a home of its own."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.name = home.name
        self.environment: dict[str, str] = {}
        self.is_up = False

    def command(self, *words: str) -> list[str]:
        """The command line for this home."""
        return [os.environ["OVERLANE"], "--home", str(self.home), *words]

    def attempt(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail."""
        environment = {**os.environ, **self.environment}
        return subprocess.run(
            self.command(*words),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=environment,
            timeout=WAIT_S,
            check=False,
        )

    def run(self, *words: str) -> str:
        """Runs a command that must succeed, and returns its output."""
        done = self.attempt(*words)
        assert done.returncode == 0, f"{self.name}: {words[0]}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def start(self, *words: str) -> Node:
        """Starts the daemon in the background."""
        self.run("start", "--name", self.name, *words)
        self.is_up = True
        return self

    def stop(self) -> None:
        """Shuts the daemon down."""
        self.run("stop")
        self.is_up = False

    def send_signal(self, number: signal.Signals) -> None:
        """Kills, suspends or resumes the daemon."""
        os.kill(int((self.home / "overlane.lock").read_text()), number)
        self.is_up = number == signal.SIGCONT

    def fake_clock(self, offset: str, *, monotonic: bool = False) -> None:
        """Shifts the clock of processes that start from now on. A further call also steps theirs."""
        shift = self.home.with_suffix(".clock")
        draft = shift.with_suffix(".draft")
        draft.write_text(offset)
        draft.replace(shift)
        find = ["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"]
        self.environment = {
            "LD_PRELOAD": subprocess.check_output(find, text=True).strip(),
            "FAKETIME_TIMESTAMP_FILE": str(shift),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "0" if monotonic else "1",
            "NO_FAKE_STAT": "1",
        }

    def metric(self, series: str) -> float:
        """The sum of the series that begin with this text."""
        lines = self.run("metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(series))

    def has_problem(self, check: str) -> bool:
        """Whether the metrics list a problem of this check."""
        return self.metric(f'overlane_problems{{check="{check}"') > 0

    def assert_listed_everywhere(self, check: str, found: str) -> None:
        """The metrics, `health` and `doctor` all have the problem."""
        assert self.has_problem(check), check
        health = json.loads(self.attempt("health", "--json").stdout)["problems"]
        doctor = [json.loads(line) for line in self.attempt("doctor", "--json").stdout.splitlines()]
        for steps in (health, doctor):
            assert any(step.get("step") == check and found in step["found"] for step in steps), steps


def scrape(*nodes: Node) -> Scrape:
    """The series that Prometheus would store for these targets."""
    series = {}
    for node in nodes:
        target = f'job="overlane",instance="{node.name}"'
        series[f"up{{{target}}}"] = float(node.is_up)
        text = node.run("metrics") if node.is_up else ""
        for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text, re.MULTILINE):
            series[f"{name}{{{target},{labels}}}"] = float(value)
    return series


def assert_alerts(expected: set[str], *scrapes: Scrape) -> None:
    """Exactly these alerts, each written `NAME on NODE`, fire if each scrape lasts long enough for every rule."""
    inputs = []
    for name in sorted(set().union(*scrapes)):
        spans = [
            f"{scraped[name]:f}+0x{HELD_MINUTES - 1}" if name in scraped else f"stale _x{HELD_MINUTES - 1}"
            for scraped in scrapes
        ]
        inputs.append({"series": name, "values": " ".join(spans)})
    alerts = (alert.split(" on ") for alert in sorted(expected))
    question = {
        "expr": 'group by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1d]))',
        "eval_time": f"{len(scrapes) * HELD_MINUTES - 1}m",
        "exp_samples": [{"labels": f'{{alertname="{name}",instance="{node}"}}', "value": 1} for name, node in alerts],
    }
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [question]}
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}, file)
        file.flush()
        done = subprocess.run(["promtool", "test", "rules", file.name], capture_output=True, text=True, check=False)
    problems = {name for scraped in scrapes for name in scraped if name.startswith("overlane_problems")}
    assert done.returncode == 0, "\n".join([done.stdout + done.stderr, *sorted(problems)])
