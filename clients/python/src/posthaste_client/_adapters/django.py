"""The adapter for Django's database connections."""

from typing import Any

from .._script import Result, Statement
from .base import autocommit_error, dialect_named, read_cursor, with_placeholders


class Django:
    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self.dialect = dialect_named(connection.vendor)

    def join_transaction(self) -> None:
        connection = self._connection
        if not connection.in_atomic_block and connection.get_autocommit():
            raise autocommit_error(f"use transaction.atomic(using={connection.alias!r}), and not on_commit")

    def execute(self, statement: Statement) -> Result:
        with self._connection.cursor() as cursor:
            cursor.execute(with_placeholders(statement.sql, "format"), statement.values or None)
            return read_cursor(cursor, self.dialect)
