import json

from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase

from shop.models import Order
from shop.services import create_order

NOTE = "it's \"C:\\new\" 100% :name ? 🦀"


def enqueued():
    with connection.cursor() as cursor:
        cursor.execute("SELECT event_type, payload FROM outbox ORDER BY seq")
        return [(event_type, json.loads(bytes(payload))) for event_type, payload in cursor.fetchall()]


def empty_outbox():
    with connection.cursor() as cursor:
        for table in ["outbox", "outbox_key", "outbox_inbox"]:
            cursor.execute(f"DELETE FROM {table}")


class OrderTest(TransactionTestCase):
    def setUp(self):
        self.addCleanup(empty_outbox)

    def test_enqueues_an_event(self):
        create_order(NOTE, "request-1")
        self.assertEqual(enqueued(), [("order.created", {"note": NOTE})])

    def test_enqueues_the_same_key_in_another_test(self):
        create_order("second", "request-1")
        self.assertEqual(enqueued(), [("order.created", {"note": "second"})])

    def test_a_rollback_enqueues_nothing(self):
        with transaction.atomic():
            create_order(NOTE, "request-2")
            transaction.set_rollback(True)
        self.assertEqual((enqueued(), Order.objects.count()), ([], 0))

    def test_a_repeated_request_commits_no_second_order(self):
        orders = [create_order(NOTE, "request-1") for _ in range(2)]
        self.assertEqual([*Order.objects.all(), None], orders)
        self.assertEqual(len(enqueued()), 1)


class RolledBackOrderTest(TestCase):
    def test_a_repeated_request_keeps_the_outer_transaction(self):
        first = create_order("first", "request-1")
        self.assertIsNone(create_order("second", "request-1"))
        self.assertEqual(list(Order.objects.all()), [first])
        self.assertEqual(enqueued(), [("order.created", {"note": "first"})])
