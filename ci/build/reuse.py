"""Fails if a build would compile a crate again because it selects other features than the build that it should reuse."""

import json
import os
import subprocess
import sys

from selection import ROOT, build_arguments, package_arguments

# The features of each library, by its package and by whether it runs at build time.
Features = dict[tuple[str, bool], set[str]]


def features_of(arguments: list[str], workspace: str = ".") -> Features:
    command = ["cargo", "test", "--unit-graph", "-Zunstable-options", *arguments]
    graph = json.loads(subprocess.check_output(command, cwd=ROOT / workspace, env=os.environ | {"RUSTC_BOOTSTRAP": "1"}))

    features: Features = {}
    visited = set()
    pending = [(index, False) for index in graph["roots"]]
    while pending:
        index, at_build_time = pending.pop()
        unit = graph["units"][index]
        kind = unit["target"]["kind"][0]
        at_build_time = at_build_time or kind in ("custom-build", "proc-macro")
        if (index, at_build_time) in visited:
            continue

        visited.add((index, at_build_time))
        pending += [(dependency["index"], at_build_time) for dependency in unit["dependencies"]]
        if kind != "custom-build":
            features[unit["pkg_id"], at_build_time] = set(unit["features"])
    return features


def third_party(features: Features) -> Features:
    return {crate: names for crate, names in features.items() if crate[0].startswith("registry+")}


def main() -> None:
    default = features_of(build_arguments("default"))
    full = features_of(build_arguments("full"))
    # Features only accumulate, so the smallest selection stands for all.
    comparisons = {
        "a selection of the default build": (default, features_of(package_arguments("default", set()))),
        "a selection of the full build": (full, features_of(package_arguments("full", set()))),
        "the full build": (third_party(default), full),
        "the examples": (third_party(default), features_of(["--workspace"], "examples")),
    }

    differences = [
        f"{name}: {crate[0].rpartition('/')[2]} differs in {', '.join(sorted(first[crate] ^ second[crate]))}"
        for name, (first, second) in comparisons.items()
        for crate in sorted(first.keys() & second.keys())
        if first[crate] != second[crate]
    ]
    if differences:
        sys.exit("\n".join([*differences, "Enable these features in ci/build/test-deps/Cargo.toml."]))


if __name__ == "__main__":
    main()
