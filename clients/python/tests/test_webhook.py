import base64
import json
import os
from datetime import datetime, timedelta, timezone

import pytest
from standardwebhooks.webhooks import Webhook
from support import CASES, SECRET, arguments_of, assert_delivered

from posthaste_client import Inbox, InvalidWebhook, Outbox, parse_webhook

OTHER_SECRET = "whsec_" + base64.b64encode(os.urandom(64)).decode()
BATCH = {"content-type": "application/cloudevents-batch+json"}


def signed(body="{}", secret=SECRET, minutes=0):
    """Headers from the official library."""
    time = datetime.now(timezone.utc) + timedelta(minutes=minutes)
    signature = Webhook(secret).sign("a%2Eb", time, body)
    return {"Webhook-Id": "a%2Eb", "Webhook-Timestamp": str(int(time.timestamp())), "Webhook-Signature": signature}


@pytest.mark.parametrize("setting", ["batch_size=100", "batch_size=1", "cloudevents=true", "token=secret"])
def test_the_relays_encodings_are_undone_during_a_rotation(db, setting):
    db.migrate()
    with db.engine.begin() as connection:
        ids = [Outbox().enqueue(connection, **arguments_of(case)) for case in CASES["accepted"]]
    requests = db.webhooks("--set", setting, secret=f"{OTHER_SECRET} {SECRET}")

    for secret in [SECRET, OTHER_SECRET]:
        assert_delivered([event for request in requests for event in parse_webhook(*request, secret)], ids)
    for body, headers in requests:
        Webhook(SECRET).verify(body, dict(headers), json_parse=False)


def test_the_inbox_rows_name_the_outbox_and_do_not_depend_on_batches(db):
    tenants = ["a_outbox", "b_outbox"]
    with db.engine.begin() as connection:
        Outbox().install(connection)
        for tenant in tenants:
            Outbox(tenant).install(connection)
            Outbox(tenant).enqueue(connection, "e", idempotency_key="1.0 é%2E")

    for options, is_new in [([], True), (["--set=batch_size=10"], False)]:
        db.sql(*(f"UPDATE {tenant} SET status = 0" for tenant in tenants))
        requests = db.webhooks("--outboxes=?_outbox", *options)
        events = [event for request in requests for event in parse_webhook(*request, SECRET)]
        with db.engine.begin() as connection:
            assert [Inbox().first_time(connection, "example", event) for event in events] == [is_new, is_new]

    rows = db.sql("SELECT consumer, message_id FROM outbox_inbox ORDER BY consumer")
    assert rows == [("example/a_outbox", "a_outbox:1.0 é%2E"), ("example/b_outbox", "b_outbox:1.0 é%2E")]


@pytest.mark.parametrize(
    "secret",
    [
        OTHER_SECRET.removeprefix("whsec_").rstrip("="),
        f"\ufeff{SECRET}\r\n{OTHER_SECRET}\r\n".encode(),
        f'"{OTHER_SECRET}", "{SECRET}"',
        f"{OTHER_SECRET[:70]}\n{OTHER_SECRET[70:]}\n{SECRET}",
        [SECRET, OTHER_SECRET],
    ],
    ids=["bare", "file", "quoted", "wrapped", "list"],
)
def test_the_formats_of_a_secret(secret):
    [event] = parse_webhook(b"{}", signed(secret=OTHER_SECRET), secret)
    assert (event.id, event.json()) == ("a.b", {})


@pytest.mark.parametrize("secret", ["", None, [], "whsec_", "whsec_c2hvcnQ=", SECRET + "!"])
def test_a_bad_secret_is_a_configuration_error(secret):
    with pytest.raises(ValueError, match="secret"):
        parse_webhook(b"{}", signed(), secret)


def test_forged_and_old_requests_are_refused():
    valid = signed()
    forged = [signed("{ }"), signed(secret=OTHER_SECRET), signed(minutes=-60), signed(minutes=60)]
    for name in valid:
        forged += [valid | {name: value} for value in [None, "", "é", "nan", "9" * 5000, "v1,", valid[name] + "0"]]
    forged.append(valid | {"Webhook-Signature": valid["Webhook-Signature"].replace("v1,", "v2,")})

    for headers in forged:
        with pytest.raises(InvalidWebhook):
            parse_webhook(b"{}", headers, SECRET)
    assert parse_webhook(b"{}", signed(minutes=-60), SECRET, tolerance=timedelta(hours=2))


def test_an_unsigned_header_cannot_remove_the_payload():
    [event] = parse_webhook(b"{}", signed() | {"x-outbox-tombstone": "true"}, SECRET)
    assert event.payload == b"{}"


def test_raw_asgi_headers_are_accepted_and_a_parsed_body_is_not():
    headers = [(name.encode(), value.encode()) for name, value in (signed() | {"Tenant": "é"}).items()]
    assert parse_webhook(b"{}", headers, SECRET)[0].headers == {"tenant": "é"}
    with pytest.raises(TypeError, match="raw bytes"):
        parse_webhook({}, headers, SECRET)


def test_a_batch_can_have_any_layout():
    body = json.dumps([{"data": {"a": [1]}, "id": "1"}, {"id": "2", "data_base64": "Mg=="}], indent=2)
    assert [event.json() for event in parse_webhook(body, signed(body) | BATCH, SECRET)] == [{"a": [1]}, 2]


@pytest.mark.parametrize(
    "body",
    ["", "{}", "[1]", "[{}]", '[{"id":[]}]', '[{"id":"1","data_base64":"!"}]', '[{"id":"1","outboxheaders":"1"}]'],
)
def test_a_malformed_batch_is_refused(body):
    with pytest.raises(InvalidWebhook, match="malformed"):
        parse_webhook(body, signed(body) | BATCH, SECRET)
