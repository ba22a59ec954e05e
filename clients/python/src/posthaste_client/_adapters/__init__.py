"""Selects the adapter for the caller's session or connection, and runs an operation on it.

Classes are recognized by package and name, so that no driver is imported.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from operator import attrgetter
from typing import Any

from .._errors import NoTransaction
from .._message import CheckedMessage, updated_values
from .._script import Operation, Script, T
from . import django, mysql, postgres, sqlalchemy, sqlalchemy_async, sqlite
from .base import Adapter, AsyncAdapter
from .sqlalchemy_listeners import refuse_early_listener

_ADAPTERS: dict[str, Callable[[Any], Adapter]] = {
    "sqlalchemy.Session": sqlalchemy.Session,
    "sqlalchemy.Connection": sqlalchemy.Connection,
    "django.BaseDatabaseWrapper": django.Django,
    "psycopg.Connection": postgres.Psycopg,
    "psycopg2.connection": postgres.Psycopg2,
    "pymysql.Connection": mysql.MySql,
    "MySQLdb.Connection": mysql.MySql,
    "mysql.MySQLConnectionAbstract": mysql.MySql,
    "mysql.PooledMySQLConnection": mysql.MySql,
    "sqlite3.Connection": sqlite.Sqlite,
}
_ASYNC_ADAPTERS: dict[str, Callable[[Any], AsyncAdapter]] = {
    "asyncpg.Connection": postgres.Asyncpg,
    "asyncpg.PoolConnectionProxy": postgres.Asyncpg,
    "psycopg.AsyncConnection": postgres.AsyncPsycopg,
}
_ASYNC_SQLALCHEMY = frozenset({"sqlalchemy.AsyncSession", "sqlalchemy.AsyncConnection"})

# Objects that stand for a session or connection, and how to get it.
_WRAPPERS: dict[str, Callable[[Any], object]] = {
    "sqlalchemy.scoped_session": lambda registry: registry(),
    "sqlalchemy.async_scoped_session": lambda registry: registry(),
    "django.ConnectionProxy": lambda proxy: proxy._connections[proxy._alias],
    "django.CursorWrapper": attrgetter("db"),
    "psycopg.BaseCursor": attrgetter("connection"),
    "psycopg.BaseTransaction": attrgetter("connection"),
    "psycopg2.cursor": attrgetter("connection"),
    "pymysql.Cursor": attrgetter("connection"),
    "MySQLdb.BaseCursor": attrgetter("connection"),
    "sqlite3.Cursor": attrgetter("connection"),
}
_KNOWN = frozenset({*_ADAPTERS, *_ASYNC_ADAPTERS, *_ASYNC_SQLALCHEMY, *_WRAPPERS})


def run(
    handle: object,
    operation: Operation[T],
    *,
    atomic: bool = False,
    messages: Sequence[CheckedMessage] = (),
    before_statement: Callable[[], None] = lambda: None,
    flush: Callable[[Any, Any], None] | None = None,
) -> T:
    """Runs an operation. If it is `atomic`, it must commit together with the caller's changes.

    `messages` are those that it enqueues. `flush` replaces a session's own method, and gets the session and its
    connection.
    """
    kind, connection = _identify(handle)
    if kind not in _ADAPTERS:
        raise TypeError(f"{kind} is asynchronous; use AsyncOutbox, AsyncInbox or enqueue_task_async")
    if messages:
        refuse_early_listener()

    adapter = _ADAPTERS[kind](connection)
    if flush and isinstance(adapter, sqlalchemy.Session):
        adapter.flush = flush
    if atomic:
        adapter.join_transaction()
    if isinstance(adapter, sqlalchemy.Session):
        adapter.load_payloads(messages)

    outcome = _run_script(adapter, operation(adapter.dialect), before_statement)
    if messages and isinstance(adapter, sqlalchemy.Session):
        adapter.watch(messages)
    return outcome


def _run_script(adapter: Adapter, script: Script[T], before_statement: Callable[[], None]) -> T:
    result: Any = None
    while True:
        try:
            statement = script.send(result)
        except StopIteration as end:
            outcome: T = end.value
            return outcome
        before_statement()
        result = adapter.execute(statement)


async def run_async(
    handle: object, operation: Operation[T], *, atomic: bool = False, messages: Sequence[CheckedMessage] = ()
) -> T:
    """`run` for asynchronous drivers."""
    kind, connection = _identify(handle)
    if messages:
        refuse_early_listener()

    if kind in _ASYNC_SQLALCHEMY:
        for value in updated_values(messages):
            value.before_waiting()
        blocking_run = partial(run, operation=operation, atomic=atomic, messages=messages)
        return await sqlalchemy_async.run_in_turn(
            connection, blocking_run, is_single_write=atomic and len(messages) < 2
        )
    if kind not in _ASYNC_ADAPTERS:
        raise TypeError(f"{kind} is not asynchronous; use Outbox, Inbox or enqueue_task")

    adapter = _ASYNC_ADAPTERS[kind](connection)
    async with adapter.exclusive():
        if atomic:
            adapter.join_transaction()
        return await _run_script_async(adapter, operation(adapter.dialect))


async def _run_script_async(adapter: AsyncAdapter, script: Script[T]) -> T:
    result: Any = None
    while True:
        try:
            statement = script.send(result)
        except StopIteration as end:
            outcome: T = end.value
            return outcome
        result = await adapter.execute(statement)


def _identify(handle: Any) -> tuple[str, Any]:
    # Unlike type(), __class__ sees through the proxies of instrumentation libraries.
    kind = _kind_of(handle.__class__)
    if kind in _WRAPPERS:
        return _identify(_WRAPPERS[kind](handle))
    if kind is not None:
        return kind, handle

    name = _short_name(handle.__class__)
    if name.endswith(("Pool", "Engine", "sessionmaker")):
        raise NoTransaction(f"{name} is a pool; pass the session or connection that makes your change")
    raise TypeError(
        f"{name} is not supported; pass a SQLAlchemy session or connection, django.db.connection, "
        "or a connection of psycopg, asyncpg, PyMySQL, mysqlclient or sqlite3"
    )


@lru_cache(maxsize=256)
def _kind_of(cls: type) -> str | None:
    return next((name for name in map(_short_name, cls.__mro__) if name in _KNOWN), None)


def _short_name(cls: type) -> str:
    return f"{cls.__module__.partition('.')[0]}.{cls.__name__}"
