"""The `posthaste` binary. Producers need no library: they enqueue with SQL."""

from pathlib import Path


def find_posthaste_bin() -> str:
    """Returns the path of the binary."""
    return str(Path(__file__).resolve().parent / "bin" / "posthaste")
