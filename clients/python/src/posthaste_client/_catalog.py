"""Finds out which objects exist in an outbox's schema."""

from ._names import BRANCH_SUFFIX, Table
from ._script import Script, Statement

_COLUMNS = {
    "postgres": "SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass(?::text)",
    "mysql": "SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = ?",
    "sqlite": "SELECT name FROM pragma_table_info(?)",
}


def list_tables(table: Table) -> Script[set[str]]:
    if table.dialect == "postgres":
        schema = "SELECT relnamespace FROM pg_class WHERE oid = to_regclass(?::text)"
        sql = f"SELECT relname::text FROM pg_class WHERE relkind IN ('r', 'p') AND relnamespace = ({schema})"
        return _names(sql, table.sql("inbox"))
    if table.dialect == "mysql":
        return _names("SHOW TABLES" if table.schema is None else f"SHOW TABLES FROM {table.quote(table.schema)}")
    return _names("SELECT name FROM sqlite_master WHERE type = 'table'")


def own_branches(table: Table, existing: set[str]) -> list[str]:
    """The outbox's branches, without those of another outbox that has a name such as `outbox_to_eu`."""
    similar = [Table(table.dialect, table.schema, name) for name in existing if name.startswith(f"{table.name}_to_")]
    others = [each for each in similar if each.derived("lane") in existing and not each.name.endswith(BRANCH_SUFFIX)]
    candidates = sorted(filter(table.has_branch, existing))
    return [name for name in candidates if not any(other.has_branch(name) for other in others)]


def list_columns(table: Table, name: str) -> Script[set[str]]:
    """The columns of a table beside the outbox. The set is empty if there is no such table."""
    return _names(_COLUMNS[table.dialect], table.qualify(name) if table.dialect == "postgres" else name)


def has_routine(table: Table) -> Script[bool]:
    if table.dialect == "sqlite":
        return False

    if table.dialect == "postgres":
        schema = "SELECT oid FROM pg_namespace WHERE nspname = ?::text"
        routines = yield from _names(f"SELECT proname::text FROM pg_proc WHERE pronamespace = ({schema})", table.schema)
    else:
        sql = "SELECT ROUTINE_NAME FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = DATABASE()"
        routines = yield from _names(sql)
    return table.derived("enqueue") in routines


def _names(sql: str, *values: object) -> Script[set[str]]:
    result = yield Statement(sql, values)
    return {name for [name] in result.rows if name is not None}
