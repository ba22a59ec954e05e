import json

from django.db import connection, transaction

from shop.models import Order


@transaction.atomic
def create_order(note: str, request_id: str) -> Order | None:
    order: Order = Order.objects.create(note=note)
    verb = "CALL" if connection.vendor == "mysql" else "SELECT"
    with connection.cursor() as cursor:
        cursor.execute(
            f"{verb} outbox_enqueue('order.created', %s, 'order', %s, NULL, 'application/json', %s, NULL)",
            [json.dumps({"note": note}), order.pk, request_id],
        )
        [message_id] = cursor.fetchone()
    if message_id is None:  # A repeated request
        transaction.set_rollback(True)
        return None
    return order
