"""Turns the types in rustdoc's JSON output back into Rust source."""

from typing import Any

Json = dict[str, Any]
ItemPath = tuple[str, ...]

PRELUDE = {
    "AsRef", "Box", "Clone", "Copy", "Default", "Eq", "Fn", "FnMut", "FnOnce", "From", "Future", "Into",
    "IntoIterator", "Iterator", "Option", "Ord", "PartialEq", "PartialOrd", "Result", "Send", "Sized", "String",
    "Sync", "TryFrom", "Vec",
}  # fmt: skip
INFERRED = "_"


def tagged(value: Json | str) -> tuple[str, Any]:
    """Splits a serialized Rust enum into variant and content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def foreign_name(path: ItemPath) -> str:
    """Rustdoc reports where an item is defined, which is often a private module."""
    crate, name = path[0], path[-1]
    if crate in ("core", "alloc", "std"):
        if name in PRELUDE and path[1] not in ("io", "fmt"):
            return name
        depth = 4 if path[1] == "os" else 3 if path[2] in ("atomic", "mpsc") else 2
        return "::".join(("std", *path[1:depth], name))
    if crate == "tokio":
        return "::".join((*path[: 3 if path[1] == "sync" else 2], name))
    if crate in ("bytes", "serde_core", "serde_json", "zeroize"):
        module = "::de" if name == "DeserializeOwned" else ""
        return f"{crate.removesuffix('_core')}{module}::{name}"
    return INFERRED


class Printer:
    """Prints types of one crate. A type without a known public name is left to inference."""

    def __init__(self, crate: Json, names: dict[ItemPath, str], self_type: str = "Self", erase: bool = False) -> None:
        self.crate, self.names, self.self_type = crate, names, self_type
        # Inside an expression, lifetimes and `impl Trait` are inferred.
        self.erase = erase

    def path(self, path: Json) -> str:
        defined = tuple(self.crate["paths"].get(str(path["id"]), {"path": ["private"]})["path"])
        name = self.names.get(defined) or foreign_name(defined)
        return name if name == INFERRED else name + self.arguments(path.get("args"))

    def arguments(self, arguments: Json | None) -> str:
        if not arguments:
            return ""
        kind, inner = tagged(arguments)
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, inner['inputs']))}){self.returns(inner['output'])}"
        parts = []
        for kind, value in map(tagged, inner["args"]):
            if kind == "type":
                parts.append(self.type(value))
            elif kind == "const":
                parts.append(value["expr"])
            else:
                parts.append("'_" if self.erase else value)
        for constraint in inner["constraints"]:
            kind, value = tagged(constraint["binding"])
            binding = f" = {self.type(value['type'])}" if kind == "equality" else f": {self.bounds(value)}"
            parts.append(constraint["name"] + binding)
        return angled(parts)

    def returns(self, output: Json | None) -> str:
        return f" -> {self.type(output)}" if output else ""

    def trait(self, bound: Json) -> str:
        lifetimes = angled([parameter["name"] for parameter in bound["generic_params"]])
        prefix = "?" if bound.get("modifier") == "maybe" else f"for{lifetimes} " if lifetimes else ""
        return prefix + self.path(bound["trait"])

    def bounds(self, bounds: list[Json]) -> str:
        parts = map(tagged, bounds)
        return " + ".join(self.trait(it) if kind == "trait_bound" else it for kind, it in parts if kind != "use")

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic" | "primitive":
                return {"Self": self.self_type, "never": INFERRED}.get(inner, str(inner))
            case "tuple":
                return f"({', '.join(map(self.type, inner))}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                lifetime = f"{inner['lifetime']} " if inner["lifetime"] and not self.erase else ""
                target = self.type(inner["type"])
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{f'({target})' if ' + ' in target else target}"
            case "dyn_trait":
                lifetimes = [inner["lifetime"]] if inner["lifetime"] and not self.erase else []
                parts = [*map(self.trait, inner["traits"]), *lifetimes]
                return INFERRED if INFERRED in parts else "dyn " + " + ".join(parts)
            case "impl_trait":
                return INFERRED if self.erase else f"impl {self.bounds(inner)}"
            case "function_pointer":
                inputs = ", ".join(self.type(it) for _, it in inner["sig"]["inputs"])
                return f"fn({inputs}){self.returns(inner['sig']['output'])}"
            case "qualified_path":
                owner = self.type(inner["self_type"])
                if "generic" not in inner["self_type"]:
                    owner = f"<{owner} as {self.path(inner['trait'])}>"
                return f"{owner}::{inner['name']}{self.arguments(inner['args'])}"
        raise ValueError(f"unsupported kind of type in rustdoc JSON: {kind}")

    def generics(self, *scopes: Json, extra: tuple[str, ...] = ()) -> tuple[str, str]:
        """Merges scopes into one parameter list and one where clause."""
        parameters, predicates = list(extra), []
        for scope in scopes:
            for parameter in scope["params"]:
                name, (kind, inner) = parameter["name"], tagged(parameter["kind"])
                if kind == "const":
                    parameters.append(f"const {name}: {self.type(inner['type'])}")
                elif not inner.get("is_synthetic"):
                    bounds = self.bounds(inner["bounds"]) if kind == "type" else " + ".join(inner["outlives"])
                    parameters.append(f"{name}: {bounds}" if bounds else name)
            for kind, inner in map(tagged, scope["where_predicates"]):
                if kind == "bound_predicate":
                    predicates.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
                else:
                    predicates.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}")
        parameters.sort(key=lambda parameter: not parameter.startswith("'"))
        return angled(parameters), f" where {', '.join(predicates)}" if predicates else ""
