"""Refuses an enqueue in the SQLAlchemy listeners that run before their row is locked."""

import sys
from types import FrameType

from .._errors import PosthasteError

# A listener gets a plain connection, so only the functions that call it reveal its event.
_LISTENER_CALLERS = {"_organize_states_for_save": "update", "_organize_states_for_delete": "delete"}
# This function awaits what a listener passes to `await_only`. The listener is then suspended in a greenlet.
_GREENLET_DRIVER = "greenlet_spawn"


def refuse_early_listener() -> None:
    """Raises `PosthasteError` if the caller runs inside `before_update` or `before_delete`."""
    if "sqlalchemy.orm" in sys.modules:
        _check_stack(sys._getframe(1))


def _check_stack(frame: FrameType | None) -> None:
    while frame is not None:
        function = frame.f_code.co_name
        if function in _LISTENER_CALLERS:
            _check_state(frame.f_locals.get("state"), _LISTENER_CALLERS[function])
        elif function == _GREENLET_DRIVER:
            _check_stack(getattr(frame.f_locals.get("context"), "gr_frame", None))
        frame = frame.f_back


def _check_state(state: object, action: str) -> None:
    # A new object has no identity, and no concurrent writer.
    if getattr(state, "has_identity", False):
        raise PosthasteError(f"in before_{action}, no row lock orders concurrent events yet; enqueue in after_{action}")
