from alembic import op
from sqlalchemy import Column, Integer, Text

revision = "orders"
down_revision = None


def upgrade() -> None:
    op.create_table("orders", Column("id", Integer, primary_key=True), Column("note", Text, nullable=False))


def downgrade() -> None:
    op.drop_table("orders")
