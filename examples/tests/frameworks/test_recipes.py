"""Runs the projects in examples/frameworks. Each trap is reproduced by taking its cure out of a copy."""

import json
import os
import re
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest
from conftest import ROOT, SERVERS, on, payload_of, run
from sqlalchemy import inspect

PACKAGES = Path(os.environ["POSTHASTE_TEST_FRAMEWORKS"])
PYTHON = PACKAGES / "bin/python"
DRIZZLE_KIT = "node_modules/.bin/drizzle-kit"
NOTE = "it's \"C:\\new\" 100% :name ? 🦀"
JARS = ":".join(f"/usr/share/java/{name}.jar" for name in ["junit4", "hamcrest", "postgresql", "mariadb-java-client"])
# Their tables have plain names, a hash, shortened side tables, and shortened names.
DESTINATIONS = ["audit", "Audit-log", "x" * 40, "x" * 45, "x" * 46, "x" * 64]
USER_TABLES = ["bank__branch", "outbox_notes", "outbox_to_audit__branch_notes", "outbox_to_do", "outbox_to_do_key"]


class Project:
    """A copy of an example, with the SQL files of the test's database."""

    def __init__(self, db, directory, name, url, **env):
        self.directory, self.env = directory / "project", {"DATABASE_URL": url, "LC_ALL": "C.UTF-8", **env}
        shutil.copytree(ROOT / "examples/frameworks" / name, self.directory)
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


def assert_one_order_with_its_event(db, table="orders"):
    [(order_id,)] = db.sql(f"SELECT id FROM {table}")
    assert db.sql("SELECT aggregate_id FROM outbox") == [(str(order_id),)]


@on(*SERVERS)
def test_django(db, tmp_path):
    project = Project(db, tmp_path, "django", db.plain_url, DJANGO_SETTINGS_MODULE="settings")
    django = [PYTHON, "-B", "-m", "django"]
    project.run(*django, "migrate")
    assert_installed(db)
    for _ in range(2):
        project.run(*django, "shell", "-c", f"from shop.services import create_order; create_order({NOTE!r}, 'k')")
    assert_one_order_with_its_event(db, "shop_order")
    assert_publishes_the_note(db)
    add_branches(db)
    project.run(*django, "migrate", "shop", "0001")
    assert_uninstalled(db)
    assert "Ran 5 tests" in project.run(*django, "test", "--noinput")

    project.without("shop/tests/test_orders.py", "    def setUp(self):\n        self.addCleanup(empty_outbox)")
    assert "FAIL: test_enqueues_the_same_key_in_another_test" in project.run(*django, "test", "--noinput", code=1)


REPEAT_ORDER = f"""
import os, orders, sqlalchemy
with orders.Session(sqlalchemy.create_engine(os.environ["DATABASE_URL"])) as session, session.begin():
    assert orders.create_order(session, {NOTE!r}, "request-2") is None
"""


@on(*SERVERS)
def test_alembic(db, tmp_path):
    project = Project(db, tmp_path, "alembic", db.driver_url)
    alembic = [PYTHON, "-B", "-m", "alembic"]
    project.run(*alembic, "upgrade", "head")
    assert_installed(db)
    assert "4 passed" in project.run(PYTHON, "-m", "pytest", "-q")
    project.run(PYTHON, "-c", REPEAT_ORDER)
    assert_one_order_with_its_event(db)
    assert_publishes_the_note(db)
    add_branches(db)
    assert "No new upgrade operations detected" in project.run(*alembic, "check")

    def proposed_drops():
        return set(re.findall(r"'remove_table', Table\('(\w+)", project.run(*alembic, "check", code=255)))

    with user_tables(db):
        assert proposed_drops() == set(USER_TABLES)
    project.without("migrations/env.py", ", include_name=include_name")
    assert proposed_drops() == outbox_tables(db)
    project.run(*alembic, "downgrade", "-1")
    assert_uninstalled(db)


@on("mysql", "mariadb")
def test_mysql_connector(db, tmp_path):
    db.migrate()
    project = Project(db, tmp_path, "mysql-connector", db.plain_url)
    for _ in range(2):
        project.run(PYTHON, "enqueue.py", NOTE, "request-1")
    assert_one_order_with_its_event(db)
    assert_publishes_the_note(db)

    connecting = (project.directory / "enqueue.py").read_text("utf-8").split("with connection.cursor()")[0]
    call = "cursor = connection.cursor()\ncursor.execute(\"CALL outbox_enqueue('e', '1', NULL, NULL, NULL, NULL, NULL, NULL)\")"
    failure = project.run(PYTHON, "-c", f"{connecting}{call}\nconnection.commit()", NOTE, code=1)
    assert "Unread result found" in failure


@on("mysql", "mariadb")
def test_sqlalchemy_with_other_mysql_drivers(db, tmp_path):
    project = Project(db, tmp_path, "alembic", db.driver_url.replace("pymysql", "mysqldb"))
    project.run(PYTHON, "-m", "alembic", "upgrade", "head")
    assert "4 passed" in project.run(PYTHON, "-m", "pytest", "-q")

    db.sql("DELETE FROM orders", "DELETE FROM outbox", "DELETE FROM outbox_key")
    connector = db.driver_url.replace("pymysql", "mysqlconnector")
    assert "does not return rows" in project.run(PYTHON, "-m", "pytest", "-qx", code=1, DATABASE_URL=connector)
    orders = project.directory / "orders.py"
    callproc = """\
        arguments = ["order.created", json.dumps({"note": note}), "order", order.id, None, "application/json", request_id, None]
        cursor = session.connection().connection.cursor()
        cursor.callproc("outbox_enqueue", arguments)
        [message_id] = next(cursor.stored_results()).fetchone()
"""
    source = orders.read_text("utf-8")
    scalar = source[source.index("        message_id = ") : source.index("        if message_id")]
    orders.write_text(source.replace(scalar, callproc), "utf-8")
    assert "4 passed" in project.run(PYTHON, "-m", "pytest", "-q", DATABASE_URL=connector)
    project.run(PYTHON, "-c", REPEAT_ORDER, DATABASE_URL=connector)
    assert_one_order_with_its_event(db)
    assert_publishes_the_note(db)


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
    assert "5 runs, 10 assertions, 0 failures, 0 errors" in project.run("ruby", "test/order_test.rb")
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
def test_knex(db, tmp_path):
    project = Project(db, tmp_path, "knex", db.plain_url)
    (project.directory / "node_modules").symlink_to(PACKAGES / "node_modules")
    knex = ["node_modules/.bin/knex", "--knexfile", "knexfile.mjs"]
    project.run(*knex, "migrate:latest")
    assert_installed(db)
    assert "# pass 4" in project.run("node", "--test", "--test-reporter=tap", "tests/orders.test.mjs")
    assert_publishes_the_note(db)
    add_branches(db)
    project.run(*knex, "migrate:down")
    assert_uninstalled(db)
    if db.dialect == "mysql":
        # As one statement, the script needs multipleStatements.
        (project.directory / "db/outbox/install.sql").write_text(db.migrate("--print").stdout.replace("\n\n", "\n"), "utf-8")
        assert "error in your SQL syntax" in project.run(*knex, "migrate:latest", code=1)


def drizzle_project(db, tmp_path):
    """The example, after its migrations."""
    project = Project(db, tmp_path, "drizzle", db.plain_url, npm_config_offline="true", npm_config_update_notifier="false")
    (project.directory / "node_modules").symlink_to(PACKAGES / "node_modules")
    project.run(DRIZZLE_KIT, "generate")
    project.run("bash", "add-outbox.sh")
    project.run(DRIZZLE_KIT, "migrate")
    return project


@on(*SERVERS)
def test_drizzle(db, tmp_path):
    project = drizzle_project(db, tmp_path)
    assert_installed(db)
    assert "No schema changes" in project.run(DRIZZLE_KIT, "generate")
    assert "# pass 4" in project.run("node", "--import=tsx", "--test", "--test-reporter=tap", "tests/orders.test.mjs")
    assert_one_order_with_its_event(db)
    assert_publishes_the_note(db)


@on("postgres", "mysql")
def test_drizzle_push_keeps_the_outbox(db, tmp_path):
    project = drizzle_project(db, tmp_path)
    # --strict asks before it applies anything. Without a terminal, the question ends the command.
    preview = ["sh", "-c", f"{DRIZZLE_KIT} push --verbose --strict </dev/null"]
    assert "No changes detected" in project.run(DRIZZLE_KIT, "push")
    add_branches(db)
    assert "No changes detected" in project.run(DRIZZLE_KIT, "push")
    with user_tables(db):
        assert sorted(re.findall(r"DROP \w+ \W(\w+)", project.run(*preview))) == USER_TABLES

    if db.dialect == "postgres":
        project.without("drizzle.config.ts", ", ...sequence")
        assert "cannot drop sequence" in project.run(DRIZZLE_KIT, "push")
    assert_installed(db)
    config = (project.directory / "drizzle.config.ts").read_text("utf-8")
    project.without("drizzle.config.ts", re.search("tablesFilter.*", config)[0])
    assert set(re.findall(r"DROP TABLE \W(outbox\w*)", project.run(*preview))) == outbox_tables(db)


@pytest.mark.parametrize("name", ["knex", "drizzle"])
def test_the_example_has_no_type_errors(name, tmp_path):
    project = shutil.copytree(ROOT / "examples/frameworks" / name, tmp_path / "project")
    (project / "node_modules").symlink_to(PACKAGES / "node_modules")
    checkers = Path(os.environ["POSTHASTE_TEST_NODE_MODULES"])
    options = "--noEmit --allowJs --checkJs --strict --skipLibCheck --target es2023 --module preserve --types node".split()
    files = [*project.glob("*.mjs"), *project.glob("migrations/*.mjs"), *project.glob("*.ts"), *project.glob("*/orders.ts")]
    assert run(checkers / ".bin/tsc", *options, "--typeRoots", checkers / "@types", *files).stdout == ""


@on(*SERVERS)
def test_jdbc(db, tmp_path):
    scheme = "postgresql" if db.dialect == "postgres" else "mariadb"
    login = f"user={db.url.username}" + (f"&password={db.url.password}" if db.url.password else "")
    project = Project(db, tmp_path, "jdbc", f"jdbc:{scheme}://{db.url.host}:{db.url.port}/{db.url.database}?{login}")
    project.run("javac", "-encoding", "UTF-8", "-cp", JARS, *project.directory.glob("*.java"))
    java = ["java", "-cp", f"{JARS}:."]
    project.run(*java, "Migrate", "install")
    assert_installed(db)
    assert "OK (4 tests)" in project.run(*java, "org.junit.runner.JUnitCore", "OutboxTest")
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
    assert "--- PASS" in project.run("go", "test", "-v", "-run", "TestRepeatedRequest")
    add_branches(db)
    project.run("go", "test", "-run", "TestUninstall")
    assert_uninstalled(db)
