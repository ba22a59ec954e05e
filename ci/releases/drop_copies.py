"""Deletes the dumps of a release that have no format of their own: python3 ci/releases/drop_copies.py VERSION

A dump is a copy if an earlier one has the same schema and the same kinds of rows.
"""

import re
import sys
from pathlib import Path

RECORDS = Path(__file__).resolve().parents[2] / "crates/posthaste-cli/tests/cli/releases/released"

UUID = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"
# These parts of the routines and triggers differ between two installations.
INSTALLATION = re.compile(rf"{UUID}|posthaste table \d+|posthaste:adopted:[0-9a-f]{{8}}")
# Ids, hashes, times, durations and ports differ between two runs. A status has one digit, so it stays.
VARIABLE_VALUE = re.compile(rf"{UUID}|0x[0-9A-F]{{32}}\b|\b[0-9a-f]{{8}}\b|\d\d+(\.\d+)?")
ROW = re.compile(r"INSERT INTO \S+ .*VALUES ?\(.*\);$|\t\(.*\)[,;]$")
BINARY = re.compile(r"0x([0-9A-F]+)")


def as_text(binary: re.Match[str]) -> str:
    """MySQL's dumps have text such as a message's history in hexadecimal."""
    text = bytes.fromhex(binary[1]).decode("latin-1")
    return text if text.isascii() and text.isprintable() else binary[0]


def essence(file: Path) -> tuple[list[str], set[str]]:
    """Returns the lines of a file's schema, and its kinds of rows."""
    schema, rows = [], set()
    for line in file.read_text("utf-8").splitlines():
        if ROW.match(line):
            rows.add(VARIABLE_VALUE.sub("?", BINARY.sub(as_text, line)).rstrip(",;"))
        else:
            schema.append(INSTALLATION.sub("?", line))
    return schema, rows


def drop_copies(release: str) -> None:
    versions = [line.split()[0] for line in (RECORDS / "releases.txt").read_text("utf-8").splitlines()]
    earlier_versions = versions[: versions.index(release)]

    for file in sorted((RECORDS / release).iterdir()):
        candidates = (RECORDS / version / file.name for version in reversed(earlier_versions))
        previous = next(filter(Path.exists, candidates), None)
        if previous and essence(previous) == essence(file):
            print(f"{release}/{file.name} is a copy of {previous.relative_to(RECORDS)}")
            file.unlink()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    drop_copies(sys.argv[1])
