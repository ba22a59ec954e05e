"""Creates and drops an outbox together with the tables of a `MetaData`."""

from sqlalchemy import Connection, MetaData, event, inspect

from ._outbox import Outbox

__all__ = ["attach_outbox"]


def attach_outbox(metadata: MetaData, name: str = "outbox") -> None:
    """For tests: makes `create_all` install the outbox, and `drop_all` drop it with all its messages."""
    outbox = Outbox(name)

    def install(target: MetaData, connection: Connection, **details: object) -> None:
        outbox.install(connection)

    def uninstall(target: MetaData, connection: Connection, **details: object) -> None:
        # The event also follows a `drop_all` of only some tables.
        catalog = inspect(connection)
        if not any(catalog.has_table(table.name, table.schema) for table in target.tables.values()):
            outbox.uninstall(connection)

    event.listen(metadata, "after_create", install)
    event.listen(metadata, "after_drop", uninstall)
