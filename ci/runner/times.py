"""Totals the times in nextest's reports by module, largest first: times.py target/reports/*.xml"""

import signal
import sys
from collections import defaultdict
from xml.etree import ElementTree

GROUPS = {"no_server", "databases", "brokers", "faults", "releases", "extended", "slow", "conformance"}


def module_of(test: str) -> str:
    """The path up to the first module that is not a group."""
    modules = test.split("::")[:-1]
    depth = next((index for index, name in enumerate(modules) if name not in GROUPS), len(modules))
    return "::".join(modules[: depth + 1])


def main() -> None:
    # Exit quietly if the output goes to `head`.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)

    times: defaultdict[str, list[float]] = defaultdict(list)
    for report in sys.argv[1:]:
        for case in ElementTree.parse(report).iter("testcase"):
            module = f"{case.attrib['classname']} {module_of(case.attrib['name'])}"
            times[module].append(float(case.get("time", 0)))

    print("seconds  tests  module")
    for module, seconds in sorted(times.items(), key=lambda entry: -sum(entry[1])):
        print(f"{sum(seconds):7.0f}  {len(seconds):5}  {module}")


if __name__ == "__main__":
    main()
