"""Installs an outbox in an Alembic revision, and hides its tables from autogenerate."""

from collections.abc import Callable, Mapping
from typing import Any

from alembic import op

from ._adapters.base import dialect_named
from ._install import Action, render
from ._names import parse_table
from ._outbox import Outbox

__all__ = ["exclude_outbox", "install_outbox", "uninstall_outbox"]


def install_outbox(name: str = "outbox") -> None:
    """Creates the outbox and its inbox, unless they exist. Call it in `upgrade`."""
    if op.get_context().as_sql:
        _print_script("install", name)
    else:
        Outbox(name).install(op.get_bind())


def uninstall_outbox(name: str = "outbox") -> None:
    """Drops the outbox with all its messages, including pending ones. Call it in `downgrade`."""
    if op.get_context().as_sql:
        _print_script("uninstall", name)
    else:
        Outbox(name).uninstall(op.get_bind())


def exclude_outbox(name: str = "outbox") -> Callable[[str | None, str, Mapping[Any, str | None]], bool]:
    """Returns an `include_name` hook for `context.configure`, without which autogenerate drops the outbox's tables."""
    outbox = Outbox(name)

    def include_name(table: str | None, type_: str, parent_names: Mapping[Any, str | None]) -> bool:
        return not (type_ == "table" and outbox.owns_table(table or "", parent_names.get("schema_name")))

    return include_name


def _print_script(action: Action, name: str) -> None:
    """With `--sql`, there is no connection on which to look for an existing outbox."""
    context = op.get_context()
    dialect = dialect_named(context.dialect.name)
    context.impl.static_output(render(action, parse_table(name, dialect), dialect))
