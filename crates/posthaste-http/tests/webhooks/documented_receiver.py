"""Passes requests to the receiver of docs/webhooks.md, and prints its statuses and the events that it handled."""

import json
import sqlite3
import sys
from typing import Any


def main() -> None:
    source, secret, requests = sys.argv[1:]
    documented: dict[str, Any] = {}
    exec(source, documented)
    db = sqlite3.connect(":memory:")
    handled = []

    def handle(event, headers):
        data = event.get_data()
        data = list(data) if isinstance(data, bytes) else data
        handled.append({**event.get_attributes(), "data": data, "outboxheaders": headers})

    statuses = [documented["receive"](bytes(it["body"]), it["headers"], secret, db, handle) for it in json.loads(requests)]
    json.dump({"statuses": statuses, "handled": handled}, sys.stdout, default=str)


if __name__ == "__main__":
    main()
