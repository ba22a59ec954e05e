"""Starts a Celery task if a database transaction commits. The relay publishes the task to RabbitMQ."""

from collections.abc import Mapping, Sequence
from typing import Any

from ._celery.message import build_task
from ._celery.overrides import Request, build_once
from ._fields import Id
from ._outbox import AsyncOutbox, Outbox

__all__ = ["enqueue_task", "enqueue_task_async"]


def enqueue_task(
    transaction: object,
    task: object,
    args: Sequence[object] | None = None,
    kwargs: Mapping[str, object] | None = None,
    *,
    outbox: Outbox | None = None,
    idempotency_key: Id | None = None,
    **options: Any,
) -> str:
    """Enqueues what `task.apply_async(args, kwargs, **options)` would send, and returns the task's id.

    The task can also be a signature, or the name of a task of the current app. The message's event type is the name
    of the task's queue. `countdown` and `eta` become the outbox's delay.

    Raises:
        InvalidMessage: The relay cannot apply an option, or the message breaks a rule.
        DuplicateKey: The idempotency key was already used.
        NoTransaction: The task would be committed by itself.
    """
    request = Request(task, args, kwargs, options, target=(transaction, outbox, idempotency_key))
    message = build_once(build_task, request)
    if isinstance(message, str):
        return message

    if isinstance(outbox, AsyncOutbox):
        raise TypeError("an AsyncOutbox needs enqueue_task_async")
    (outbox or Outbox()).enqueue(transaction, idempotency_key=idempotency_key, **message)
    return message["headers"]["id"]


async def enqueue_task_async(
    transaction: object,
    task: object,
    args: Sequence[object] | None = None,
    kwargs: Mapping[str, object] | None = None,
    *,
    outbox: AsyncOutbox | None = None,
    idempotency_key: Id | None = None,
    **options: Any,
) -> str:
    """`enqueue_task` for the transactions that `AsyncOutbox` takes."""
    request = Request(task, args, kwargs, options, target=(transaction, outbox, idempotency_key))
    message = build_once(build_task, request)
    if isinstance(message, str):
        return message

    await (outbox or AsyncOutbox()).enqueue(transaction, idempotency_key=idempotency_key, **message)
    return message["headers"]["id"]
