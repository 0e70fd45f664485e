"""Reduces the code that uses a release's Rust API to what no earlier release checks.

Invariant: every import and check of the whole code is in the result, or in the code of an earlier release. Checks are
compared by the public paths that they use, because an alias such as `Config2` differs between releases.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

MODULE = re.compile(r"^use (\S+)::\{(.*)\};$(?:\nasync fn .*\n((?s:.*?))^\}$)?", re.MULTILINE)
# Only the implementation of a trait has several lines.
CHECK = re.compile(r"^\{ struct Mine(?s:.*?)^\} \}$|^.+$", re.MULTILINE)
# A name that may be imported: not a lifetime, a later segment of a path, a method's declaration or a field.
NAME = re.compile(r"(?<!::)(?<!')(?<!fn )\b(?![a-z]\w*: )[A-Za-z]\w*")
# These checks hold for each member of their list alone. The groups are the start, the list and the end.
OPEN_LISTS = (
    re.compile(r"(implements!\(.*?: )(.*)(\);)"),
    re.compile(r"(fields!\(.*? \{)(.*)(\}\);)"),
    re.compile(r"(variants!\(.*?: )(.*)(; _\);)"),
)


class Import(NamedTuple):
    text: str
    path: str
    alias: str


class Module(NamedTuple):
    path: str
    imports: list[Import]
    checks: list[str]


def split(check: str) -> tuple[str, list[str], str]:
    """The start, the independent members and the end of a check. Most checks are their own only member."""
    for pattern in OPEN_LISTS:
        if found := pattern.fullmatch(check):
            members: list[str] = []
            depth = 0
            for piece in found[2].split(", "):
                members.append(f"{members.pop()}, {piece}" if depth else piece)
                depth += sum(map(piece.count, "<([{")) - sum(map(piece.count, ">)]}")) + piece.count("->")
            return found[1], members, found[3]
    return "", [check], ""


class Code:
    """The output of `rust_api.py`, whole or reduced."""

    def __init__(self, text: str) -> None:
        self.modules = []
        for path, names, body in MODULE.findall(text):
            imports = [Import(name, f"{path}::{name.split()[0]}", name.split()[-1]) for name in names.split(", ")]
            self.modules.append(Module(path, imports, CHECK.findall(body)))
        self.paths = {item.alias: item.path for module in self.modules for item in module.imports}

    def resolve(self, check: str) -> str:
        """Replaces each alias with its path."""

        def path_of(name: re.Match[str]) -> str:
            is_variant = "variants!" in check[: name.start()] and check.startswith(" {", name.end())
            return name[0] if is_variant else self.paths.get(name[0], name[0])

        return NAME.sub(path_of, check)

    def facts(self) -> Iterator[str]:
        for module in self.modules:
            yield from (item.path for item in module.imports)
            for start, members, end in map(split, module.checks):
                yield from (self.resolve(start + member + end) for member in members)

    def new_checks(self, module: Module, known: set[str]) -> Iterator[str]:
        for start, members, end in map(split, module.checks):
            if added := [member for member in members if self.resolve(start + member + end) not in known]:
                yield start + ", ".join(added) + end


def additions(whole: str, earlier: list[str]) -> Iterator[str]:
    """Yields the new imports and checks, and the older imports that those checks need."""
    code, known = Code(whole), {fact for text in earlier for fact in Code(text).facts()}
    modules = [module._replace(checks=list(code.new_checks(module, known))) for module in code.modules]
    used = {name for module in modules for check in module.checks for name in NAME.findall(check)}
    for module in modules:
        if imports := [item.text for item in module.imports if item.path not in known or item.alias in used]:
            yield f"use {module.path}::{{{', '.join(imports)}}};"
        if module.checks:
            yield from (f"async fn {module.path.replace('::', '_')}() {{ return;", *module.checks, "}")
