"""What ./test shows and logs."""

import runpy
import subprocess
import sys
from pathlib import Path

SCRIPT = Path(__file__).parents[1] / "progress.py"
Progress = runpy.run_path(str(SCRIPT))["Progress"]
PASSED = b"        PASS [   0.010s] (1/9) crate test"


def test_passed_tests_are_thinned_out_but_failures_are_not():
    progress = Progress(0)
    assert sum(progress.shows(PASSED, 0) for _ in range(100)) == 30
    assert progress.shows(PASSED.replace(b"PASS", b"FAIL"), 0)
    assert progress.shows(PASSED, 5)
    assert not progress.shows(PASSED, 6)


def test_a_silent_step_is_named():
    progress = Progress(0)
    progress.shows(b"== default build", 10)
    assert progress.reminder(29) == b""
    assert progress.reminder(30) == b"-- still running after 20 s: default build\n"


def test_the_log_has_every_line_without_colours(tmp_path):
    lines = (PASSED + b"\n") * 100
    subprocess.run([sys.executable, SCRIPT, tmp_path / "log"], input=lines + b"\x1b[31munfinished \xff", check=True)
    assert (tmp_path / "log").read_bytes() == lines + b"unfinished \xff\n"
