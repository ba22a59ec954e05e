"""The adapter for the standard library's sqlite3."""

from typing import Any

from .._script import Dialect, Result, Statement
from .base import autocommit_error, text_rows


def is_transactional(connection: Any) -> bool:
    """Whether the next INSERT joins or starts a transaction."""
    if connection.in_transaction:
        return True
    # The attribute exists since Python 3.12. Unless it has its legacy value, the module starts no transaction here.
    is_legacy = not isinstance(getattr(connection, "autocommit", None), bool)
    return is_legacy and connection.isolation_level is not None


class Sqlite:
    dialect: Dialect = "sqlite"

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def join_transaction(self) -> None:
        if not is_transactional(self._connection):
            raise autocommit_error("execute BEGIN IMMEDIATE first")

    def execute(self, statement: Statement) -> Result:
        cursor = self._connection.cursor()
        cursor.row_factory = None
        return Result(text_rows(cursor.execute(statement.sql, statement.values)))
