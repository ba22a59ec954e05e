"""The interface that each driver's adapter implements."""

import itertools
import re
from collections.abc import Iterable
from contextlib import AbstractAsyncContextManager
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

    def exclusive(self) -> AbstractAsyncContextManager[object]:
        """Keeps other tasks' statements, and their COMMIT or ROLLBACK, from running between the adapter's."""

    def join_transaction(self) -> None: ...

    async def execute(self, statement: Statement) -> Result: ...


def autocommit_error(advice: str) -> NoTransaction:
    return NoTransaction(f"the connection is not in a transaction, so the statement would commit by itself; {advice}")


def ended_error() -> NoTransaction:
    return NoTransaction(
        "the transaction ended while the call waited; await every call before it commits or rolls back"
    )


def dialect_named(name: str) -> Dialect:
    if name not in _DIALECTS:
        raise PosthasteError(f"the database is {name}, but Posthaste needs PostgreSQL, MySQL, MariaDB or SQLite")
    return _DIALECTS[name]


def with_placeholders(sql: str, paramstyle: str) -> str:
    """Replaces each `?` with the placeholder of a DB-API parameter style."""
    if paramstyle == "qmark":
        return sql
    if paramstyle in ("format", "pyformat"):
        return sql.replace("?", "%s")
    if paramstyle == "numeric_dollar":
        return _with_numbers(sql)
    raise PosthasteError(f"the parameter style {paramstyle!r} is not supported; use the driver's default")


@lru_cache(maxsize=1024)
def _with_numbers(sql: str) -> str:
    numbers = itertools.count(1)
    return re.sub(r"\?", lambda _: f"${next(numbers)}", sql)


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
