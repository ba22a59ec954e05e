"""Receives signed webhooks, and stores each message once however often it is delivered."""

import base64
import json
import os
from collections.abc import Iterator
from email.message import Message
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

from sqlalchemy import Column, LargeBinary, MetaData, Table, Text, create_engine, insert, text
from sqlalchemy.exc import IntegrityError, OperationalError
from standardwebhooks.webhooks import Webhook, WebhookVerificationError

MAX_BODY_BYTES = 1024 * 1024

engine = create_engine(os.environ["DATABASE_URL"])
webhook = Webhook(os.environ["WEBHOOK_SECRET"])
received = Table("received", MetaData(), Column("message_id", Text), Column("body", LargeBinary(MAX_BODY_BYTES)))


def messages(headers: Message, body: bytes) -> Iterator[tuple[str, str, bytes]]:
    """Yields the outbox name, id and payload of each message in a request. A relay with one outbox sends no name."""
    if "x-outbox-message-id" in headers or headers.get_content_type() != "application/cloudevents-batch+json":
        yield unquote(headers.get("x-outbox-name", "")), unquote(headers["webhook-id"]), body
        return
    for event in json.loads(body):
        payload = json.dumps(event["data"]).encode() if "data" in event else base64.b64decode(event.get("data_base64", ""))
        outbox = event.get("outboxname") or json.loads(event.get("outboxheaders", "{}")).get("x-outbox-name", "")
        yield outbox, event["id"], payload


def process(outbox: str, message_id: str, body: bytes) -> None:
    """The inbox entry and the effect commit together, or not at all."""
    # An id is unique only within its outbox.
    entry = {"consumer": f"example/{outbox}" if outbox else "example", "id": message_id}
    with engine.connect() as connection:
        try:
            connection.execute(text("INSERT INTO outbox_inbox (consumer, message_id) VALUES (:consumer, :id)"), entry)
        except IntegrityError:
            return  # Already processed. The relay still needs an acknowledgement.
        connection.execute(insert(received).values(message_id=message_id, body=body))
        connection.commit()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.send_response(self.receive())
        self.end_headers()

    def receive(self) -> HTTPStatus:
        length = self.headers.get("content-length", "0")
        if not length.isdecimal() or int(length) > MAX_BODY_BYTES:
            return HTTPStatus.BAD_REQUEST
        body = self.rfile.read(int(length))
        try:
            webhook.verify(body, dict(self.headers), json_parse=False)
        except (WebhookVerificationError, ValueError):
            return HTTPStatus.UNAUTHORIZED
        try:
            for outbox, message_id, payload in messages(self.headers, body):
                process(outbox, message_id, payload)
        except OperationalError as error:
            self.log_error("database error: %s", error.orig)
            return HTTPStatus.SERVICE_UNAVAILABLE
        return HTTPStatus.NO_CONTENT


if __name__ == "__main__":
    received.create(engine, checkfirst=True)
    server = ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", "8000"))), Handler)
    print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
