"""Adapters for psycopg 3, psycopg2 and asyncpg."""

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from functools import lru_cache, partial
from typing import Any

from .._script import Dialect, Result, Statement
from .base import autocommit_error, ended_error, read_cursor, text_rows, with_placeholders
from .turns import ReentrantLock, Turn

# libpq's PQTRANS_IDLE, PQTRANS_INTRANS and PQTRANS_INERROR
_IDLE = 0
_OPEN_STATES = (2, 3)


def is_transactional(connection: Any) -> bool:
    """Whether the next statement on a DB-API connection joins or starts a transaction."""
    if not connection.autocommit:
        return True
    # In psycopg's pipeline mode, the server may not have answered BEGIN yet.
    if getattr(connection, "_num_transactions", 0):
        return True
    return getattr(getattr(connection, "info", None), "transaction_status", None) in _OPEN_STATES


@lru_cache(maxsize=64)
def _is_raw_cursor(factory: object) -> bool:
    return any(cls.__name__.endswith("RawCursor") for cls in getattr(factory, "__mro__", ()))


class _BasePsycopg:
    dialect: Dialect = "postgres"

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def join_transaction(self) -> None:
        if not is_transactional(self._connection):
            raise autocommit_error("use connection.transaction(), or turn autocommit off")

    def _cursor(self) -> Any:
        return self._connection.cursor(row_factory=lambda cursor: tuple)

    def _sql(self, statement: Statement) -> str:
        is_raw = _is_raw_cursor(self._connection.cursor_factory)
        return with_placeholders(statement.sql, "numeric_dollar" if is_raw else "format")

    @staticmethod
    def _returns_rows(statement: Statement) -> bool:
        """In pipeline mode, the cursor does not know this before the rows are fetched."""
        return statement.sql.lstrip().startswith("SELECT") or statement.sql.endswith("RETURNING 1")


class Psycopg(_BasePsycopg):
    def execute(self, statement: Statement) -> Result:
        with self._cursor() as cursor:
            cursor.execute(self._sql(statement), statement.values or None)
            return Result(text_rows(cursor.fetchall()) if self._returns_rows(statement) else [])


class AsyncPsycopg(_BasePsycopg):
    """Tasks queue for the connection's lock, so the state of the transaction is known only while that is held."""

    def __init__(self, connection: Any) -> None:
        # A proxy can stand for another connection after the wait. Its `cursor` method may add instrumentation.
        super().__init__(connection.connection)
        self._new_cursor = connection.cursor
        self._was_idle = connection.pgconn.transaction_status == _IDLE

    @asynccontextmanager
    async def exclusive(self) -> AsyncIterator[None]:
        connection = self._connection
        lock = connection.lock.original if isinstance(connection.lock, ReentrantLock) else connection.lock

        async with Turn(lock) as turn:
            turn.on_release = partial(setattr, connection, "lock", connection.lock)
            connection.lock = ReentrantLock(lock)
            yield

    def join_transaction(self) -> None:
        super().join_transaction()
        # Without autocommit, the statement would start the next transaction.
        if not self._was_idle and self._connection.pgconn.transaction_status == _IDLE:
            raise ended_error()

    def _cursor(self) -> Any:
        return self._new_cursor(row_factory=lambda cursor: tuple)

    async def execute(self, statement: Statement) -> Result:
        async with self._cursor() as cursor:
            await cursor.execute(self._sql(statement), statement.values or None)
            return Result(text_rows(await cursor.fetchall()) if self._returns_rows(statement) else [])


class Psycopg2:
    dialect: Dialect = "postgres"

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def join_transaction(self) -> None:
        if not is_transactional(self._connection):
            raise autocommit_error("turn autocommit off")

    def execute(self, statement: Statement) -> Result:
        with self._connection.cursor() as cursor:
            cursor.execute(with_placeholders(statement.sql, "format"), statement.values or None)
            return read_cursor(cursor, self.dialect)


class Asyncpg:
    dialect: Dialect = "postgres"

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def exclusive(self) -> AbstractAsyncContextManager[object]:
        """asyncpg refuses a statement while another one runs."""
        return nullcontext()

    def join_transaction(self) -> None:
        if not self._connection.is_in_transaction():
            raise autocommit_error("use `async with connection.transaction()`")

    async def execute(self, statement: Statement) -> Result:
        rows = await self._connection.fetch(with_placeholders(statement.sql, "numeric_dollar"), *statement.values)
        return Result(text_rows(rows))
