"""The adapter for Django's database connections."""

from typing import Any

from .._errors import NoTransaction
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

        if _is_only_in_test_transaction(connection) and _is_strict():
            raise NoTransaction(
                "only the test's own transaction is open, so this call would fail in production; "
                f"use transaction.atomic(using={connection.alias!r}), and not on_commit"
            )

    def execute(self, statement: Statement) -> Result:
        with self._connection.cursor() as cursor:
            cursor.execute(with_placeholders(statement.sql, "format"), statement.values or None)
            return read_cursor(cursor, self.dialect)


def _is_only_in_test_transaction(connection: Any) -> bool:
    """Django marks these blocks for `atomic(durable=True)`. Without AUTOCOMMIT, production has a transaction too."""
    blocks = getattr(connection, "atomic_blocks", None)
    if not blocks or not getattr(blocks[-1], "_from_testcase", False):
        return False
    return bool(connection.settings_dict.get("AUTOCOMMIT"))


def _is_strict() -> bool:
    from django.conf import settings

    return bool(getattr(settings, "POSTHASTE_STRICT_TESTS", False))
