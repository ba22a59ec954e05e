"""Verifies the symmetric (`v1`) signatures of Standard Webhooks."""

import base64
import hmac
import re
import time
from collections.abc import Mapping, Sequence
from datetime import timedelta

from ._errors import InvalidWebhook

Secret = str | bytes | Sequence[str | bytes]

# `openssl` and `base64` wrap a long secret. The rest is too short to be a secret itself.
_WRAPPED = re.compile(r"(?<=[A-Za-z0-9+/]{64})\s+(?=[A-Za-z0-9+/=]{4,28}(?![\w+/=]))")


def decode_secrets(secret: Secret) -> list[bytes]:
    """Decodes one or more secrets, in the formats of the relay's `secret` and `secret_file`."""
    entries = [secret] if isinstance(secret, (str, bytes)) else list(secret or [])

    words = []
    for entry in entries:
        if not isinstance(entry, (str, bytes)):
            raise TypeError(f"a webhook secret must be a string, not {type(entry).__name__}")
        text = entry.decode(errors="replace") if isinstance(entry, bytes) else entry
        words += re.findall(r"""[^\s,"'\ufeff]+""", _WRAPPED.sub("", text))

    if not words:
        raise ValueError("the webhook secret is empty")
    return [_decode_secret(word) for word in words]


def _decode_secret(secret: str) -> bytes:
    encoded = secret.removeprefix("whsec_").rstrip("=")
    if not re.fullmatch(r"[A-Za-z0-9+/]{32,86}", encoded) or len(encoded) % 4 == 1:
        raise ValueError("a webhook secret must be whsec_ followed by the Base64 of 24 to 64 bytes")
    return base64.b64decode(encoded + "=" * (-len(encoded) % 4))


def verify(body: bytes, headers: Mapping[str, str], keys: list[bytes], tolerance: timedelta) -> None:
    """Checks that the request is recent, and that one of its signatures was made with one of the keys."""
    for name in ("webhook-id", "webhook-timestamp", "webhook-signature"):
        if not headers.get(name):
            raise InvalidWebhook(f"the request has no {name} header")

    timestamp = headers["webhook-timestamp"]
    if not re.fullmatch(r"[0-9]{1,15}", timestamp):
        raise InvalidWebhook("webhook-timestamp is not a Unix time in seconds")
    difference = abs(time.time() - int(timestamp))
    if difference > tolerance.total_seconds():
        raise InvalidWebhook(f"webhook-timestamp differs from this machine's clock by {difference:.0f} s")

    content = f"{headers['webhook-id']}.{timestamp}.".encode(errors="surrogatepass") + body
    signatures = re.findall(r"(?<![^\s,])v1,([A-Za-z0-9+/=]+)", headers["webhook-signature"])
    for key in keys:
        expected = base64.b64encode(hmac.digest(key, content, "sha256")).decode()
        if any(hmac.compare_digest(expected, signature) for signature in signatures):
            return
    raise InvalidWebhook("no signature matches; check the secret, and pass the body exactly as it was received")
