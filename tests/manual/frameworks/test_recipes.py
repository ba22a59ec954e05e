"""Runs the projects in examples/frameworks. Each trap is reproduced by taking its cure out of a copy."""

import json
import re
import shutil
from contextlib import contextmanager

from conftest import PROGRAMS, ROOT, SERVERS, on, payload_of, run
from sqlalchemy import inspect

NOTE = "it's \"C:\\new\" 100% :name ? 🦀"
JARS = ":".join(f"/usr/share/java/{name}.jar" for name in ["junit4", "hamcrest", "postgresql", "mariadb-java-client"])
# Their tables have plain names, a hash, shortened side tables, and shortened names.
DESTINATIONS = ["audit", "Audit-log", "x" * 40, "x" * 45, "x" * 46, "x" * 64]
USER_TABLES = ["bank__branch", "outbox_notes", "outbox_to_audit__branch_notes", "outbox_to_do", "outbox_to_do_key"]


class Project:
    """A copy of an example, with the SQL files of the test's database."""

    def __init__(self, db, directory, name, url, **env):
        self.directory, self.env = directory / "project", {"DATABASE_URL": url, "LC_ALL": "C.UTF-8", **env}
        shutil.copytree(PROGRAMS / "examples/frameworks" / name, self.directory)
        shutil.copytree(ROOT / "sql" / db.kind, self.directory / "db/outbox")

    def run(self, *command, code=0, **env):
        result = run("env", "-C", self.directory, *command, code=code, **self.env | env)
        return result.stdout + result.stderr

    def without(self, path, cure):
        """Removes a cure from a file."""
        file = self.directory / path
        original = file.read_text("utf-8")
        assert cure in original
        file.write_text(original.replace(cure, ""), "utf-8")


def add_branches(db):
    db.cli("migrate", "--add-branch", ",".join(DESTINATIONS))


def outbox_tables(db):
    return {name for name in inspect(db.engine).get_table_names() if name.startswith("outbox")}


@contextmanager
def user_tables(db):
    """Tables without a model, whose names resemble ours."""
    db.sql(*(f"CREATE TABLE {name} (id int)" for name in USER_TABLES))
    yield
    db.sql(*(f"DROP TABLE {name}" for name in USER_TABLES))


def assert_installed(db):
    migrated = db.cli("migrate", "--check", "--add", "enqueue-function", "--add", "relay-health")
    assert migrated.stdout == "up to date\n"


def assert_uninstalled(db):
    assert outbox_tables(db) == set()


def assert_publishes_the_note(db):
    [message] = db.drain().values()
    assert (message["event_type"], message["aggregate_type"]) == ("order.created", "order")
    assert (json.loads(payload_of(message)), message["content_type"]) == ({"note": NOTE}, "application/json")


def assert_one_order_with_its_event(db):
    [(order_id,)] = db.sql("SELECT id FROM orders")
    assert db.sql("SELECT aggregate_id FROM outbox") == [(str(order_id),)]


def rails_project(db, tmp_path):
    url = db.plain_url.replace("mysql://", "mysql2://") + ("?encoding=utf8mb4" if db.dialect == "mysql" else "")
    return Project(db, tmp_path, "rails", url, RAILS_ENV="test")


CREATE_ORDER = ["ruby", "-r./config/environment", "-e", "2.times { Order.place(ARGV[0], 'k') }", NOTE]


@on(*SERVERS)
def test_rails(db, tmp_path):
    project = rails_project(db, tmp_path)
    project.run("rake", "db:migrate")
    assert_installed(db)
    # This drops the database, and loads schema.rb into a new one.
    project.run("rake", "db:test:prepare")
    assert_installed(db)
    assert "6 runs, 11 assertions, 0 failures, 0 errors" in project.run("ruby", "test/order_test.rb")
    project.run(*CREATE_ORDER)
    assert_one_order_with_its_event(db)
    assert_publishes_the_note(db)
    add_branches(db)
    with user_tables(db):
        project.run("rake", "db:schema:dump")
    dumped = re.findall(r'create_table "(\w+)', (project.directory / "db/schema.rb").read_text("utf-8"))
    assert set(dumped) == {"orders", *USER_TABLES}
    project.run("rake", "db:rollback")
    assert_uninstalled(db)
    assert "utbox" not in (project.directory / "db/schema.rb").read_text("utf-8")


@on(*SERVERS)
def test_rails_cannot_load_its_own_dump_of_the_outbox(db, tmp_path):
    project = rails_project(db, tmp_path)
    initializer = (project.directory / "config/initializers/outbox.rb").read_text("utf-8")
    project.without("config/initializers/outbox.rb", initializer[initializer.index("ActiveSupport.on_load") :])
    project.run("rake", "db:migrate")
    failure = project.run("rake", "db:test:prepare", code=1)
    assert ("cannot use column reference in DEFAULT expression" if db.dialect == "postgres" else "schema.rb") in failure


# Rails would dump MySQL with MariaDB's mysqldump, which is the one installed.
@on("postgres", "mariadb")
def test_rails_with_structure_sql(db, tmp_path):
    project = rails_project(db, tmp_path)
    initializer = project.directory / "config/initializers/outbox.rb"
    helpers = initializer.read_text("utf-8").split("ActiveSupport.on_load")[0]
    initializer.write_text(helpers + "Rails.application.config.active_record.schema_format = :sql\n", "utf-8")
    project.run("rake", "db:migrate")
    assert (project.directory / "db/structure.sql").exists()
    project.run("rake", "db:test:prepare")
    project.run(*CREATE_ORDER)
    db.cli("migrate")
    assert_publishes_the_note(db)


@on(*SERVERS)
def test_jdbc(db, tmp_path):
    scheme = "postgresql" if db.dialect == "postgres" else "mariadb"
    login = f"user={db.url.username}" + (f"&password={db.url.password}" if db.url.password else "")
    project = Project(db, tmp_path, "jdbc", f"jdbc:{scheme}://{db.url.host}:{db.url.port}/{db.url.database}?{login}")
    project.run("javac", "-encoding", "UTF-8", "-cp", JARS, *project.directory.glob("*.java"))
    java = ["java", "-cp", f"{JARS}:."]
    project.run(*java, "Migrate", "install")
    assert_installed(db)
    assert "OK (5 tests)" in project.run(*java, "org.junit.runner.JUnitCore", "OutboxTest")
    assert_publishes_the_note(db)
    add_branches(db)
    project.run(*java, "Migrate", "uninstall")
    assert_uninstalled(db)


@on(*SERVERS)
def test_go(db, tmp_path):
    url = db.url
    dsn = f"{url.username}:{url.password or ''}@tcp({url.host}:{url.port})/{url.database}"
    # Debian installs Go libraries for builds without modules.
    go = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOFLAGS": "", "CGO_ENABLED": "0", "DATABASE_DRIVER": db.dialect}
    project = Project(db, tmp_path, "go", f"{db.plain_url}?sslmode=disable" if db.dialect == "postgres" else dsn, **go)
    assert project.run("gofmt", "-l", ".") == ""
    assert project.run("go", "test", "-v", "-run", "TestInstall|TestEnqueue|TestRollback").count("--- PASS") == 3
    assert_installed(db)
    assert_publishes_the_note(db)
    assert project.run("go", "test", "-v", "-run", "TestRepeatedRequest|TestOptionalKey").count("--- PASS") == 2
    add_branches(db)
    project.run("go", "test", "-run", "TestUninstall")
    assert_uninstalled(db)
