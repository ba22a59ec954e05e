"""Finds the database in which a SQLAlchemy session makes its change, if the session can use several."""

from typing import Any
from weakref import WeakKeyDictionary

from .._errors import NoTransaction

# The changes that earlier calls saw in each transaction. SQLAlchemy forgets a flushed object once it is collected.
_seen_mappers: WeakKeyDictionary[object, set[Any]] = WeakKeyDictionary()


def writing_connection(session: Any) -> Any:
    """Refuses to guess, because two databases would commit the change and its event separately."""
    # SQLAlchemy 2.0 keeps the attribute private.
    binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})
    has_router = not str(session.get_bind.__module__).startswith("sqlalchemy.")
    if not binds and not has_router:
        return session.connection()

    candidates = _binds_for_writing(session, _changed_mappers(session))
    if not candidates:
        configured = [*binds.values(), session.bind] if binds else _binds_for_writing(session, {None})
        candidates = [*_connections_in_use(session), *filter(None, configured)]

    if len({bind.engine for bind in candidates}) > 1:
        raise NoTransaction(
            "the session uses several databases; flush it, and pass session.connection(bind_arguments={'bind': engine})"
        )
    return session.connection(bind_arguments={"bind": candidates[0]})


def _changed_mappers(session: Any) -> set[Any]:
    """The mappers of the objects that the transaction has flushed, or will flush."""
    from sqlalchemy import inspect

    root = session.get_transaction()
    if root is None:
        return set()

    mappers = _seen_mappers.setdefault(root, set())
    states = [inspect(each) for each in (*session.new, *session.dirty, *session.deleted)]

    # The flushed objects can be many, so they are read again only if they could reveal a second database.
    if not mappers or len({bind.engine for bind in _connections_in_use(session)}) > 1:
        for transaction in filter(None, [root, session.get_nested_transaction()]):
            states += [*transaction._new, *transaction._dirty, *transaction._deleted]

    mappers.update(state.mapper for state in states)
    return mappers


def _binds_for_writing(session: Any, mappers: set[Any]) -> list[Any]:
    """A router tells writes from reads by `_flushing`, as SQLAlchemy's manual shows."""
    was_flushing = session._flushing
    session._flushing = True
    try:
        return [session.get_bind(mapper) for mapper in mappers]
    finally:
        session._flushing = was_flushing


def _connections_in_use(session: Any) -> list[Any]:
    transaction = session.get_transaction()
    return [] if transaction is None else list(transaction._connections)
