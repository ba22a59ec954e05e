"""Operations as generators of statements, so that blocking and asynchronous drivers share their logic."""

from collections.abc import Callable, Generator, Sequence
from typing import Literal, NamedTuple, TypeVar

T = TypeVar("T")
Dialect = Literal["postgres", "mysql", "sqlite"]


class Statement(NamedTuple):
    sql: str
    """The SQL, with `?` for each value. It contains no other `?`, and no `%`."""
    values: Sequence[object] = ()


class Result(NamedTuple):
    rows: list[list[str | None]]
    """The values are text, however the driver is configured to convert them."""
    affected: int = 0
    """The number of changed rows. Only MySQL needs it, because the other databases have RETURNING."""


Script = Generator[Statement, Result, T]
Operation = Callable[[Dialect], Script[T]]


def as_hex(value: str | bytes | None) -> str | None:
    """Encodes a value for MySQL's UNHEX, so that the connection's character set and SQL mode cannot change it."""
    if value is None:
        return None
    return value.encode().hex() if isinstance(value, str) else value.hex()
