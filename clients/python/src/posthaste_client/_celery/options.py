"""Decides which options of `apply_async`, and which settings of an app, a relay can apply."""

from collections.abc import Mapping
from datetime import datetime, timedelta, timezone
from typing import Any

from .._errors import InvalidMessage

_SUPPORTED = frozenset(
    {
        "add_to_parent",
        "argsrepr",
        "chain",
        "correlation_id",
        "countdown",
        "delivery_mode",
        "eta",
        "expires",
        "group_id",
        "group_index",
        "headers",
        "ignore_result",
        "kwargsrepr",
        "link",
        "link_error",
        "parent_id",
        "priority",
        "queue",
        "reply_to",
        "retries",
        "root_id",
        "route_name",
        "serializer",
        "shadow",
        "soft_time_limit",
        "stamped_headers",
        "task_id",
        "time_limit",
    }
)
# An application's tests often use the memory transport.
_TRANSPORTS = frozenset({"amqp", "amqps", "pyamqp", "librabbitmq", "memory"})


def check_options(options: Mapping[str, Any]) -> None:
    stamps = options.get("stamped_headers") or []
    for name, value in options.items():
        if value is None or name in _SUPPORTED or name in stamps:
            continue
        advice = "name a queue instead" if name in ("exchange", "routing_key") else "remove it"
        raise InvalidMessage(f"the option {name!r} cannot be applied through an outbox; {advice}")


def check_app(app: Any) -> None:
    if app.conf.task_protocol != 2:
        raise InvalidMessage("only task_protocol 2 is supported")

    urls = app.conf.broker_write_url or "amqp://"
    url = urls if isinstance(urls, str) else urls[0]
    transport = url.partition("://")[0] if "://" in url else app.conf.broker_transport or "amqp"
    if transport not in _TRANSPORTS:
        raise InvalidMessage(f"the app's broker is {transport}, but the relay can send tasks only to RabbitMQ")


def take_delay(options: dict[str, Any]) -> timedelta | None:
    """Removes `countdown` and `eta`. A worker would hold such a task, which can stall a quorum queue."""
    countdown = options.pop("countdown", None)
    eta = options.pop("eta", None)

    if countdown:
        try:
            return timedelta(seconds=countdown)
        except (TypeError, ValueError, OverflowError):
            raise InvalidMessage("countdown must be a number of seconds, up to ten years") from None
    if eta is None:
        return None

    if isinstance(eta, str):
        try:
            eta = datetime.fromisoformat(eta.replace("Z", "+00:00"))
        except ValueError:
            raise InvalidMessage("eta is not an ISO 8601 time") from None
    if not isinstance(eta, datetime) or eta.utcoffset() is None:
        raise InvalidMessage("eta must be a datetime with a time zone")
    return eta - datetime.now(timezone.utc)
