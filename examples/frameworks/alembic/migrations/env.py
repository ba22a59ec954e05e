import os
import re

from alembic import context
from orders import Base
from sqlalchemy import create_engine

SIDE_TABLE = "_(lane|relay|destination|key|inbox|wake|migrations|adopted)"
# The side tables of a branch with a long name are shortened, and have a hash.
SHORTENED = r"(?=.{63})outbox_to_\w+_[0-9a-f]{8}"
OUTBOX_TABLES = re.compile(rf"outbox(_to_\w+__branch)?({SIDE_TABLE})?|{SHORTENED}{SIDE_TABLE}")


def include_name(name: str | None, type_: str, parent_names: object) -> bool:
    return not (type_ == "table" and OUTBOX_TABLES.fullmatch(name or ""))


with create_engine(os.environ["DATABASE_URL"]).connect() as connection:
    context.configure(connection=connection, target_metadata=Base.metadata, include_name=include_name)
    with context.begin_transaction():
        context.run_migrations()
