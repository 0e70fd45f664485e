"""Generates docs/reference/limits.md from limits.template and the constants of the source. It needs no build.

In the template, `{core/wire/bounds NAME}` stands for the constant `NAME` in crates/core/src/wire/bounds.rs. A name in
lower case is a field of a struct literal, such as a default. The name's ending gives the unit.
"""

import argparse
import ast
import functools
import operator
import re
import sys
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TEMPLATE = Path(__file__).with_name("limits.template")
PAGE = ROOT / "docs/reference/limits.md"

OPERATORS: dict[type[ast.operator], Callable[[int, int], int]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.floordiv,
    ast.LShift: operator.lshift,
}
SIZES = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1_000_000, "MB"), (1 << 10, "KiB"), (1, "byte")]
DURATIONS = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second"), (1, "millisecond")]


@functools.cache
def definitions(file: Path) -> dict[str, str]:
    """The expression of each constant, and of each field that is set to a number. The first of a name counts."""
    text = file.read_text()
    found = re.findall(r"\bconst (\w+): \w+ =\s+([^;]+);", text) + re.findall(r"^ +([a-z_]+): (\d.*),$", text, re.M)
    return dict(reversed(found))


def imported(name: str, user: Path) -> Path:
    """The file that defines a constant: the only one in the user's crate, or else in `core`, or else in any crate."""
    for crate in (user.relative_to(ROOT).parts[1], "core", "*"):
        files = [file for file in ROOT.glob(f"crates/{crate}/src/**/*.rs") if name in definitions(file)]
        if len(files) == 1:
            return files[0]
    sys.exit(f"limits: {user} uses {name}, which has no single definition")


def value_of(name: str, file: Path) -> int:
    def evaluate(node: ast.expr) -> int:
        match node:
            case ast.Constant(value=int(number)):
                return number
            case ast.Name(id=other):
                return value_of(other, file if other in definitions(file) else imported(other, file))
            case ast.BinOp(left=left, op=op, right=right) if type(op) in OPERATORS:
                return OPERATORS[type(op)](evaluate(left), evaluate(right))
        sys.exit(f"limits: {name} in {file} is more than arithmetic")

    if not file.is_file() or name not in definitions(file):
        sys.exit(f"limits: {file} has no {name}; correct {TEMPLATE.name}")
    # Without its casts and paths, Rust's arithmetic is also Python's.
    expression = re.sub(r" as \w+|\w+::", "", definitions(file)[name])
    return evaluate(ast.parse(f"({expression})", mode="eval").body)


def in_units(value: int, units: list[tuple[int, str]]) -> str:
    size, unit = next((size, unit) for size, unit in units if value % size == 0)
    is_plural = unit.islower() and value != size
    return f"{value // size:,} {unit}{'s' if is_plural else ''}"


def figure(placeholder: re.Match[str]) -> str:
    crate, module, name = placeholder.groups()
    value = value_of(name, ROOT / "crates" / crate / "src" / f"{module}.rs")
    if name.upper().endswith("BYTES"):
        return in_units(value, SIZES)
    if name.endswith("_MS"):
        return in_units(value, DURATIONS)
    return f"{value:,}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="change nothing, and fail if the page is out of date")
    is_check = parser.parse_args().check
    page = re.sub(r"\{([\w-]+)/(\S+) (\w+)\}", figure, TEMPLATE.read_text())
    if "{" in page:
        sys.exit(f"limits: {TEMPLATE.name} has a malformed placeholder: {page[page.index('{') :].splitlines()[0]}")
    if not is_check:
        PAGE.write_text(page)
    elif PAGE.read_text() != page:
        sys.exit("limits: docs/reference/limits.md is out of date; run `python3 scripts/checks/lint.d/limits.py`")


if __name__ == "__main__":
    main()
