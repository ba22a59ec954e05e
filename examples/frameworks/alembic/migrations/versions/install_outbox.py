from pathlib import Path

from alembic import op

revision = "outbox"
down_revision = "orders"


def run_script(name: str) -> None:
    for sql in Path(f"db/outbox/{name}.sql").read_text().split("\n\n"):
        if not sql.startswith("DELIMITER"):
            op.execute(sql)


def upgrade() -> None:
    run_script("install")


def downgrade() -> None:
    run_script("uninstall")
