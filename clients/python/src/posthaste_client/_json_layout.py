"""Keeps a MySQL outbox with a JSON payload column from rounding a number."""

import re
from decimal import Decimal, InvalidOperation

from ._errors import InvalidMessage
from ._names import Table
from ._script import Script, Statement

# A double holds any number of up to 15 digits, unless it is extremely small.
_MAYBE_INEXACT = re.compile(rb"[0-9](?:[0-9.]{15}|[eE]-[0-9]{3})")
_STRING_OR_NUMBER = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"?|(-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)', re.DOTALL)


def has_inexact_number(payload: bytes) -> bool:
    """Whether the payload, read as JSON, has a number that is neither a 64-bit integer nor a double."""
    if not _MAYBE_INEXACT.search(payload):
        return False
    return not all(_is_exact(number.decode()) for number in _STRING_OR_NUMBER.findall(payload) if number)


def _is_exact(number: str) -> bool:
    try:
        value = Decimal(number)
    except InvalidOperation:
        return False
    if number.lstrip("-").isdigit():
        return -(2**63) <= value < 2**64
    return value == Decimal(repr(float(number)))


def refuse_json_layout(table: Table) -> Script[None]:
    result = yield Statement(f"SHOW COLUMNS FROM {table.sql()} LIKE 'payload'")
    if any(column_type == "json" for _, column_type, *_ in result.rows):
        raise InvalidMessage(
            "the outbox has MySQL's JSON layout, which would round a number in this payload; "
            "send the number as a string, or use an outbox with the binary layout"
        )
