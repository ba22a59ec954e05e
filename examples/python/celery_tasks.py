"""A Celery application whose tasks are started in a database transaction. See docs/celery.md."""

import os
import uuid
from typing import Any

from celery import Celery, Task
from kombu.utils.json import dumps
from sqlalchemy import Connection, text

app = Celery(broker=os.environ.get("AMQP_URL"))

ENQUEUE = {
    "postgresql": """
        SELECT outbox_enqueue(event_type => :queue, payload => :body, headers => CAST(:headers AS jsonb),
                              content_type => 'application/json')""",
    "mysql": "CALL outbox_enqueue(:queue, :body, NULL, NULL, :headers, 'application/json', NULL, NULL)",
    "sqlite": """
        INSERT INTO outbox (event_type, payload, headers, content_type) VALUES (:queue, :body, :headers, 'application/json')""",
}


def enqueue_task(connection: Connection, name: str, queue: str = "celery", **options: Any) -> str:
    """Starts a task if the transaction commits, and returns its id. Takes options such as args, kwargs and countdown."""
    task_id = str(uuid.uuid4())
    message = app.amqp.as_task_v2(task_id, name, **options)
    headers = message.headers | {"correlation_id": task_id}

    values = {"queue": queue, "body": dumps(message.body), "headers": dumps(headers)}
    connection.execute(text(ENQUEUE[connection.dialect.name]), values)
    return task_id


@app.task(name="send_receipt", bind=True)
def send_receipt(task: Task, order: str, fail_once: bool = False) -> None:
    if fail_once and task.request.retries == 0:
        raise task.retry(countdown=0)
    print(f"sent the receipt of {order} after {task.request.retries} retries")
