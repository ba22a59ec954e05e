"""The interface that each driver's adapter implements."""

import itertools
import re
from collections.abc import Iterable
from functools import lru_cache
from typing import Any, Protocol

from .._errors import NoTransaction, PosthasteError
from .._script import Dialect, Result, Statement

_DIALECTS: dict[str, Dialect] = {"postgresql": "postgres", "mysql": "mysql", "mariadb": "mysql", "sqlite": "sqlite"}


class Adapter(Protocol):
    dialect: Dialect

    def join_transaction(self) -> None:
        """Raises `NoTransaction` if a statement would commit by itself. Otherwise flushes any pending writes."""

    def execute(self, statement: Statement) -> Result: ...


class AsyncAdapter(Protocol):
    dialect: Dialect

    def join_transaction(self) -> None: ...

    async def execute(self, statement: Statement) -> Result: ...


def autocommit_error(advice: str) -> NoTransaction:
    return NoTransaction(f"the connection is not in a transaction, so the statement would commit by itself; {advice}")


def dialect_named(name: str) -> Dialect:
    if name not in _DIALECTS:
        raise PosthasteError(f"the database is {name}, but Posthaste needs PostgreSQL, MySQL, MariaDB or SQLite")
    return _DIALECTS[name]


@lru_cache(maxsize=1024)
def with_placeholders(sql: str, paramstyle: str) -> str:
    """Replaces each `?` with the placeholder of a DB-API parameter style."""
    if paramstyle == "qmark":
        return sql
    if paramstyle in ("format", "pyformat"):
        return sql.replace("?", "%s")
    if paramstyle == "numeric_dollar":
        numbers = itertools.count(1)
        return re.sub(r"\?", lambda _: f"${next(numbers)}", sql)
    raise PosthasteError(f"the parameter style {paramstyle!r} is not supported; use the driver's default")


def text_rows(rows: Iterable[Any]) -> list[list[str | None]]:
    return [list(map(_text, row.values() if isinstance(row, dict) else row)) for row in rows]


def _text(value: object) -> str | None:
    if value is None or isinstance(value, str):
        return value
    return value.decode() if isinstance(value, (bytes, bytearray)) else str(value)


def read_cursor(cursor: Any, dialect: Dialect) -> Result:
    """Reads the result of a DB-API cursor."""
    rows = text_rows(cursor.fetchall()) if cursor.description else []
    result = Result(rows, cursor.rowcount)

    # A CALL has a second result, which must be read before the next statement.
    while dialect == "mysql" and cursor.nextset():
        pass
    return result
