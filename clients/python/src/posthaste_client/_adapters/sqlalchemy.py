"""The adapters for SQLAlchemy's connections and sessions. Their asynchronous forms use these through `run_sync`."""

from typing import Any

from .._errors import NoTransaction
from .._script import Result, Statement
from . import mysql, postgres, sqlite
from .base import autocommit_error, dialect_named, text_rows, with_placeholders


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
    def __init__(self, session: Any) -> None:
        super().__init__(session.connection(bind_arguments=_only_bind(session)))
        self._session = session

    def join_transaction(self) -> None:
        super().join_transaction()
        # The pending UPDATE takes the row lock that orders concurrent events. A flush listener cannot flush again.
        if not self._session._flushing:
            self._session.flush()


def _only_bind(session: Any) -> dict[str, object] | None:
    """Selects the engine of a session with `binds`. Two databases would commit the change and its event separately."""
    # SQLAlchemy 2.0 keeps the attribute private.
    binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", None)
    if not binds:
        return None

    engines = {*binds.values(), session.bind} - {None}
    if len(engines) > 1:
        raise NoTransaction(
            "the session has several databases; flush it, and pass session.connection(bind_arguments={'mapper': Model})"
        )
    return {"bind": engines.pop()}
