"""Prints the CloudEvents attributes in a JSON object of NATS headers.

The SDK has no NATS binding. Its HTTP binding has the same prefix and percent-encoding.
"""

import json
import sys

from cloudevents.core.bindings.http import HTTPMessage, from_binary_event

event = from_binary_event(HTTPMessage(headers=json.loads(sys.argv[1]), body=b""))
print(json.dumps(event.get_attributes(), default=str))
