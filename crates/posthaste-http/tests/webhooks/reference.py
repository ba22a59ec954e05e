"""Reads one request with the Standard Webhooks verifier and the CloudEvents SDK, and prints what they found."""

import json
import sys

from cloudevents.core.bindings.http import HTTPMessage, from_binary_event
from standardwebhooks.webhooks import Webhook, WebhookVerificationError


def verifies(secret: str, message: HTTPMessage) -> bool:
    try:
        Webhook(secret).verify(message.body, message.headers, json_parse=False)
    except WebhookVerificationError:
        return False
    return True


def main() -> None:
    request = json.loads(sys.argv[1])
    message = HTTPMessage(headers=request["headers"], body=bytes(request["body"]))
    result: dict[str, object] = {"verified": [verifies(secret, message) for secret in sys.argv[2:]]}
    if "ce-specversion" in message.headers:
        event = from_binary_event(message)
        result["event"] = {**event.get_attributes(), "data": event.get_data()}
    json.dump(result, sys.stdout, default=str)


if __name__ == "__main__":
    main()
