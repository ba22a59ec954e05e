"""A failure on either side of the schedule fails the run."""

import subprocess
from pathlib import Path

import pytest

SCRIPT = """
set -Eeuo pipefail
. ci/runner/steps.sh
. ci/runner/schedule.sh
scratch=$0 failing=$1
trap stop_background EXIT
compile() { :; }
run_part() {
  step "$1"
  [ "$1" != "$failing" ]
  echo "passed $1"
}
run_parts "${@:2}"
"""
PARTS = ["lints", "extended", "api", "browser", "kafka"]


def run(directory, failing):
    command = ["bash", "-c", SCRIPT, directory, failing, *PARTS]
    return subprocess.run(command, cwd=Path(__file__).parents[3], capture_output=True, text=True)


def test_each_part_runs_once(tmp_path):
    result = run(tmp_path, "none")
    assert result.returncode == 0
    assert [result.stdout.count(f"passed {part}") for part in PARTS] == [1] * len(PARTS)


@pytest.mark.parametrize("part", PARTS)
def test_a_failed_part_fails_the_run(tmp_path, part):
    result = run(tmp_path, part)
    assert result.returncode == 1
    assert "passed kafka" not in result.stdout
