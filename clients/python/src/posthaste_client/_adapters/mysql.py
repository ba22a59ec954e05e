"""The adapter for PyMySQL, mysqlclient and mysql-connector-python."""

from typing import Any

from .._script import Dialect, Result, Statement
from .base import autocommit_error, read_cursor, with_placeholders

_SERVER_STATUS_IN_TRANS = 1
_ER_SP_DOES_NOT_EXIST = 1305


def is_transactional(connection: Any) -> bool:
    """Whether the next statement joins or starts a transaction."""
    if getattr(connection, "in_transaction", False):
        return True

    autocommit = connection.get_autocommit() if hasattr(connection, "get_autocommit") else connection.autocommit
    if not autocommit:
        return True
    if hasattr(connection, "server_status"):
        return bool(connection.server_status & _SERVER_STATUS_IN_TRANS)
    return hasattr(connection, "store_result") and _keeps_savepoint(connection)


def _keeps_savepoint(connection: Any) -> bool:
    """mysqlclient does not report a BEGIN in autocommit mode. A savepoint lasts only in a transaction."""
    with connection.cursor() as cursor:
        cursor.execute("SAVEPOINT posthaste_probe")
        try:
            cursor.execute("RELEASE SAVEPOINT posthaste_probe")
        except connection.OperationalError as error:
            if error.args[0] != _ER_SP_DOES_NOT_EXIST:
                raise
            return False
    return True


class MySql:
    dialect: Dialect = "mysql"

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def join_transaction(self) -> None:
        if not is_transactional(self._connection):
            raise autocommit_error("begin a transaction, or turn autocommit off")

    def execute(self, statement: Statement) -> Result:
        with self._connection.cursor() as cursor:
            cursor.execute(with_placeholders(statement.sql, "format"), statement.values or None)
            return read_cursor(cursor, self.dialect)
