"""Installs and uninstalls an outbox with the scripts that `posthaste migrate --print --portable` generates."""

import re
from dataclasses import replace
from importlib.resources import files
from pathlib import Path
from typing import Literal

from ._catalog import has_routine, list_columns, list_tables, own_branches
from ._errors import PosthasteError
from ._log import warn
from ._names import BRANCH_SUFFIX, Table
from ._script import Script, Statement

Action = Literal["install", "uninstall"]

# With these limits, no name in the scripts needs to be escaped, and only that of one index to be shortened.
_MAX_TABLE_CHARACTERS = 47
_MAX_CHANNEL_CHARACTERS = 63
_PLAIN_NAME = re.compile(r"\w+([-.]\w+)*", re.ASCII)

# For the suffix of each of our tables, a column that an application's table of the same name is unlikely to have.
_OWN_COLUMNS = {
    "_migrations": {"applied_at"},
    "": {"lane", "status_at"},
    "_lane": {"leased_until"},
    "_relay": {"leased_until"},
    "_destination": {"paused_at"},
    "_key": {"key", "idempotency_key"},
    "_inbox": {"seen_at"},
}
_REPORT_TYPES = {"postgres": "text", "mysql": "MEDIUMBLOB NULL", "sqlite": "TEXT"}
_FIND_SCHEMA = """
    SELECT coalesce(min(nspname::text), current_schema()::text)
    FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace WHERE pg_class.oid = to_regclass(?::text)"""


def install(table: Table) -> Script[None]:
    table, server = yield from _locate(table)
    statements = _split(render("install", table, server))
    existing = yield from _existing_tables(table)

    if table.dialect == "postgres" and table.name not in existing:
        yield from _create_schema(table)

    # The routine is installed last. Without it, the script continues an interrupted installation.
    is_complete = table.name in existing and (yield from has_routine(table))
    if not is_complete:
        for sql in statements:
            if _is_needed(sql, table, existing):
                yield Statement(sql)

    if table.name in existing:
        yield from _add_relay_health(table)


def _is_needed(sql: str, table: Table, existing: set[str]) -> bool:
    """Whether to run a statement of the install script, given the tables that existed before it."""
    # The lanes are created before the table of relays, and their number may differ from the script's.
    if sql.startswith(f"INSERT IGNORE INTO {table.sql('lane')}"):
        return table.derived("relay") not in existing
    # SQLite's script cannot skip the search indexes of an existing outbox, so its first statement refuses one.
    if sql.startswith(f'CREATE INDEX IF NOT EXISTS main."{table.name}_by_'):
        return table.derived("lane") not in existing
    return "this script is for a new outbox" not in sql


def _add_relay_health(outbox: Table) -> Script[None]:
    """Adds the column for the relays' reports to the outbox and its branches, where it is missing."""
    branches = own_branches(outbox, (yield from list_tables(outbox)))
    for name in [outbox.name, *branches]:
        table = replace(outbox, name=name)
        columns = yield from list_columns(table, table.derived("relay"))
        if "leased_until" in columns and "report" not in columns:
            yield Statement(f"ALTER TABLE {table.sql('relay')} ADD COLUMN report {_REPORT_TYPES[table.dialect]}")


def uninstall(named: Table) -> Script[None]:
    table, server = yield from _locate(named)
    # An outbox that comes later in the search path may be shared, as by the tenants of an application.
    if named.dialect == "postgres" and named.schema is None:
        current = yield Statement("SELECT current_schema()::text")
        if current.rows != [[table.schema]]:
            text = "the outbox %s.%s is outside the current schema, and was not uninstalled; name it in full to drop it"
            warn(text, table.schema, table.name)
            return

    statements = _split(render("uninstall", table, server))
    if table.dialect == "sqlite":
        existing = yield from list_tables(table)
        statements = _name_branches(statements, table.name, own_branches(table, existing))

    for sql in statements:
        yield Statement(sql)


def _existing_tables(table: Table) -> Script[set[str]]:
    """Returns those of the outbox's tables that exist. Refuses to take over a table of the application."""
    existing = set()
    for suffix, own_columns in _OWN_COLUMNS.items():
        name = table.name + suffix
        columns = yield from list_columns(table, name)
        if not columns:
            continue

        # The scripts create the table of migrations first.
        existing.add(name)
        if columns.isdisjoint(own_columns) or table.derived("migrations") not in existing:
            raise PosthasteError(f"the table {table.qualify(name)} exists, and is not Posthaste's; use another name")
    return existing


def _create_schema(table: Table) -> Script[None]:
    """With IF NOT EXISTS, the statement would need a privilege even for an existing schema."""
    found = yield Statement("SELECT 1 FROM pg_namespace WHERE nspname = ?::text", [table.schema])
    if not found.rows:
        yield Statement(f'CREATE SCHEMA "{table.schema}"')


def _name_branches(statements: list[str], outbox: str, branches: list[str]) -> list[str]:
    """SQLite has no dynamic SQL, so its script must name each table that it drops."""
    names = [outbox, *filter(_PLAIN_NAME.fullmatch, branches)]
    listed = ", ".join(f"'{name}'" for name in names)

    extended = []
    for sql in statements:
        if sql.startswith("DROP TABLE IF EXISTS main."):
            extended += [sql.replace(f'"{outbox}', f'"{name}') for name in names]
        else:
            extended.append(sql.replace(f"IN ('{outbox}')", f"IN ({listed})"))
    return extended


def _locate(table: Table) -> Script[tuple[Table, str]]:
    """Returns the table as the scripts name it, and the kind of server whose scripts apply."""
    if table.dialect == "postgres" and table.schema is None:
        result = yield Statement(_FIND_SCHEMA, [table.sql()])
        [[schema]] = result.rows
        if schema is None:
            raise PosthasteError("the search_path has no usable schema; name the outbox as `schema.table`")
        return replace(table, schema=schema), "postgres"

    if table.dialect == "mysql":
        result = yield Statement("SELECT DATABASE(), VERSION()")
        [[database, version]] = result.rows
        if table.schema == database:
            table = replace(table, schema=None)
        return table, "mariadb" if "MariaDB" in str(version) else "mysql"

    return table, table.dialect


def render(action: Action, table: Table, server: str) -> str:
    """Returns a script with the outbox's name in place of the default."""
    _check_name(table)
    script = _read_script(action, server)
    if table.dialect != "postgres":
        return re.sub(r"""(?<=["`'])outbox""", table.name, script)

    schema = table.schema or "public"
    names = {
        '"public"': f'"{schema}"',
        '"outbox_by_idempotency_key': f'"{table.derived("by_idempotency_key")}',
        '"outbox': f'"{table.name}',
        "public.outbox": f"{schema}.{table.name}",
    }
    return re.sub("|".join(map(re.escape, names)), lambda match: names[match[0]], script)


def _read_script(action: Action, server: str) -> str:
    directory = files("posthaste_client") / "_sql"
    # Only a built package has its own copy.
    if not directory.is_dir():
        directory = Path(__file__).resolve().parent / "../../../../sql"
    return (directory / server / f"{action}.sql").read_text("utf-8")


def _check_name(table: Table) -> None:
    qualified = table.name if table.schema is None else f"{table.schema}.{table.name}"
    if table.name.endswith(BRANCH_SUFFIX):
        raise ValueError(f"outbox name {qualified!r} ends with {BRANCH_SUFFIX}, which is reserved for fan-out")

    if not _PLAIN_NAME.fullmatch(qualified):
        problem = "it supports only ASCII letters, digits, underscores and single hyphens"
    elif len(table.name) > _MAX_TABLE_CHARACTERS or len(qualified) > _MAX_CHANNEL_CHARACTERS:
        problem = f"it supports {_MAX_TABLE_CHARACTERS} characters, or {_MAX_CHANNEL_CHARACTERS} with the schema"
    elif table.dialect == "mysql" and table.schema is not None:
        problem = "it supports only the connection's own database"
    else:
        return
    raise ValueError(f"the installer cannot use the outbox name {qualified!r}: {problem}; use `posthaste migrate`")


def _split(script: str) -> list[str]:
    return [sql.rstrip(";\n") for sql in script.split("\n\n") if not sql.startswith("DELIMITER")]
