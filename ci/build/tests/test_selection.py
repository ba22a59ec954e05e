"""What ./test compiles for a selection of this workspace's tests."""

import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[1] / "selection.py"


def select(build, line):
    return subprocess.run([sys.executable, SCRIPT, build, *line.split()], capture_output=True, text=True)


def targets(build, line):
    return [word for word in select(build, line).stdout.split("\0") if word.startswith(("--lib", "--bin", "--test="))]


@pytest.mark.parametrize(
    ("build", "line", "expected"),
    [
        ("default", "-p posthaste-sqlite", ["--lib", "--test=sqlite"]),
        ("default", "--package=posthaste-sql* --lib", ["--lib"]),
        ("default", "-p posthaste-sqlite --max-fail 1234567", ["--lib", "--test=sqlite"]),
        ("default", "-p posthaste-sqlite a_rollback_leaves_nothing", ["--test=sqlite"]),
        ("default", "a_poison_message_is_dead_lettered_without --no-capture", ["--test=relay"]),
        ("default", "-j 1 -- --exact databases::admin::status_counts_each_state::on_sqlite", ["--test=cli"]),
        ("default", "admin::status_counts_each_state::on_mariadb", ["--test=cli"]),
        ("default", "-p posthaste-kafka -p posthaste-sqlite", []),
        ("full", "-p posthaste-kafka -p posthaste-sqlite", ["--lib", "--test=kafka", "--test=sqlite"]),
        ("default", "-p posthaste --test=trace", []),
        ("all", "-p posthaste --test=trace", ["--test=trace"]),
        ("default", "--all-features releases::wire", []),
    ],
)
def test_only_targets_that_can_match_are_built(build, line, expected):
    assert targets(build, line) == expected


def test_a_filterset_stays_within_the_named_crate():
    result = select("default", "-p posthaste-sqlite -E test(a) -E test(b)")
    assert "(package(=posthaste-sqlite)) & (test(a) | test(b))" in result.stdout


@pytest.mark.parametrize("build", ["default", "full", "all"])
def test_an_unknown_name_builds_nothing(build):
    assert select(build, "no_test_has_this_name").returncode == 4


def test_an_unknown_crate_is_named():
    result = select("default", "-p posthaste-oracle")
    assert result.returncode == 2
    assert "unknown crate: posthaste-oracle" in result.stderr
