"""Tests of the relay's production configuration, as docs/testing.md describes them."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

CONFIG = Path(__file__).parent / "production.toml"


def test_an_order_has_a_route(posthaste):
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


def test_the_production_routes_deliver_an_order(client, posthaste, receiver, monkeypatch):
    monkeypatch.setenv("POSTHASTE_DESTINATION_BILLING_TO", receiver.url + "/billing/{event_type}")
    monkeypatch.setenv("POSTHASTE_DESTINATION_BILLING_SECRET", "whsec_" + "test" * 8)
    monkeypatch.setenv("POSTHASTE_DESTINATION_BUS_TO", receiver.url + "/bus")
    order = client.post("/orders").json()

    posthaste("migrate", "--config", CONFIG)  # creates the branches for fan-out
    posthaste("relay", "--config", CONFIG, "--drain", "--strict")

    assert receiver.bodies == {"/billing/order.created": order, "/bus": order}
