"""Prints the Python client's reference page from its signatures and docstrings."""

import ast
import itertools
import re
from collections.abc import Iterator
from pathlib import Path

SOURCES = Path(__file__).parents[3] / "clients/python/src/overlane"
FIRST = ["Node", "AsyncNode", "NodeOptions", "ConsumeOptions", "Consumer", "AsyncConsumer", "Message"]
FIRST += ["Group", "AsyncGroup", "Subscription", "AsyncSubscription"]
FIRST += ["Live", "AsyncLive", "LiveListener", "AsyncLiveListener", "LiveMessage"]
FIRST += ["GroupLive", "AsyncGroupLive", "Presence", "AsyncPresence", "PresenceChange"]
FIRST += ["Object", "Call", "Objects", "AsyncObjects", "Remote", "AsyncRemote", "Method", "AsyncMethod"]
# Only the client creates these.
HANDLES = ("Consumer", "Group", "Subscription", "Live", "LiveListener", "Objects", "Remote", "Method")
LINE_MAX_CHARS = 100
INTRODUCTION = """# Python reference

`scripts/checks/lint references` generates this page from the package `overlane`.
The [Python guide](../guides/python.md) shows how to use it.
`Node` has every method of `AsyncNode` except `open`, and blocks instead of returning a coroutine."""

Function = ast.FunctionDef | ast.AsyncFunctionDef


def documented(body: list[ast.stmt]) -> Iterator[tuple[ast.stmt, str]]:
    """Pairs each statement with the string that follows it."""
    for statement, following in itertools.zip_longest(body, body[1:]):
        match following:
            case ast.Expr(ast.Constant(str(text))):
                yield statement, text
            case _:
                yield statement, ""


def code(source: str) -> str:
    return f"```python\n{source}\n```"


def signature(name: str, function: Function) -> str:
    result = f" -> {ast.unparse(function.returns)}" if function.returns and function.name != "__init__" else ""
    result = result.replace("'", "")
    if "property" in map(ast.unparse, function.decorator_list):
        return code(name + result.replace(" ->", ":"))
    parameters: list[str] = []
    arguments = re.sub(r": '(\w+)'", r": \1", ast.unparse(function.args)).replace("self, /", "self")
    for part in arguments.replace("=", " = ").split(", ")[1:]:
        if parameters and parameters[-1].count("[") > parameters[-1].count("]"):
            parameters[-1] += f", {part}"
        else:
            parameters.append(part)
    start = "await " * isinstance(function, ast.AsyncFunctionDef) + name
    line = f"{start}({', '.join(parameters)}){result}"
    lines = [f"{start}(", *(f"    {parameter}," for parameter in parameters), f"){result}"]
    return code(line if len(line) <= LINE_MAX_CHARS else "\n".join(lines))


def describe(definition: ast.ClassDef) -> Iterator[str]:
    yield ast.get_docstring(definition) or ""
    fields: list[str] = []
    for field, text in documented(definition.body):
        if isinstance(field, ast.AnnAssign) and not ast.unparse(field.target).startswith("_"):
            declaration = f"- `{ast.unparse(field.target)}: {ast.unparse(field.annotation)}`"
            fields.append(f"{declaration}: {text}" if text else declaration)
    yield "\n".join(fields)
    for method in (member for member in definition.body if isinstance(member, Function)):
        if method.name == "__init__" and not definition.name.endswith(HANDLES):
            yield signature(definition.name, method)
        elif not method.name.startswith("_"):
            yield f"### {definition.name}.{method.name}"
            yield signature(method.name, method)
            yield ast.get_docstring(method) or ""


def main() -> None:
    sections: dict[str, list[str]] = {}
    exported: list[str] = []
    for path in SOURCES.glob("*.py"):
        for statement, text in documented(ast.parse(path.read_text()).body):
            match statement:
                case ast.ClassDef(name):
                    sections[name] = list(describe(statement))
                case ast.Assign([ast.Name("__all__")], value):
                    exported = ast.literal_eval(value)
                case ast.Assign([ast.Name(name)]):
                    sections[name] = [code(ast.unparse(statement)), text]
    parts = [part for name in dict.fromkeys(FIRST + exported) for part in [f"## {name}", *sections[name]] if part]
    print(INTRODUCTION, *parts, sep="\n\n")


if __name__ == "__main__":
    main()
