"""Changes what a library sees of one of its objects, without changing that object."""

from typing import Any


class Overlay:
    """A view of an object in which some attributes are replaced. It passes `isinstance` and `super` as that object."""

    def __init__(self, target: object, **replaced: object) -> None:
        vars(self).update(replaced, _target=target)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._target, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._target, name, value)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return self._target.__class__
