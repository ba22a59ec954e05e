"""Lists the public API of the published crates: cargo metadata | listing.py RUSTDOC_JSON_DIRECTORY

A compatible change only adds lines. Sets that must not grow share one line: the fields or variants of an exhaustive type, and the
required items of a trait. Items appear under their public paths and types under their bare names, so private modules can move.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

POINTERS = {"Arc", "Box", "Pin", "Rc"}
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def tagged(value):
    """Splits a serialized Rust enum into its tag and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


class Crate:
    def __init__(self, name: str) -> None:
        document = json.loads(Path(sys.argv[1], f"{name}.json").read_bytes())
        self.index, self.paths = document["index"], document["paths"]
        self.root = self.index[str(document["root"])]

    def items(self, ids):
        return [self.index[str(id)] for id in ids if str(id) in self.index]

    def path(self, path):
        segments = self.paths.get(str(path["id"]), {}).get("path") or path["path"].split("::")
        is_foreign = not segments[0].startswith("posthaste") and segments[0] not in ("std", "core", "alloc")
        prefix = segments[0] + "::" if is_foreign and str(path["id"]) in self.paths else ""
        return prefix + segments[-1] + self.show(path["args"])

    def join(self, nodes, separator=", "):
        return separator.join(map(self.show, nodes))

    def show(self, node):
        """Renders a type, a bound or a generic argument."""
        if node is None:
            return ""
        tag, it = tagged(node)
        match tag:
            case "generic" | "primitive" | "lifetime" | "outlives":
                return it
            case "type" | "equality":
                return self.show(it)
            case "const":
                return it["expr"]
            case "resolved_path":
                return self.path(it)
            case "trait_bound":
                return "?" * (it["modifier"] == "maybe") + self.path(it["trait"])
            case "angle_bracketed":
                parts = [self.show(argument) for argument in it["args"]]
                parts += [f"{each['name']} = {self.show(each['binding'])}" for each in it["constraints"]]
                return f"<{', '.join(parts)}>" if parts else ""
            case "parenthesized":
                return f"({self.join(it['inputs'])}) -> {self.show(it['output']) or '()'}"
            case "borrowed_ref":
                return "&" + (it["lifetime"] + " " if it["lifetime"] else "") + "mut " * it["is_mutable"] + self.show(it["type"])
            case "tuple":
                return f"({self.join(it)})"
            case "slice":
                return f"[{self.show(it)}]"
            case "array":
                return f"[{self.show(it['type'])}; {it['len']}]"
            case "impl_trait" | "constraint":
                return "impl " + self.join(it, " + ")
            case "use":
                return f"use<{', '.join(tagged(each)[1] for each in it)}>"
            case "dyn_trait":
                return "dyn " + " + ".join(filter(None, [self.path(each["trait"]) for each in it["traits"]] + [it["lifetime"]]))
            case "qualified_path":
                return f"{self.show(it['self_type'])}::{it['name']}{self.show(it['args'])}"
            case "function_pointer":
                return "fn" + self.signature(it["sig"])
            case "bound_predicate":
                return f"{self.show(it['type'])}: {self.join(it['bounds'], ' + ')}"
            case "lifetime_predicate":
                return f"{it['lifetime']}: {' + '.join(it['outlives'])}"
        sys.exit(f"listing.py cannot render this rustdoc node yet: {node}")

    def signature(self, sig):
        inputs = ("self: " * (name == "self") + self.show(type) for name, type in sig["inputs"])
        return f"({', '.join(inputs)}) -> {self.show(sig['output']) or '()'}"

    def generics(self, content):
        generics = content.get("generics", {"params": [], "where_predicates": []})
        parts = []
        for parameter in generics["params"]:
            kind, it = tagged(parameter["kind"])
            if not it.get("is_synthetic"):
                bounds = self.join(it.get("bounds", []), " + ") or self.show(it.get("type"))
                default = self.show(it["default"]) if kind == "type" else it.get("default")
                parts.append(parameter["name"] + f": {bounds}" * bool(bounds) + f" = {default}" * bool(default))
        parts += map(self.show, generics["where_predicates"])
        return f"<{', '.join(parts)}>" if parts else ""

    def members(self, path, ids):
        for item in self.items(ids):
            kind, it = tagged(item["inner"])
            if kind != "use":
                yield from self.lines(f"{path}::{item['name']}", item)
            elif not (target := self.index.get(str(it["id"]))):
                yield f"{path}::{it['name']} re-export"
                yield from self.moved(f"{path}::{it['name']}", it["source"])
            elif it["is_glob"]:
                content = tagged(target["inner"])[1]
                yield from self.members(path, content.get("items", content.get("variants")))
            else:
                yield from self.lines(f"{path}::{it['name']}", target)

    def moved(self, path: str, source: str) -> list[str]:
        """Lists an item that is re-exported from the root of the proxy crate, under the path that it was released with."""
        crate, _, name = source.partition("::")
        if crate != "posthaste_proxy":
            return []
        other = Crate(crate)
        uses = (each["inner"]["use"] for each in other.items(other.root["inner"]["module"]["items"]))
        (item,) = other.items(each["id"] for each in uses if each["name"] == name)
        return list(other.lines(path, item))

    def closed_set(self, path, item, what, ids, has_hidden):
        yield from self.members(path, ids)
        if not has_hidden and "non_exhaustive" not in item["attrs"]:
            yield f"{path} has exactly the {what} [{', '.join(sorted(each['name'] for each in self.items(ids)))}]"

    def implementations(self, path, ids):
        for item in self.items(ids):
            it = item["inner"]["impl"]
            if not it["trait"]:
                yield from self.members(path + self.generics(it), it["items"])
            elif not (it["blanket_impl"] or it["is_negative"] or self.path(it["trait"]) in UNSTABLE_TRAITS):
                header = f"{path} impl{self.generics(it)} {self.path(it['trait'])} for {self.show(it['for'])}"
                yield header
                yield from self.members(header, [each["id"] for each in self.items(it["items"]) if "assoc_type" in each["inner"]])

    def pointer_methods(self, path: str, implementations: list[int], required: list[str]) -> Iterator[str]:
        """Lists the methods that a trait gives to smart pointers, where they hide those of the value inside."""
        for item in self.items(implementations):
            it = item["inner"]["impl"]
            pointer = self.show(it["for"]).partition("<")[0]
            if "generic" in it["for"]:
                pointer = "any type"
            elif pointer not in POINTERS:
                continue
            # Unlike the trait's items, its provided methods include those with #[doc(hidden)].
            for name in required + it["provided_trait_methods"]:
                yield f"{path}::{name} is a method of {pointer}"

    def lines(self, path, item):
        kind, it = tagged(item["inner"])
        match kind:
            case "module":
                yield from self.members(path, it["items"])
            case "function":
                qualifiers = "async " * it["header"]["is_async"] + "unsafe " * it["header"]["is_unsafe"]
                yield f"{path} {qualifiers}fn{self.generics(it)}{self.signature(it['sig'])}"
                if it["header"]["is_const"]:
                    yield f"{path} is const"
            case "struct" | "variant":
                yield f"{path} {kind}{self.generics(it)}"
                shape, fields = tagged(it["kind"])
                ids = fields["fields"] if isinstance(fields, dict) else fields or []
                has_hidden = fields["has_stripped_fields"] if isinstance(fields, dict) else None in ids
                yield from self.closed_set(path, item, f"{shape} fields", ids, has_hidden)
                yield from self.implementations(path, it.get("impls", []))
            case "enum":
                yield f"{path} enum{self.generics(it)}"
                yield from self.closed_set(path, item, "variants", it["variants"], it["has_stripped_variants"])
                yield from self.implementations(path, it["impls"])
            case "trait":
                required = sorted(each["name"] for each in self.items(it["items"]) if is_required(each))
                yield f"{path} trait{self.generics(it)}: {self.join(it['bounds'], ' + ')} requires [{', '.join(required)}]"
                if it["is_dyn_compatible"]:
                    yield f"{path} is dyn compatible"
                yield from self.members(path, it["items"])
                yield from self.implementations(path, it["implementations"])
                yield from self.pointer_methods(path, it["implementations"], required)
            case "struct_field":
                yield f"{path} field {self.show(it)}"
            case "constant" | "static" | "assoc_const" | "type_alias" | "assoc_type":
                yield f"{path} {kind}{self.generics(it)} {self.show(it['type']) or self.join(it['bounds'], ' + ')}".rstrip()
            case _:
                yield f"{path} {kind}"


def is_required(trait_item):
    kind, it = tagged(trait_item["inner"])
    return not it[{"function": "has_body", "assoc_type": "type", "assoc_const": "value"}[kind]]


def main():
    lines = set()
    for package in json.load(sys.stdin)["packages"]:
        for target in package["targets"]:
            if "lib" in target["kind"] and package["publish"] != []:
                name = target["name"]
                crate = Crate(name)
                lines.update(crate.lines(name, crate.root))
                lines.update(f"{name} feature {feature}" for feature in package["features"])
    print(*sorted(lines), sep="\n")


if __name__ == "__main__":
    main()
