"""Writes tables into the manual, and copies the figures that other pages quote."""

import dataclasses
import math
import re
from collections.abc import Sequence
from pathlib import Path

from .harness import REPOSITORY, Failure

MEASURING = "spec/measuring.md"
QUOTES = Path(__file__).with_name("quotes.tsv")


@dataclasses.dataclass(frozen=True)
class Table:
    head: Sequence[str]
    rows: Sequence[Sequence[str]]
    # The leading columns that hold no figures.
    labels: int = 1
    # A sentence below the table.
    note: str = ""

    def markdown(self, release: str, hardware: str) -> str:
        rule = "|" + "---|" * self.labels + "--:|" * (len(self.head) - self.labels)
        lines = [f"Release {release}, on {hardware}:", "", row_line(self.head), rule, *map(row_line, self.rows)]
        return "\n".join(lines + (["", self.note] if self.note else []))


def figure(value: float, digits: int = 3) -> str:
    """Rounds to significant digits."""
    if value == 0:
        return "0"
    rounded = float(f"{value:.{digits}g}")
    return f"{rounded:,.{max(0, digits - 1 - math.floor(math.log10(abs(rounded))))}f}"


def row_line(row: Sequence[str]) -> str:
    return "|" + "".join(f" {cell} |" if cell else " |" for cell in row)


def cells(line: str) -> list[str]:
    return [cell.strip() for cell in line.strip().removeprefix("|").removesuffix("|").split("|")]


def block(page: str, name: str) -> re.Match[str]:
    found = re.search(rf"<!-- table: {name} -->\n(.*?)\n\n<!-- end -->", page, re.DOTALL)
    if not found:
        raise Failure(f"{MEASURING} has no place for the table {name}")
    return found


def write(name: str, markdown: str) -> None:
    """Replaces a table of the manual, and the figures that quote it."""
    path = REPOSITORY / MEASURING
    page = path.read_text()
    start, end = block(page, name).span(1)
    path.write_text(page[:start] + markdown + page[end:])
    for line in QUOTES.read_text().splitlines():
        if not line.startswith("#"):
            file, label, table, row, column = line.split("\t")
            if table == name:
                quote(REPOSITORY / file, label, markdown, row, column)


def quote(path: Path, label: str, markdown: str, row: str, column: str) -> None:
    """Copies a cell without its range into the row `label` of a page. A third column there gets the release."""
    head, _, *rows = (line for line in markdown.splitlines() if line.startswith("|"))
    source = next(line for line in rows if line.startswith(f"| {row} |"))
    value = cells(source)[cells(head).index(column)].partition(" (")[0]
    caption = markdown.split()
    release = caption[1].rstrip(",")
    lines = path.read_text().split("\n")
    for number, line in enumerate(lines):
        if line.startswith(f"| {label} |"):
            lines[number] = row_line([label, value, release][: len(cells(line))])
    path.write_text(re.sub(r"figures are from \d+ cores", f"figures are from {caption[3]} cores", "\n".join(lines)))
