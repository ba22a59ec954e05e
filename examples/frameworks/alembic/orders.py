import json

from sqlalchemy import Text, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"

    id: Mapped[int] = mapped_column(primary_key=True)
    note: Mapped[str] = mapped_column(Text)


def create_order(session: Session, note: str, request_id: str) -> Order | None:
    verb = "SELECT" if session.get_bind().dialect.name == "postgresql" else "CALL"
    with session.begin_nested() as savepoint:
        order = Order(note=note)
        session.add(order)
        session.flush()
        message_id = session.scalar(
            text(f"{verb} outbox_enqueue('order.created', :payload, 'order', :id, NULL, 'application/json', :key, NULL)"),
            {"payload": json.dumps({"note": note}), "id": order.id, "key": request_id},
        )
        if message_id is None:  # A repeated request
            savepoint.rollback()
            return None
    return order
