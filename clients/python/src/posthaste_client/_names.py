"""An outbox's name, and the names that Posthaste derives from it. The rules match those of the Rust library."""

import re
from dataclasses import dataclass
from functools import lru_cache
from typing import get_args

from ._script import Dialect

BRANCH_SUFFIX = "__branch"
# The side tables, and PostgreSQL's partitions.
_RELATED_TABLE = re.compile(
    r"(.+)_(lane|relay|destination|key|inbox|wake|migrations|adopted|default|p(?:\d{6}|\d{8})(?:_[0-9a-f]{16})?)"
)
_HASHED = re.compile(r"(.+)_[0-9a-f]{8}")
# A shortened name has 63 bytes, or up to three fewer if the cut falls inside a character.
_MIN_SHORTENED_BYTES = 60
# How much of its name a shortened branch keeps before the hash.
_KEPT_BRANCH_BYTES = 46


@dataclass(frozen=True)
class Table:
    """The outbox's table in one kind of database."""

    dialect: Dialect
    schema: str | None
    name: str

    def derived(self, suffix: str) -> str:
        """The name `<table>_<suffix>`. If that is too long, the table's name is shortened and a hash is added."""
        name = f"{self.name}_{suffix}"
        if self.dialect == "sqlite" or _fits(name, self.dialect):
            return name

        head = self.name
        tail = f"_{_fnv1a(self.name):08x}_{suffix}"
        while not _fits(head + tail, self.dialect):
            head = head[:-1]
        return head + tail

    def quote(self, name: str) -> str:
        quote = _quote_of(self.dialect)
        return quote + name.replace(quote, quote * 2) + quote

    def qualify(self, name: str) -> str:
        """Quotes the name of an object in the outbox's schema."""
        return self.quote(name) if self.schema is None else f"{self.quote(self.schema)}.{self.quote(name)}"

    def sql(self, suffix: str | None = None) -> str:
        """The quoted name of the table, or of the related object with this suffix."""
        return self.qualify(self.name if suffix is None else self.derived(suffix))

    def has_branch(self, table: str) -> bool:
        stem = table.removesuffix(BRANCH_SUFFIX)
        return stem != table and (stem.startswith(f"{self.name}_to_") or self._is_shortened_branch(table, stem))

    def owns(self, table: str) -> bool:
        if table == self.name or self.has_branch(table):
            return True

        related = _RELATED_TABLE.fullmatch(table)
        if related is None:
            return False
        stem, suffix = related.groups()
        return table == self.derived(suffix) or self.has_branch(stem) or self._is_shortened_branch(table, stem)

    def _is_shortened_branch(self, table: str, stem: str) -> bool:
        hashed = _HASHED.fullmatch(stem)
        if hashed is None or len(table.encode()) < _MIN_SHORTENED_BYTES:
            return False
        prefix = f"{self.name}_to_".encode()[:_KEPT_BRANCH_BYTES].decode(errors="ignore")
        return hashed[1].startswith(prefix) or prefix.startswith(hashed[1])


@lru_cache(maxsize=1024)
def parse_table(name: str, dialect: Dialect) -> Table:
    """Parses `table` or `schema.table` as `posthaste --table` does. On SQLite, a dot is a part of the table's name."""
    parts = [name] if dialect == "sqlite" else _split(name, _quote_of(dialect))
    for part in parts:
        if not part:
            raise ValueError(f"outbox name {name!r} is empty, or has an empty part")
        if not _fits(part, dialect):
            raise ValueError(f"outbox name {name!r} is longer than the database allows")
        # Drivers take ? and % for placeholders, even in a quoted name.
        if re.search(r"[\x00-\x1f\x7f-\x9f?%]", part):
            raise ValueError(f"outbox name {name!r} contains a control character, ? or %")
    return Table(dialect, parts[0] if len(parts) == 2 else None, parts[-1])


def possible_tables(name: str) -> list[Table]:
    """The table in each database that accepts the name. Raises `ValueError` if none does."""
    if not isinstance(name, str):
        raise TypeError(f"outbox name must be a string, not {type(name).__name__}")

    tables = []
    errors = []
    for dialect in get_args(Dialect):
        try:
            tables.append(parse_table(name, dialect))
        except ValueError as error:
            errors.append(error)
    if not tables:
        raise errors[0]
    return tables


def _split(name: str, quote: str) -> list[str]:
    identifier = f"({quote}(?:[^{quote}]|{quote}{quote})*{quote}|(?!{quote})[^.]*)"
    match = re.fullmatch(rf"(?:{identifier}\.)?{identifier}", name)
    if match is None:
        raise ValueError(f"outbox name {name!r} must be `table` or `schema.table`")

    parts = [part for part in match.groups() if part is not None]
    return [part[1:-1].replace(quote * 2, quote) if part.startswith(quote) else part for part in parts]


def _quote_of(dialect: Dialect) -> str:
    return "`" if dialect == "mysql" else '"'


def _fits(name: str, dialect: Dialect) -> bool:
    return len(name) <= 64 if dialect == "mysql" else len(name.encode()) <= 63


def _fnv1a(text: str) -> int:
    value = 0x811C9DC5
    for byte in text.encode():
        value = ((value ^ byte) * 0x01000193) & 0xFFFFFFFF
    return value
