"""Reads batches with the Standard Webhooks verifier and the CloudEvents SDK, and prints its statuses and the events."""

import json
import sys

from cloudevents.core.formats.json import JSONFormat
from standardwebhooks.webhooks import Webhook, WebhookVerificationError


def describe(item):
    event = JSONFormat().read(None, json.dumps(item))
    data = event.get_data()
    data = list(data) if isinstance(data, bytes) else data
    return {**event.get_attributes(), "data": data, "outboxheaders": json.loads(item.get("outboxheaders", "{}"))}


def main() -> None:
    secret, requests = sys.argv[1:]
    statuses = []
    handled = {}

    for request in json.loads(requests):
        try:
            batch = Webhook(secret).verify(bytes(request["body"]), request["headers"])
        except WebhookVerificationError:
            statuses.append(401)
            continue
        for item in batch:
            handled.setdefault(item["id"], describe(item))
        statuses.append(204)

    json.dump({"statuses": statuses, "handled": list(handled.values())}, sys.stdout, default=str)


if __name__ == "__main__":
    main()
