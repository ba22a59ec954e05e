"""Lets pytest-django create and flush the outbox, which has no model. Name this module in `pytest_plugins`."""

from django.apps import AppConfig, apps
from django.conf import settings
from django.db import connections, router
from django.db.models.signals import post_migrate

from posthaste_client import Outbox

__all__ = ["pytest_configure"]


def pytest_configure() -> None:
    post_migrate.connect(_prepare_outbox)


def _prepare_outbox(sender: AppConfig, using: str, **details: object) -> None:
    """Django sends the signal for each app with models, after `migrate` and after `flush`."""
    first_app = next(app for app in apps.get_app_configs() if app.models_module is not None)
    if sender is not first_app or not router.allow_migrate(using, "posthaste"):
        return

    outbox = Outbox(getattr(settings, "POSTHASTE_OUTBOX", "outbox"))
    is_migration = "plan" in details
    if is_migration:
        outbox.install(connections[using])
    else:
        outbox.clear(connections[using])
