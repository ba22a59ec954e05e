"""Keeps other tasks from changing the JSON columns of a model that is serialized after the flush.

Those columns are serialized before the call waits, and the others after its flush. So nothing is copied.
"""

from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple
from weakref import WeakValueDictionary


class _Member(NamedTuple):
    """The value of a column, and a JSON object with only that column."""

    value: object
    text: str


class Documents:
    """The values of a mapped Pydantic model that can be changed in place."""

    def __init__(self, model: Any) -> None:
        self._model = model
        self._members: dict[str, _Member] = {}
        self._task: object = None
        self._is_contested = False

    def read(self) -> None:
        """Must precede the first wait of an asynchronous call."""
        model = self._model
        values = vars(model)
        names = [name for name in _separable_fields(model.__class__) if _is_document(values.get(name).__class__)]
        if not names:
            return

        self._contest_earlier_call()
        # The serialization after the flush reports an error.
        with suppress(ValueError, RecursionError):
            self._members = {name: _Member(values[name], model.model_dump_json(include={name})) for name in names}

    def dump(self, flushed: Any) -> str:
        """Serializes the model or its snapshot. Pydantic writes the members in the order of the attributes."""
        if not (self._members and self._are_final()):
            return str(flushed.model_dump_json())

        parts = []
        written: set[str] = set()
        unwritten: set[str] = set()
        for name, value in list(vars(flushed).items()):
            member = self._members.get(name)
            if member is None or member.value is not value:
                unwritten.add(name)
                continue

            if unwritten:
                parts.append(flushed.model_dump_json(include=unwritten))
            parts.append(member.text)
            written.update(unwritten, [name])
            unwritten.clear()

        parts.append(flushed.model_dump_json(exclude=written))
        return "{" + ",".join([part[1:-1] for part in parts if part != "{}"]) + "}"

    def _contest_earlier_call(self) -> None:
        import asyncio

        self._task = asyncio.current_task()
        earlier = _latest.get(id(self._model))
        if earlier is not None and earlier._task is not self._task:
            earlier._is_contested = True
        _latest[id(self._model)] = self

    def _are_final(self) -> bool:
        """A listener's change belongs in the payload, but it cannot be told from that of a concurrent call."""
        return self._is_contested or not _has_listener(self._model._sa_instance_state)


# The documents of each model's latest unfinished call, by the model's identity.
_latest: WeakValueDictionary[int, Documents] = WeakValueDictionary()


@lru_cache(maxsize=1024)
def _is_document(cls: type) -> bool:
    return issubclass(cls, (dict, list, set)) or hasattr(cls, "model_dump_json")


@lru_cache(maxsize=1024)
def _separable_fields(cls: Any) -> list[str]:
    """The fields whose text depends on no other field. A serializer that is a method can read them all."""
    decorators = getattr(cls, "__pydantic_decorators__", None)
    if decorators is None or decorators.model_serializers or cls.model_dump_json.__module__ != "pydantic.main":
        return []

    custom = {name for each in decorators.field_serializers.values() for name in each.info.fields}
    return [] if "*" in custom else [name for name in cls.model_fields if name not in custom]


def _has_listener(state: Any) -> bool:
    mapper = state.mapper.dispatch
    if mapper.before_insert or mapper.before_update or mapper.after_insert or mapper.after_update:
        return True

    if state.session is None:
        return False
    session = state.session.dispatch
    return bool(
        session.before_flush or session.after_flush or session.after_flush_postexec or session.pending_to_persistent
    )
