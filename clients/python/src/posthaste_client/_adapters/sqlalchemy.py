"""The adapters for SQLAlchemy's connections and sessions. Their asynchronous forms use these through `run_sync`."""

from collections.abc import Callable, Sequence
from typing import Any

from .._errors import PosthasteError
from .._message import CheckedMessage, updated_values
from .._script import Result, Statement
from .._updates import load_updated
from . import mysql, postgres, sqlite
from .base import autocommit_error, dialect_named, text_rows, with_placeholders
from .sqlalchemy_binds import writing_bind
from .sqlalchemy_warnings import never_failing, warn_if_dropped


class Connection:
    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self.dialect = dialect_named(connection.dialect.name)

    def join_transaction(self) -> None:
        # The statement would start SQLAlchemy's transaction too. A listener can send BEGIN at that point.
        started = None if self._connection.in_transaction() else self._connection.begin()
        if not self._is_transactional():
            if started is not None:
                started.close()
            raise autocommit_error("use a connection whose isolation level is not AUTOCOMMIT")

    def _is_transactional(self) -> bool:
        """Asks the driver, because SQLAlchemy reports a transaction even in autocommit mode."""
        pooled = self._connection.connection
        if self.dialect == "postgres":
            return postgres.is_transactional(pooled.dbapi_connection)
        if self.dialect == "mysql":
            return mysql.is_transactional(pooled.driver_connection)
        return sqlite.is_transactional(pooled.driver_connection)

    def execute(self, statement: Statement) -> Result:
        dialect = self._connection.dialect
        if dialect.driver == "mysqlconnector" and statement.sql.startswith("CALL"):
            # SQLAlchemy would leave the second result unread, and this driver would return it for the next query.
            return mysql.MySql(self._connection.connection).execute(statement)

        sql = with_placeholders(statement.sql, dialect.paramstyle)
        result = self._connection.exec_driver_sql(sql, tuple(statement.values))
        return Result(text_rows(result.fetchall())) if result.returns_rows else Result([], result.rowcount)


class Session(Connection):
    def __init__(self, handle: Any) -> None:
        # The handle can be a proxy that all requests share, so attributes must be set on the session behind it.
        self._session = getattr(handle.in_transaction, "__self__", handle)
        bind = writing_bind(self._session)
        super().__init__(self._session.connection(bind_arguments={"bind": bind}))
        self._is_borrowed = bind is self._connection
        self.flush: Callable[[Any, Any], None] = lambda session, connection: session.flush()

    def join_transaction(self) -> None:
        """The pending UPDATE takes the row lock that orders concurrent events, so it must come first."""
        super().join_transaction()
        session = self._session
        if not session._flushing:
            self.flush(session, self._connection)
            return

        # A listener cannot flush again. A flush starts its subtransaction after the before_flush listeners.
        is_before_flush = session._transaction.origin.name != "SUBTRANSACTION"
        if is_before_flush and (session.dirty or session.deleted):
            raise PosthasteError("in before_flush, no row lock orders concurrent events yet; enqueue in after_flush")

    def load_payloads(self, messages: Sequence[CheckedMessage]) -> None:
        if values := updated_values(messages):
            load_updated(self._session, self._connection, values)

    @never_failing
    def watch(self, messages: Sequence[CheckedMessage]) -> None:
        """Warns if messages that were just enqueued are dropped later."""
        warn_if_dropped(self._session, self._connection, messages[0].event_type, is_borrowed=self._is_borrowed)
