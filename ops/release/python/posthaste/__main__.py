"""The `posthaste` script and `python -m posthaste`."""

import os
import sys

from . import find_posthaste_bin


def main() -> None:
    """Replaces this process with the binary, which therefore receives its signals and sets its exit code."""
    binary = find_posthaste_bin()
    os.execv(binary, [binary, *sys.argv[1:]])


if __name__ == "__main__":
    main()
