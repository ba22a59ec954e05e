"""Narrows a build to the targets that can contain the selected tests, and keeps the build's features.

    selection.py default|full|all [--without FILTERSET] NEXTEST_ARGUMENT…

Prints the arguments for `cargo nextest run`, each followed by NUL. Exits with 4 if the build can add no such test.
"""

import argparse
import json
import re
import subprocess
import sys
from dataclasses import dataclass
from fnmatch import fnmatch
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NO_TESTS = 4

# Cargo resolves features for the selected packages. These two select those of the whole workspace, and have no
# library to test.
FEATURE_PACKAGES = {"posthaste-cli", "posthaste-test-deps"}

# Tests get their names from their own source, from the testkit's macros, and from the labels of the attributes.
TESTKIT = ROOT / "crates/posthaste-testkit/src"
TESTKIT_MACRO = re.compile(r"(_conformance|network_matrix|store_simulation)!")
ATTRIBUTE = re.compile(r"#\[(?:matrix|needs)\(([^]]*)")

SWITCHES = {"--no-capture", "--nocapture", "--no-fail-fast", "--fail-fast", "--no-run", "--release", "--exact", "--"}
OPTIONS_WITH_VALUE = {"-j", "--test-threads", "-P", "--profile", "--run-ignored", "--skip"}


@dataclass(frozen=True)
class Target:
    package: str
    # The Cargo option that selects it.
    option: str
    # Its directory, or its only file.
    source: Path
    requires_features: bool

    def may_contain(self, name: str) -> bool:
        text = read(self.source)
        labelled = re.findall(r"\w+", " ".join(ATTRIBUTE.findall(text)))
        text += "".join(f" on_{word} needs_{word}" for word in set(labelled))
        if TESTKIT_MACRO.search(text):
            text += read(TESTKIT)
        return all(segment in text for segment in name.split(":"))


@cache
def read(source: Path) -> str:
    files = source.rglob("*.rs") if source.is_dir() else [source]
    return "".join(file.read_text("utf-8") for file in files)


@cache
def workspace_targets() -> list[Target]:
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT)
    targets = []
    for package in json.loads(metadata)["packages"]:
        for target in package["targets"]:
            if not target["test"]:
                continue
            kind = target["kind"][0]
            option = "--lib" if kind == "lib" else f"--{kind}={target['name']}"
            file = Path(target["src_path"])
            source = file.parent if file.name in ("lib.rs", "main.rs") else file
            targets.append(Target(package["name"], option, source, "required-features" in target))
    return targets


def build_arguments(build: str) -> list[str]:
    script = '. ci/build/builds.sh; select_build "$0"; echo "${build[@]}"'
    return subprocess.check_output(["bash", "-c", script, build], cwd=ROOT, text=True).split()


def targets_of(build: str) -> list[Target]:
    """The targets in which a build can have tests that the smaller builds lack."""
    default = build_arguments("default")

    def is_included(target: Target) -> bool:
        is_optional = f"--exclude={target.package}" in default
        match build:
            case "default":
                return not is_optional and not target.requires_features
            case "full":
                return is_optional or target.package == "posthaste-cli"
            case _:
                return target.package == "posthaste"

    return [target for target in workspace_targets() if is_included(target)]


def test_names(arguments: list[str]) -> list[str]:
    """The name filters. The list is empty if a word could also be an option's value."""
    names = []
    for previous, word in zip(["", *arguments], arguments, strict=False):
        if word.startswith("-") or previous in OPTIONS_WITH_VALUE:
            continue
        if previous.startswith("-") and "=" not in previous and previous not in SWITCHES:
            return []
        names.append(word)
    return names


def parse(arguments: list[str]) -> tuple[argparse.Namespace, list[str]]:
    """Separates the options that select packages and targets from those that go to nextest unchanged."""
    parser = argparse.ArgumentParser(prog="./test", usage=argparse.SUPPRESS, add_help=False, allow_abbrev=False)
    parser.add_argument("-p", "--package", action="append", default=[])
    parser.add_argument("-E", "--filterset", "--filter-expr", action="append", default=[])
    parser.add_argument("--without")
    parser.add_argument("--exclude", action="append", default=[])
    parser.add_argument("--all-features", action="store_true")
    parser.add_argument("--lib", dest="targets", action="append_const", const="--lib")
    parser.add_argument("--bins", dest="targets", action="append_const", const="--bin=*")
    parser.add_argument("--bin", dest="targets", action="append", type="--bin={}".format)
    parser.add_argument("--test", dest="targets", action="append", type="--test={}".format)
    # These select everything, which is the default here.
    parser.add_argument("--workspace", "--all", "--tests", "--all-targets", action="store_true")
    options, others = parser.parse_known_args(arguments)

    known = sorted({target.package for target in workspace_targets()})
    for pattern in options.package:
        if not any(fnmatch(package, pattern) for package in known):
            parser.error(f"unknown crate: {pattern} (known: {' '.join(known)})")
    return options, others


def matches(name: str, patterns: list[str]) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns)


def candidates(build: str, options: argparse.Namespace) -> list[Target]:
    """The targets that the options select from this build."""
    optional = {target.package for target in targets_of("full")} - FEATURE_PACKAGES
    if options.all_features:
        targets = workspace_targets() if build == "all" else []
    elif any(matches(package, options.package) for package in optional):
        targets = targets_of("default") + targets_of("full") if build == "full" else []
    else:
        targets = targets_of(build)

    return [
        target
        for target in targets
        if matches(target.package, options.package or ["*"])
        and matches(target.option, options.targets or ["*"])
        and not matches(target.package, options.exclude)
    ]


def select(build: str, arguments: list[str]) -> list[str] | None:
    options, others = parse(arguments)
    names = test_names(others)
    targets = [target for target in candidates(build, options) if not names or any(map(target.may_contain, names))]
    if not targets:
        return None

    packages = {target.package for target in targets}
    filterset = " | ".join(f"package(={package})" for package in sorted(packages))
    if options.filterset:
        filterset = f"({filterset}) & ({' | '.join(options.filterset)})"
    if options.without:
        filterset = f"({filterset}) - ({options.without})"

    target_options = sorted({target.option for target in targets})
    return [*package_arguments(build, packages), *target_options, "-E", filterset, *others]


def package_arguments(build: str, packages: set[str]) -> list[str]:
    features = [word for word in build_arguments(build) if not word.startswith(("--workspace", "--exclude"))]
    if build == "all":
        packages = packages | {"posthaste"}
    return [f"--package={package}" for package in sorted(packages | FEATURE_PACKAGES)] + features


def main() -> None:
    arguments = select(sys.argv[1], sys.argv[2:])
    if arguments is None:
        sys.exit(NO_TESTS)
    print(*arguments, sep="\0", end="\0")


if __name__ == "__main__":
    main()
