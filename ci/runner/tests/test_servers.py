"""./test up and ./test down, in a copy of the scripts."""

import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


@pytest.fixture
def run(tmp_path):
    shutil.copytree(ROOT / "ci", tmp_path / "ci")
    shutil.copy(ROOT / "test", tmp_path)
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("POSTHASTE_")}

    def run(line, code=0):
        result = subprocess.run(line, shell=True, cwd=tmp_path, env=inherited, capture_output=True, text=True)
        assert result.returncode == code, result.stderr
        return result.stderr if code else result.stdout

    yield run
    run("./test down")


def listening(urls):
    def answers(port):
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", int(port))) == 0

    return [answers(port) for port in re.findall(r"127\.0\.0\.1:(\d+)", urls)]


def test_servers_are_kept_replaced_and_stopped(run):
    first = run("./test up postgres pooler")
    assert run("./test up postgres pooler") == first
    assert run("ls .test-servers/*/url").split() == [".test-servers/pooler/url", ".test-servers/postgres/url"]

    run('ci/servers/postgres halt "$(realpath .test-servers)/postgres" immediate')
    second = run("./test up postgres pooler")
    assert listening(second) == [True, True]
    assert run(second + 'psql -XAt "$POSTHASTE_TEST_POSTGRES_POOLER" -c "SELECT 7"') == "7\n"

    directory = Path(run("realpath .test-servers").strip())
    run("./test down")
    assert listening(second) == [False, False]
    assert not directory.exists()


def test_a_missing_server_names_the_remedy(run):
    assert "run ./test up first" in run("NEXTEST_ENV=variables ci/runner/setup mysql", code=1)


def test_a_given_server_is_used(run):
    given = "POSTHASTE_TEST_POSTGRES=postgres://user@127.0.0.1:1/db"
    assert run(f"{given} NEXTEST_ENV=variables ci/runner/setup postgres && cat variables") == given + "\n"


def test_wrong_arguments_change_nothing(run):
    assert "unknown server: postgress" in run("./test up postgress", code=2)
    assert "No servers are up" in run("./test down")

    urls = run("./test up postgres")
    assert "takes no arguments" in run("./test down mysql", code=2)
    assert "./test up" in run("./test down --help")
    assert listening(urls) == [True]
