import os
import re

from alembic import context
from orders import Base
from sqlalchemy import create_engine

OUTBOX_TABLES = re.compile("outbox(_(lane|relay|destination|key|inbox|wake|migrations|adopted))?")


def include_name(name: str | None, type_: str, parent_names: object) -> bool:
    return not (type_ == "table" and OUTBOX_TABLES.fullmatch(name or ""))


with create_engine(os.environ["DATABASE_URL"]).connect() as connection:
    context.configure(connection=connection, target_metadata=Base.metadata, include_name=include_name)
    with context.begin_transaction():
        context.run_migrations()
