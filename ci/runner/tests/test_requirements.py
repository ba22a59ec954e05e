"""What ./test installs, advises and skips, on an imitated machine that has no servers."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
UTILITIES = """awk bash cat chmod cut df dirname env find flock grep head kill ln mkdir mktemp nproc paste ps realpath
    printenv rm sed setsid sort tail tr true uname xargs""".split()
URLS = {
    "postgres": "POSTHASTE_TEST_POSTGRES=postgres://postgres@127.0.0.1:1/postgres",
    "pooler": "POSTHASTE_TEST_POSTGRES_POOLER=postgres://postgres@127.0.0.1:1/postgres",
    "mysql": "POSTHASTE_TEST_MYSQL=mysql://root@127.0.0.1:1/mysql",
    "mariadb": "POSTHASTE_TEST_MARIADB=mysql://root@127.0.0.1:1/mysql",
    "rabbitmq": "POSTHASTE_TEST_RABBITMQ=amqp://127.0.0.1:1",
    "emulators": "POSTHASTE_TEST_CLOUD=127.0.0.1:1",
}
ALL_GIVEN = " ".join(URLS.values())
# The imitated Cargo ends a run with this code.
REACHED_CARGO = 42
# Each package provides one program of its name.
APT = """
[ "$1" != indextargets ] || exit 0
echo "$*" >>"$HOME/apt.log"
for word in "$@"; do
  case $word in -* | update | install) ;; *) ln -s cc "$HOME/bin/$word" ;; esac
done
"""


class Machine:
    """Debian with an ordinary user. The copied scripts look for system files in a temporary directory."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.copy_scripts()
        (root / "os-release").write_text("ID=debian\n")

        (root / "bin").mkdir()
        for name in UTILITIES:
            (root / "bin" / name).symlink_to(str(shutil.which(name)))
        for name in ["cc", "git", "openssl", "sleep", "sqlite3", "update-ca-certificates", "cargo-clippy", "rustfmt"]:
            self.add(name, "")
        self.add("python3", f'exec "{sys.executable}" "$@"')
        self.add("cargo", f"exit {REACHED_CARGO}")
        self.add("id", "echo 1000")
        self.add("apt-get", APT)
        self.add("sudo", '"$@"')

    def copy_scripts(self) -> None:
        for directory in ["ci", ".ci"]:
            shutil.copytree(ROOT / directory, self.root / directory)
        shutil.copy(ROOT / "test", self.root)

        for script in [*self.root.glob("ci/runner/*"), *self.root.glob("ci/servers/*")]:
            if script.is_file():
                text = script.read_text("utf-8").replace("/etc/os-release", "os-release")
                for prefix in ["/sbin", "/usr/lib", "/usr/pgsql", "/opt"]:
                    text = text.replace(prefix, "/absent")
                script.write_text(text, "utf-8")

    def add(self, name: str, script: str) -> None:
        self.remove(name)
        program = self.root / "bin" / name
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)

    def remove(self, name: str) -> None:
        (self.root / "bin" / name).unlink(missing_ok=True)

    def run(self, line: str, code: int = 0) -> str:
        variables = {"PATH": str(self.root / "bin"), "HOME": str(self.root)}
        result = subprocess.run(line, shell=True, cwd=self.root, env=variables, capture_output=True, text=True)
        output = result.stdout + result.stderr
        assert result.returncode == code, output
        return output

    def has_called_apt(self) -> bool:
        return (self.root / "apt.log").exists()


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def only_command(output: str) -> str:
    [command] = [line for line in output.splitlines() if "apt-get" in line]
    return command


@pytest.mark.parametrize(
    ("line", "packages"),
    [
        ("./test", "sqlite3 postgresql pgbouncer mariadb-server rabbitmq-server nats-server redis-server"),
        ("./test quick", "sqlite3"),
        ("./test up pooler", "postgresql pgbouncer"),
        ("./test full browser api", "sqlite3 chromium g++"),
        ("./test full", "lintian golang-go"),
        ("./test drivers", "libpq-dev"),
        ("./test --faults", "postgresql g++"),
        ("./test some_name", "sqlite3 pgbouncer"),
        (".ci/run", "nats-server chromium libmariadb-dev"),
    ],
)
def test_a_user_gets_one_command_before_any_build(machine: Machine, line: str, packages: str) -> None:
    machine.remove("sqlite3")
    command = only_command(machine.run(line, code=1))
    assert set(packages.split()) <= set(command.split())
    assert not machine.has_called_apt()


def test_the_command_installs_all_that_is_missing(machine: Machine) -> None:
    command = only_command(machine.run(f"{ALL_GIVEN} ./test", code=1))
    assert command.endswith("--no-install-recommends nats-server redis-server")

    machine.run(command)
    machine.run(f"{ALL_GIVEN} ./test", code=REACHED_CARGO)


@pytest.mark.parametrize(
    ("version", "is_accepted"), [(None, False), ("v24.11.0", False), ("v26.0.0", True), ("v27.1.0", True)]
)
def test_a_missing_or_old_node_gets_advice(machine: Machine, version: str | None, is_accepted: bool) -> None:
    if version:
        machine.add("node", f"echo {version}")
        machine.add("npm", "")
    output = machine.run("./test full browser", code=1)
    assert ("Install Node.js 26 or later" in output) != is_accepted
    assert "nodejs" not in only_command(output)


def test_root_installs_by_itself(machine: Machine) -> None:
    machine.add("id", "echo 0")
    machine.run(f"{ALL_GIVEN} ./test", code=REACHED_CARGO)
    assert (machine.root / "bin/nats-server").exists()


@pytest.mark.parametrize("line", ["./test quick", "./test some_name"])
def test_a_missing_server_stops_no_other_tests(machine: Machine, line: str) -> None:
    machine.run(line, code=REACHED_CARGO)


@pytest.mark.parametrize("server", URLS)
def test_a_given_server_needs_no_installation(machine: Machine, server: str) -> None:
    machine.add("id", "echo 0")
    machine.run(f"{URLS[server]} ./test up {server} && ./test down")
    assert URLS[server] in machine.run(f"{URLS[server]} NEXTEST_ENV=urls ci/runner/setup {server} && cat urls")
    assert not machine.has_called_apt()


def test_the_advice_works_outside_debian(machine: Machine) -> None:
    machine.remove("apt-get")
    machine.add("nats-server", "")
    machine.add("redis-server", "")
    advice = machine.run("./test", code=1)
    assert "apt-get" not in advice

    advised = " ".join(url for url in URLS.values() if url.split("=")[0] in advice.split())
    machine.run(f"{advised} ./test", code=REACHED_CARGO)


@pytest.mark.parametrize(
    ("server", "program"), [("pooler", "pgbouncer"), ("mysql", "mysqld"), ("rabbitmq", "rabbitmq-server")]
)
def test_only_a_given_server_without_programs_skips_tests(machine: Machine, server: str, program: str) -> None:
    for client in ["mariadb", "mariadb-dump", "mysql", "mysqldump"]:
        machine.add(client, "")
    line = "scratch=. bash -c '. ci/runner/install.sh; . ci/runner/unsupported.sh; unsupported_tests'"
    assert "own_" not in machine.run(line)
    assert f"own_{server}" in machine.run(f"{URLS[server]} {line}")

    machine.add(program, "echo version")
    assert "own_" not in machine.run(f"{URLS[server]} {line}")


@pytest.mark.parametrize("line", ["./test", "./test up", ".ci/run"])
def test_other_systems_are_refused(machine: Machine, line: str) -> None:
    machine.add("uname", "echo Darwin")
    assert "need Linux" in machine.run(line, code=1)
