"""Prints Rust code that uses every public item of a release, given its rustdoc JSON files.

The macros in the output are defined in crates/node/tests/released_api.rs.
"""

import json
import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from rust_syntax import PRELUDE, ItemPath, Json, Printer, angled, tagged

# Unstable traits, and auto traits that change with any private field.
UNCHECKED_TRAITS = re.compile(r"\b(_|Freeze|StructuralPartialEq|TrivialClone|\w*Unpin|\w*UnwindSafe|Drop)\b")
TYPE_KINDS = ("struct", "enum", "trait", "type_alias")


def is_hidden(item: Json | None) -> bool:
    """Hidden items are not recorded. The JSON has them because a public item may be defined in a hidden module."""
    return item is not None and "doc(hidden)" in str(item["attrs"])


class Workspace:
    """Follows re-exports from one crate into another."""

    def __init__(self, crates: list[Json]) -> None:
        self.definitions = {
            (it["kind"], *it["path"]): (crate, crate["index"][item_id])
            for crate in crates
            for item_id, it in crate["paths"].items()
            if it["crate_id"] == 0 and item_id in crate["index"]
        }

    def resolve(self, crate: Json, item_id: int) -> tuple[Json, Json | None]:
        if item := crate["index"].get(str(item_id)):
            return crate, item
        summary = crate["paths"][str(item_id)]
        return self.definitions.get((summary["kind"], *summary["path"]), (crate, None))

    def exports(self, crate: Json, module: Json, prefix: str) -> Iterator[tuple[str, str, Json, Json | None]]:
        """Yields module, name, defining crate and item. The item is None if it is not followed."""
        for child in module["inner"]["module"]["items"]:
            owner, item = self.resolve(crate, child)
            if not item or is_hidden(item):
                continue
            name = item["name"]
            if use := item["inner"].get("use"):
                name, (owner, item) = use["name"], self.resolve(crate, use["id"])
                if is_hidden(item):
                    continue
                if use["is_glob"]:
                    assert item, f"{use['source']} is outside the workspace"
                    yield from self.exports(owner, item, prefix)
                    continue
                if item and item["id"] == owner["root"] and item["name"] == name:
                    item = None  # A whole crate under its own name.
            if item and "module" in item["inner"]:
                yield from self.exports(owner, item, f"{prefix}::{name}")
            else:
                yield prefix, name, owner, item


def type_parameters(generics: Json) -> list[str]:
    return [it["name"] for it in generics["params"] if "lifetime" not in it["kind"]]


class Checks:
    """Generates the statements that use one item, which is in scope as `name`."""

    def __init__(self, crate: Json, names: dict[ItemPath, str], name: str) -> None:
        self.crate, self.names, self.name = crate, names, name
        self.exact, self.erased = Printer(crate, names), Printer(crate, names, name, erase=True)

    def items(self, ids: list[int | None]) -> list[Json]:
        items = (self.crate["index"][str(it)] for it in ids if it is not None)
        return [item for item in items if not is_hidden(item)]

    def all(self, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        if kind == "function":
            yield self.call(self.name, inner, "Self", [])
        elif kind in ("constant", "static"):
            yield f"let _: {self.erased.type(inner['type'])} = {self.name};"
        elif kind == "trait":
            yield from self.trait(inner)
        elif kind in ("struct", "enum"):
            yield from self.shape(item)
            yield from self.impls(inner)

    def fields(self, item: Json) -> tuple[str, bool]:
        """The public fields, and whether a struct literal can list them all."""
        kind, inner = tagged(tagged(item["inner"])[1]["kind"])
        ids = inner if kind == "tuple" else inner["fields"] if inner else []
        private = len(self.items(ids)) < len(ids) or bool(kind != "tuple" and inner and inner["has_stripped_fields"])
        fields = (f"{it['name']}: {self.erased.type(it['inner']['struct_field'])}" for it in self.items(ids))
        return ", ".join(fields), not private and "non_exhaustive" not in item["attrs"]

    def shape(self, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        parameters = type_parameters(inner["generics"])
        own = self.name + angled(parameters)
        if kind == "struct":
            fields, complete = self.fields(item)
            if not fields and not complete:
                return
            check = f"{'literal' if complete else 'fields'}!({own}, {self.name} {{{fields}}});"
        else:
            shown = self.items(inner["variants"])
            variants = ", ".join(f"{it['name']} {{{self.fields(it)[0]}}}" for it in shown)
            is_open = "non_exhaustive" in item["attrs"] or len(shown) < len(inner["variants"])
            check = f"variants!({own}, {self.name}: {variants}{'; _' * is_open});"
        declared, where = self.exact.generics(inner["generics"])
        yield f"{{ fn f{declared}(){where} {{ {check} }} }}" if parameters else check

    def impls(self, definition: Json) -> Iterator[str]:
        traits: dict[str, list[str]] = defaultdict(list)
        for block in (it["inner"]["impl"] for it in self.items(definition["impls"])):
            if block["blanket_impl"] or block["is_negative"]:
                continue
            owner = self.exact.type(block["for"])
            if block["trait"]:
                trait = self.exact.path(block["trait"])
                text = re.sub(r"'\w+|&(?!')", lambda it: "&'static " if it[0] == "&" else "'static", f"{owner}|{trait}")
                if not type_parameters(block["generics"]) and not UNCHECKED_TRAITS.search(text):
                    owner, trait = text.split("|")
                    traits[owner].append(trait)
                continue
            prefix = self.erased.type(block["for"]).replace("<", "::<", 1)
            for member in self.items(block["items"]):
                kind, inner = tagged(member["inner"])
                if kind == "function":
                    yield self.call(f"{prefix}::{member['name']}", inner, owner, [block["generics"]])
                else:
                    yield self.constant(f"{prefix}::{member['name']}", inner, block["generics"])
        for owner, implemented in traits.items():
            yield f"implements!({owner}: {', '.join(sorted(implemented))});"

    def constant(self, path: str, constant: Json, scope: Json, extra: tuple[str, ...] = ()) -> str:
        erased = Printer(self.crate, self.names, "This" if extra else self.name, erase=True)
        check = f"let _: {erased.type(constant['type'])} = {path};"
        declared, where = self.exact.generics(scope, extra=extra)
        return f"{{ fn f{declared}(){where} {{ {check} }} }}" if declared else check

    def call(self, path: str, function: Json, owner: str, scopes: list[Json], extra: tuple[str, ...] = ()) -> str:
        exact = Printer(self.crate, self.names, owner)
        erased = Printer(self.crate, self.names, re.sub(r"'\w+", "'_", owner), erase=True)
        scopes, signature = [*scopes, function["generics"]], function["sig"]
        inputs = [it for _, it in signature["inputs"]]
        output = erased.type(signature["output"]) if signature["output"] else "()"
        suffix = ".await" * function["header"]["is_async"]
        if not extra and not any(map(type_parameters, scopes)):
            return f"call!({path}, ({', '.join(map(erased.type, inputs))}){suffix} -> {output});"
        declared, where = exact.generics(*scopes, extra=extra)
        explicit = angled([it for it in type_parameters(function["generics"]) if not it.startswith("impl ")])
        types = {f"a{index}": exact.type(it) for index, it in enumerate(inputs)}
        named = {name: it for name, it in types.items() if not re.search(r"(?<!')\b_\b", it)}
        parameters = ", ".join(f"{name}: {it}" for name, it in named.items())
        arguments = ", ".join(name if name in named else "any()" for name in types)
        body = f"let _: {output} = {path}{'::' * bool(explicit)}{explicit}({arguments}){suffix};"
        return f"{{ {'async ' * bool(suffix)}fn f{declared}({parameters}){where} {{ {body} }} }}"

    def trait(self, trait: Json) -> Iterator[str]:
        """Calls every method, and implements the trait with the required items only."""
        bound = self.name + angled([it["name"] for it in trait["generics"]["params"]])
        extra, required = (f"This: {bound}",), []
        for member in self.items(trait["items"]):
            name, (kind, inner) = member["name"], tagged(member["inner"])
            path = f"<This as {bound}>::{name}"
            if kind == "assoc_const":
                yield self.constant(path, inner, trait["generics"], extra)
                if inner["value"] is None:
                    required.append(f"const {name}: {self.exact.type(inner['type'])} = loop {{}};")
                continue
            declared, where = self.exact.generics(inner["generics"])
            if kind == "assoc_type":
                required.append(f"type {name}{declared} = {path}{declared}{where};")
                continue
            yield self.call(path, inner, "This", [trait["generics"]], extra)
            if not inner["has_body"]:
                inputs = (f"{it if it == 'self' else '_'}: {self.exact.type(of)}" for it, of in inner["sig"]["inputs"])
                returns = self.exact.returns(inner["sig"]["output"])
                body = "async { any() }" if "impl Future" in returns else "any()"
                keyword = "async fn" if inner["header"]["is_async"] else "fn"
                required.append(f"{keyword} {name}{declared}({', '.join(inputs)}){returns}{where} {{ {body} }}")
        declared, _ = self.exact.generics(trait["generics"], extra=extra)
        supertraits = self.exact.bounds(trait["bounds"])
        if "_" not in supertraits.split():  # A private supertrait seals the trait.
            yield f"{{ struct Mine<T>(T); impl{declared} {bound} for Mine<This> where Self: {supertraits} {{"
            yield from (f"  {line}" for line in required)
            yield "} }"


def generate(crates: list[Json]) -> Iterator[str]:
    names: dict[ItemPath, str] = {}
    taken = PRELUDE | {"Mine", "This", "any", "f"}
    imports: dict[str, list[str]] = defaultdict(list)
    defined: dict[str, list[tuple[Json, str, Json]]] = defaultdict(list)
    workspace, seen = Workspace(crates), set()
    for exporter in crates:
        root = exporter["index"][str(exporter["root"])]
        for module, name, crate, item in workspace.exports(exporter, root, root["name"]):
            if not item or (id(crate), item["id"]) in seen:
                imports[module].append(f"{name} as _")
                continue
            seen.add((id(crate), item["id"]))
            alias, number = name, 1
            while alias in taken:
                number += 1
                alias = f"{name}{number}"
            taken.add(alias)
            imports[module].append(name if alias == name else f"{name} as {alias}")
            defined[module].append((crate, alias, item))
            if tagged(item["inner"])[0] in TYPE_KINDS:
                names[tuple(crate["paths"][str(item["id"])]["path"])] = alias
    yield "// @generated by compat/rust_api.py. An error here means that a released item changed: restore the item."
    for module, imported in imports.items():
        yield f"use {module}::{{{', '.join(imported)}}};"
        yield f"async fn {module.replace('::', '_')}() {{ return;"
        for crate, alias, item in defined[module]:
            yield from Checks(crate, names, alias).all(item)
        yield "}"


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: rust_api.py target/doc/overlane_*.json")
    print("\n".join(generate([json.loads(Path(path).read_text()) for path in sys.argv[1:]])))
