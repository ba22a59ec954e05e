"""Prints the licences of the crates in the binary with all destinations, for this platform. Run it in the checkout."""

import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

HEADER = """\
The posthaste binary contains the following software. Wheels and macOS builds also contain OpenSSL, which is
copyright The OpenSSL Project Authors and licensed under Apache-2.0 (see LICENSE-APACHE).
"""
PREFIXES = ("LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE")


def cargo(arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments.split(), "--locked", "--quiet"], encoding="utf-8")


def licence_texts(crate: Path) -> set[str]:
    """Reads one level down too, where crates keep the C libraries that they bundle."""
    paths = [*crate.glob("*"), *crate.glob("*/*")]
    files = [path for path in paths if path.name.upper().startswith(PREFIXES) and path.is_file()]
    return {path.read_text("utf-8", "replace").strip("\n") for path in files}


def main() -> None:
    tree = cargo("tree --package posthaste-cli --features full --edges normal,no-proc-macro --prefix none")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(cargo("metadata --format-version 1 --features posthaste-cli/full"))["packages"]
    lines = [HEADER]
    crates_by_text: dict[str, list[str]] = defaultdict(list)
    for package in packages:
        crate = f"{package['name']} v{package['version']}"
        if crate in linked and package["source"]:
            lines.append(f"{crate}: {package['license']}")
            for text in sorted(licence_texts(Path(package["manifest_path"]).parent)):
                crates_by_text[text].append(crate)
    for text, crates in crates_by_text.items():
        lines += ["", "=" * 80, *crates, "=" * 80, "", text]
    sys.stdout.buffer.write("\n".join([*lines, ""]).encode())


if __name__ == "__main__":
    main()
