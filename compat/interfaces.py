"""Lists the names that scripts and clients depend on, one per line."""

import json
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Home

# A line of `routes` for one value of an enum in a response. The group names the field.
RESPONSE_VALUE = re.compile(r"((?:error|\S+ \S+ 2\w\w) \$\S*) = ")


def commands(home: Home, path: tuple[str, ...] = ()) -> Iterator[str]:
    page = home.text(*path, "--help")
    if "`overlane help --all` lists" in page:
        page = home.text("help", "--all")
    command = " ".join(("overlane", *path))
    yield command
    for flags in re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)", page, re.MULTILINE):
        yield from (f"{command} {flag}" for flag in flags if flag not in ("", "-h", "--help"))
    for values in re.findall(r"\[possible values: ([^]]+)]", page):
        yield from (f"{command} (value {value.strip()})" for value in values.split(","))
    section = page.partition("\nCommands:\n")[2].partition("\n\n")[0]
    for name in re.findall(r"^  ([a-z][\w-]*)", section, re.MULTILINE):
        if name != "help":
            yield from commands(home, (*path, name))


def routes(document: dict[str, Any]) -> Iterator[str]:
    """Fields are listed by route, because a request or response does not name its schema."""

    def fields(path: str, schema: dict[str, Any], parents: tuple[str, ...] = ()) -> Iterator[str]:
        name = schema.get("$ref", "").rpartition("/")[2]
        if name and name not in parents:
            yield from fields(path, document["components"]["schemas"][name], (*parents, name))
        for combinator in ("allOf", "anyOf", "oneOf"):
            for part in schema.get(combinator, ()):
                yield from fields(path, part, parents)
        types = schema.get("type", [])
        yield from (f"{path} {kind}" for kind in ([types] if isinstance(types, str) else types) if kind != "null")
        yield from (f"{path} = {value}" for value in schema.get("enum", ()))
        for field, child in schema.get("properties", {}).items():
            yield from fields(f"{path}.{field}", child, parents)
        for keyword in ("items", "additionalProperties"):
            if isinstance(schema.get(keyword), dict):
                yield from fields(f"{path}[]", schema[keyword], parents)

    for url, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {url}"
            yield route
            yield from (f"{route} {it['in']} {it['name']}" for it in operation.get("parameters", ()))
            for role, body in {"request": operation.get("requestBody", {}), **operation["responses"]}.items():
                prefix = f"{route} {role}" if role == "request" or role.startswith("2") else "error"
                for media_type, content in body.get("content", {}).items():
                    yield f"{prefix} {media_type}"
                    yield from fields(f"{prefix} $", content.get("schema", {}))


def new_enum_values(released: set[str], current: set[str]) -> set[str]:
    """The lines of `routes` that add a value to an enum which the release's responses already had."""
    enums = {match[1] for line in released if (match := RESPONSE_VALUE.match(line))}
    return {line for line in current - released if (match := RESPONSE_VALUE.match(line)) and match[1] in enums}


def metrics(home: Home) -> Iterator[str]:
    yield from re.findall(r"^# TYPE (\S+ \S+)", home.text("metrics"), re.MULTILINE)


def features(source: Path) -> Iterator[str]:
    for path in source.glob("crates/*/Cargo.toml"):
        manifest = tomllib.loads(path.read_text())
        crate, table = manifest["package"]["name"], manifest.get("features", {})
        yield crate
        yield from (f"{crate}/{feature}" for feature in table)
        yield from (f"{crate}/{feature} by default" for feature in table.get("default", ()))


def collect(home: Home, source: Path) -> dict[str, set[str]]:
    """`home` must be running."""
    document = json.loads(home.text("api", "--openapi"))
    return {
        "commands": set(commands(home)),
        "config-keys": {setting["key"] for setting in home.lines("config", "show")},
        "error-codes": {entry["code"] for entry in home.lines("explain")},
        "features": set(features(source)),
        "metrics": set(metrics(home)),
        "routes": set(routes(document)),
        "schemas": set(document["components"]["schemas"]),
    }
