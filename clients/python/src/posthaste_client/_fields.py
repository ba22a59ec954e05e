"""Rules for the text fields of a message or an inbox entry. They match those of the Rust library."""

from uuid import UUID

from ._errors import InvalidMessage

MAX_NAME_CHARACTERS = 128
MAX_KEY_BYTES = 255

Id = str | int | UUID


def utf8(field: str, value: str) -> bytes:
    try:
        return value.encode()
    except UnicodeEncodeError:
        raise InvalidMessage(f"{field} contains a lone surrogate, which UTF-8 cannot represent") from None


def text(field: str, value: object) -> str:
    """Returns a string that every database stores unchanged."""
    if not isinstance(value, str):
        raise InvalidMessage(f"{field} must be a string, not {type(value).__name__}")
    if "\0" in value:
        raise InvalidMessage(f"{field} contains a NUL character, which is not allowed")
    if not value.isascii():
        utf8(field, value)

    # Some drivers would send the name of a string enum instead of its value.
    return value if type(value) is str else str.__str__(value)


def name(field: str, value: object, *, may_be_empty: bool = False) -> str:
    checked = text(field, value)
    if not checked and not may_be_empty:
        raise InvalidMessage(f"{field} is empty")
    if len(checked) > MAX_NAME_CHARACTERS:
        raise InvalidMessage(f"{field} has {len(checked)} characters, more than {MAX_NAME_CHARACTERS}")
    return checked


def id_as_text(field: str, value: object) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, int) and not isinstance(value, bool):
        return str(int(value))
    if isinstance(value, UUID):
        return str(value)
    raise InvalidMessage(f"{field} must be a string, an integer or a UUID, not {type(value).__name__}")


def key(field: str, value: object) -> str:
    checked = text(field, id_as_text(field, value))
    size = len(checked.encode())
    if not 1 <= size <= MAX_KEY_BYTES:
        raise InvalidMessage(f"{field} must have 1 to {MAX_KEY_BYTES} bytes, not {size}")
    return checked
