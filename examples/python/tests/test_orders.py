"""Tests of producer.py, as docs/testing.md describes them. They need `posthaste` on the PATH."""

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from producer import create_order, orders
from sqlalchemy import NullPool, create_engine

CONFIG = Path(__file__).parents[1] / "posthaste.toml"


def posthaste(*arguments):
    return subprocess.run(["posthaste", *arguments], stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout


def events():
    lines = posthaste("list", "--json", "--limit", "1000").splitlines()
    ids = sorted({json.loads(line)["id"] for line in lines})  # with fan-out, each copy has a line
    return [json.loads(posthaste("show", each, "--json").splitlines()[0]) for each in ids]


@pytest.fixture
def engine(tmp_path, monkeypatch):
    monkeypatch.setenv("POSTHASTE_DATABASE_URL", f"sqlite:{tmp_path}/shop.db")
    posthaste("migrate")
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db", poolclass=NullPool)
    orders.create(engine)
    return engine


def test_a_request_produces_one_event(engine):
    with engine.begin() as connection:
        create_order(connection, "tea", delay=0, key=None)

    [event] = events()
    assert event["event_type"] == "order.created"
    assert json.loads(event["payload"]) == {"id": 1, "note": "tea"}


def test_a_rollback_produces_none(engine):
    with pytest.raises(ValueError), engine.begin() as connection:
        create_order(connection, "tea", delay=0, key=None)
        raise ValueError("the card was declined")

    assert events() == []


def test_an_order_has_a_route():
    answer = json.loads(posthaste("config", "route", "--config", CONFIG, "--event-type", "order.created", "--json"))

    billing, bus = answer["destinations"]
    assert billing["address"]["url"] == "https://billing.example/hooks/order.created"
    assert bus["address"]["routing_key"] == "order.created"


class Recorder(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.bodies[self.path] = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def receiver():
    with HTTPServer(("127.0.0.1", 0), Recorder) as server:
        server.url = f"http://127.0.0.1:{server.server_port}"
        server.bodies = {}
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def test_the_production_routes_deliver_an_order(engine, receiver, monkeypatch):
    monkeypatch.setenv("POSTHASTE_DESTINATION_BILLING_TO", receiver.url + "/billing/{event_type}")
    monkeypatch.setenv("POSTHASTE_DESTINATION_BILLING_SECRET", "whsec_" + "test" * 8)
    monkeypatch.setenv("POSTHASTE_DESTINATION_BUS_TO", receiver.url + "/bus")
    posthaste("migrate", "--config", CONFIG)  # creates the branches for fan-out
    with engine.begin() as connection:
        create_order(connection, "tea", delay=0, key=None)

    posthaste("relay", "--config", CONFIG, "--drain", "--strict")

    order = {"id": 1, "note": "tea"}
    assert receiver.bodies == {"/billing/order.created": order, "/bus": order}
    assert len(events()) == 1
