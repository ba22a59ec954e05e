"""Python's own types as parts of a message."""

import dataclasses
import enum
import pickle
import re
import sqlite3
import sys
from contextlib import closing
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from types import MappingProxyType
from typing import Annotated
from uuid import UUID

import psycopg
import pydantic
import pytest
from django.utils.datastructures import MultiValueDict
from opentelemetry import baggage, trace
from opentelemetry.context import attach, detach
from support import ROOT, on, run

from posthaste_client import DuplicateKey, InvalidMessage, Message, Outbox, PayloadTooLarge

outbox = Outbox()


class Kind(str, enum.Enum):
    PAID = "order.paid"


@dataclasses.dataclass
class Line:
    price: Decimal


@pytest.fixture
def connection():
    with closing(sqlite3.connect(":memory:")) as connection:
        outbox.install(connection)
        yield connection


def stored(connection, *arguments, **options):
    outbox.enqueue(connection, *arguments, **options)
    return outbox.enqueued(connection)[-1]


@pytest.mark.parametrize(
    ("payload", "text"),
    [
        (Line(Decimal("12345678901234567.890")), '{"price":"12345678901234567.890"}'),
        ([datetime(2026, 1, 2, 3, 4, 5, 6, timezone.utc)], '["2026-01-02T03:04:05.000006+00:00"]'),
        ({UUID(int=1): Kind.PAID}, '{"00000000-0000-0000-0000-000000000001":"order.paid"}'),
        (MappingProxyType({7: (0.1, 10**30)}), '{"7":[0.1,1000000000000000000000000000000]}'),
        (memoryview(b"abc")[1:], "bc"),
    ],
)
def test_values_keep_their_precision(connection, payload, text):
    assert stored(connection, "e", payload).text() == text


def cyclic():
    items = []
    items.append(items)
    return items


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"payload": {"a": float("nan")}}, "nan"),
        ({"payload": [Decimal("Infinity")]}, "Infinity"),
        ({"payload": {1: "a", "1": "b"}}, "same text"),
        ({"payload": {None: 1}}, "key of type NoneType"),
        ({"payload": {"a": {1}}}, "type set"),
        ({"payload": MultiValueDict({"a": [1, 2]})}, "several values"),
        ({"payload": [b"a"]}, "type bytes"),
        ({"payload": cyclic()}, "contains itself"),
        ({"payload": ["\ud800"]}, "surrogate"),
        ({"payload": "[" * 100_000, "content_type": "application/json"}, "JSON"),
        ({"aggregate": ("order", None)}, "flush or save"),
        ({"aggregate": ("order", 7.0)}, "not float"),
        ({"aggregate": ("order", True)}, "not bool"),
        ({"aggregate": "o7"}, "a type and an id"),
        ({"headers": {"a": None}}, "must be a string"),
        ({"headers": {"a": "\ud800"}}, "surrogate"),
        ({"delay": 30}, "timedelta"),
    ],
)
def test_values_that_would_change_are_refused(connection, options, cause):
    with pytest.raises(InvalidMessage, match=cause):
        outbox.enqueue(connection, "e", **options)


@on("postgres")
def test_a_string_enum_is_sent_by_value(db):
    with psycopg.connect(db.plain_url) as connection:
        outbox.install(connection)
        message = stored(connection, Kind.PAID, aggregate=(Kind.PAID, Kind.PAID), headers={Kind.PAID: Kind.PAID})
    assert {message.event_type, *message.aggregate, *message.headers, *message.headers.values()} == {"order.paid"}


@on("mysql")
def test_a_number_that_the_json_layout_would_round_is_refused(db):
    db.cli("migrate", "--payload=json")
    exact = [2**64 - 1, -(2**63), 0.1 + 0.2, 1e300, '"12345678901234567.89']
    with db.engine.begin() as connection:
        for payload in [[2**64 + 1], "1e-400", "[12345678901234567.89]", b"0.10000000000000000001"]:
            with pytest.raises(InvalidMessage, match="would round"):
                outbox.enqueue(connection, "e", payload)
        assert stored(connection, "e", exact).json() == exact


def test_the_payload_limit_can_be_changed(connection):
    assert Outbox(max_payload_bytes=2_000_000).enqueue(connection, "e", bytes(2_000_000))
    with pytest.raises(PayloadTooLarge):
        Outbox(max_payload_bytes=1).enqueue(connection, "e", "é")


def test_the_current_trace_is_added_unless_the_message_has_one(connection):
    context = trace.SpanContext(1, 2, False, trace.TraceFlags(1), trace.TraceState([("a", "b")]))
    headers = {"tenant": "acme"}
    with trace.use_span(trace.NonRecordingSpan(context)):
        traced = stored(connection, "e", headers=headers)
        explicit = stored(connection, "e", headers={"Traceparent": "own"})

    assert traced.headers == {"tenant": "acme", "traceparent": f"00-{1:032}-{2:016}-01", "tracestate": "a=b"}
    assert explicit.headers == {"Traceparent": "own"}
    assert stored(connection, "e", headers=headers).headers == {"tenant": "acme"}


def test_baggage_is_sent_only_with_the_code_of_the_manual(connection):
    [code] = re.findall(r"```python\n(.*?)```", (ROOT / "docs/traces.md").read_text("utf-8"), re.DOTALL)
    span = trace.NonRecordingSpan(trace.SpanContext(1, 2, False))
    token = attach(baggage.set_baggage("tenant", "acme", trace.set_span_in_context(span)))
    try:
        outbox.enqueue(connection, "e")
        exec(code, {"outbox": outbox, "session": connection})
    finally:
        detach(token)

    default, documented = outbox.enqueued(connection)
    assert list(default.headers) == ["traceparent"]
    assert documented.headers == {**default.headers, "baggage": "tenant=acme"}


def test_an_error_can_cross_a_process_boundary():
    assert pickle.loads(pickle.dumps(DuplicateKey("k"))).key == "k"


def test_the_package_needs_only_the_standard_library():
    program = "import posthaste_client; print(posthaste_client.Outbox())"
    assert run(sys.executable, "-S", "-c", program, cwd=ROOT / "clients/python/src") == "Outbox('outbox')\n"


def test_a_pydantic_model_is_sent_as_pydantic_serializes_it(connection):
    class User(pydantic.BaseModel):
        at: datetime
        tags: set[str]
        score: float
        token: pydantic.SecretStr
        password: str = pydantic.Field(exclude=True)

    user = User(at=0, tags={"é"}, score=float("nan"), token="secret", password="secret")
    assert stored(connection, "e", user).text() == user.model_dump_json()
    assert stored(connection, "e", [user]).text() == f"[{user.model_dump_json()}]"


def test_a_model_in_a_pydantic_dataclass_has_only_its_declared_fields(connection):
    class User(pydantic.BaseModel):
        id: int = 7

    class Login(User):
        password: str = "secret"

    @pydantic.dataclasses.dataclass
    class Registered:
        users: list[User]

    assert stored(connection, "e", Registered([Login()])).text() == '{"users":[{"id":7}]}'


def test_a_pydantic_dataclass_loses_only_its_excluded_fields(connection):
    @dataclasses.dataclass
    class Card:
        number: Annotated[str, pydantic.Field(exclude=True)]

    @pydantic.dataclasses.dataclass
    class User:
        at: datetime
        card: Card
        password: str = pydantic.Field(exclude=True)
        note: str = pydantic.Field(exclude_if=lambda note: note == "secret")

    user = User(0, Card("secret"), "secret", "secret")
    assert stored(connection, "e", [user]).text() == '[{"at":"1970-01-01T00:00:00+00:00","card":{}}]'


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"due_at": datetime(2020, 1, 1)}, "time zone"),
        ({"due_at": "2020-01-01"}, "must be a datetime"),
        ({"due_at": datetime.max.replace(tzinfo=timezone.utc)}, "ten years"),
        ({"due_at": datetime(2020, 1, 1, tzinfo=timezone.utc), "delay": timedelta(0)}, "not both"),
    ],
)
def test_an_unclear_due_time_is_refused(connection, options, cause):
    with pytest.raises(InvalidMessage, match=cause):
        outbox.enqueue(connection, "e", **options)


@on("mysql", "mariadb")
@pytest.mark.parametrize("has_sequence", [True, False])
def test_a_batch_suits_the_json_layout_and_keeps_the_last_insert_id(db, has_sequence):
    db.cli("migrate", "--payload=json")
    if not has_sequence:
        db.sql("ALTER TABLE outbox DROP COLUMN seq")
    payloads = [None, *([number, "🦀" * 2000] for number in range(300))]

    with db.engine.begin() as connection:
        connection.exec_driver_sql("DO LAST_INSERT_ID(77)")
        if db.kind == "mysql":
            with pytest.raises(InvalidMessage, match="would round"):
                outbox.enqueue_all(connection, [Message("e"), Message("e", [2**70])])
        outbox.enqueue_all(connection, [Message("e", payload) for payload in payloads])

        assert connection.exec_driver_sql("SELECT LAST_INSERT_ID()").scalar() == 77
        assert [message.payload and message.json() for message in outbox.enqueued(connection)] == payloads
