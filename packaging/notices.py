"""Writes the licences of the third-party code in a binary, from the sources that cargo has downloaded."""

import argparse
import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
NOTICE_NAME = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
NOT_COMPILED = {"benches", "examples", "tests"}
MINGW_NOTICE = Path("/usr/share/doc/mingw-w64-common/copyright")
RULE = "=" * 79


def output(*command: str) -> str:
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, encoding="utf-8")
    if done.returncode:
        sys.exit(f"notices: `{' '.join(command)}` failed for the reason above")
    return done.stdout


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


def mit_licence(holders: str) -> str:
    text = read(ROOT / "LICENSE-MIT")
    return f"Copyright (c) {holders}\n\n{text[text.index('Permission is hereby granted') :]}"


def linked_crates(package: str, target: str) -> list[Any]:
    """`cargo metadata` alone would also list the crates that only tests and other packages enable."""
    options = [f"--package={package}", f"--target={target}", "--edges=normal,no-proc-macro", "--prefix=none"]
    linked = set(re.findall(r"^(\S+) v(\S+)", output("cargo", "tree", "--locked", *options), re.MULTILINE))
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={target}"))
    known = {(crate["name"], crate["version"]): crate for crate in metadata["packages"]}
    return [known[key] for key in sorted(linked) if known[key]["source"]]


def copyright_holders(crate: Any, folder: Path) -> str:
    sources = "\n".join(map(read, folder.glob("src/**/*.rs")))
    in_headers = sorted(set(re.findall(r"^// Copyright (.+)", sources, re.MULTILINE)))
    return "; ".join(in_headers or crate["authors"]) or f"The {crate['name']} authors"


def licences(crate: Any) -> list[str]:
    """Includes those of vendored code. A crate that ships no text gets the standard one of its licence."""
    folder = Path(crate["manifest_path"]).parent
    texts = []
    for path in sorted(folder.rglob("*")):
        parts = path.relative_to(folder).parts
        is_notice = any(NOTICE_NAME.match(part) for part in parts) and path.suffix != ".rs"
        if is_notice and path.is_file() and NOT_COMPILED.isdisjoint(parts):
            texts.append(read(path))
    if texts:
        return texts
    choices = re.split(r" OR |/", crate["license"] or "")
    if not any(" AND " in choice for choice in choices):
        if "Apache-2.0" in choices:
            return [read(ROOT / "LICENSE-APACHE")]
        if "MIT" in choices:
            return [mit_licence(copyright_holders(crate, folder))]
    sys.exit(f"notices: {crate['name']} ships no text for its licence {crate['license']}; add it to {__file__}")


def components(package: str, target: str) -> Iterator[tuple[str, str]]:
    """Yields each component's title with each of its licence texts."""
    yield "The Rust standard library (MIT OR Apache-2.0)", mit_licence("The Rust Project Contributors")
    if "-musl" in target:
        yield "musl (MIT)", mit_licence("2005-2020 Rich Felker and other contributors")
    if "-musl" in target or "-apple-" in target:
        yield "Zig's runtime library, if Zig linked the program (MIT)", mit_licence("Zig contributors")
    if target.endswith("-windows-gnu"):
        if MINGW_NOTICE.exists():
            yield "The MinGW-w64 runtime", read(MINGW_NOTICE)
        else:
            print(f"notices: {MINGW_NOTICE} is missing; add MinGW-w64's licence before you distribute", file=sys.stderr)
    for crate in linked_crates(package, target):
        for text in licences(crate):
            yield f"{crate['name']} {crate['version']} ({crate['license']})", text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=Path, help="the file to write")
    parser.add_argument("--package", default="overlane-node", help="the binary's crate; %(default)s by default")
    parser.add_argument("--target", help="the binary's target triple; this machine's by default")
    arguments = parser.parse_args()
    target = arguments.target or output("rustc", "--print=host-tuple").strip()
    titles: dict[str, set[str]] = defaultdict(set)
    # Many copies of a licence differ only in white space.
    first_copies: dict[str, str] = {}
    for title, text in components(arguments.package, target):
        titles[first_copies.setdefault(" ".join(text.split()), text)].add(title)
    lines = [f"Overlane for {target} contains the software below. Each licence follows the components that use it."]
    for text, users in titles.items():
        lines += ["", RULE, *sorted(users), RULE, "", text]
    arguments.file.write_text("\n".join(lines) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
