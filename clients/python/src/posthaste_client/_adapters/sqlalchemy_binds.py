"""Finds the database that a SQLAlchemy session writes to."""

from contextlib import suppress
from typing import Any

from .._errors import NoTransaction


def writing_bind(session: Any) -> Any:
    """Refuses to choose among several databases, because the change may follow the call, or bypass the ORM."""
    binds = _routed_binds(session) if _has_router(session) else _configured_binds(session)
    if len({bind.engine for bind in binds}) > 1:
        raise NoTransaction(
            "the session writes to several databases; "
            "flush it, and pass session.connection(bind_arguments={'mapper': Model}) for the model that you change"
        )
    return binds[0] if binds else session.get_bind()


def _has_router(session: Any) -> bool:
    package = str(session.get_bind.__module__).partition(".")[0]
    # Flask-SQLAlchemy always has a router. With one engine, asking it about every model would only take time.
    if package == "flask_sqlalchemy":
        return len(session._db.engines) > 1
    return package != "sqlalchemy"


def _configured_binds(session: Any) -> list[Any]:
    # SQLAlchemy 2.0 keeps the attribute private.
    binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})
    return list(filter(None, [*binds.values(), session.bind])) if binds else []


def _routed_binds(session: Any) -> list[Any]:
    """Asks an overridden `get_bind` where it would flush each model. Read replicas are therefore left out."""
    from sqlalchemy.exc import UnboundExecutionError
    from sqlalchemy.orm.mapper import _all_registries

    mappers = [mapper for registry in _all_registries() for mapper in registry.mappers]
    binds = []

    # A router tells writes from reads by this attribute, as SQLAlchemy's manual shows.
    was_flushing = session._flushing
    session._flushing = True
    try:
        for mapper in [None, *mappers]:
            # A router need not know the models of other sessions, or have a default.
            with suppress(UnboundExecutionError, LookupError, AttributeError):
                binds.append(session.get_bind(mapper))
    finally:
        session._flushing = was_flushing
    return list(filter(None, binds))
