"""Runs the code for `standardwebhooks` in docs/consuming.md, with the secret from `init` and the requests of a relay."""

import re
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from conftest import PROGRAMS, on
from standardwebhooks import WebhookVerificationError


@pytest.fixture
def receiver():
    """Yields a URL, and the list of the bodies and headers that it has received."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            requests.append((body, dict(self.headers)))
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}", requests
        server.shutdown()


@on("sqlite")
def test_a_tombstone_is_verified(db, receiver, tmp_path, monkeypatch):
    url, requests = receiver
    monkeypatch.chdir(tmp_path)
    db.cli("init", "--to", url)
    db.migrate()
    db.sql("""INSERT INTO outbox (event_type, aggregate_type, aggregate_id, payload)
              VALUES ('e', 'order', '7', '{"id": 7}'), ('e', 'order', '7', NULL)""")
    db.cli("relay", "--config", "posthaste.toml", "--drain")

    [code] = re.findall(r"```python\n(.*?)```", (PROGRAMS / "docs/consuming.md").read_text("utf-8"), re.DOTALL)
    names = {}
    exec(code, names)
    verified_payload = names["verified_payload"]
    assert [verified_payload(*request) for request in requests] == [{"id": 7}, None]

    (_, payload_headers), (_, tombstone_headers) = requests
    assert tombstone_headers["x-outbox-tombstone"] == "true"
    with pytest.raises(WebhookVerificationError):
        verified_payload(b"", payload_headers | {"x-outbox-tombstone": "true"})
