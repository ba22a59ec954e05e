from django.apps import AppConfig, apps
from django.conf import settings
from django.core import checks


class PosthasteConfig(AppConfig):
    name = "posthaste_client.django"
    label = "posthaste"

    def ready(self) -> None:
        checks.register(_check_tenant_lists)


def _check_tenant_lists(**options: object) -> list[checks.CheckMessage]:
    """If django-tenants has the app in both lists, only `public` gets an outbox, and all tenants share it."""
    configs = (PosthasteConfig, type(apps.get_app_config(PosthasteConfig.label)))
    spellings = {PosthasteConfig.name, *(f"{config.__module__}.{config.__name__}" for config in configs)}
    if any(spellings.isdisjoint(getattr(settings, name, ())) for name in ("SHARED_APPS", "TENANT_APPS")):
        return []

    error = checks.Error(
        f"{PosthasteConfig.name} is in both SHARED_APPS and TENANT_APPS, so tenants get no outbox of their own.",
        hint="To keep the outbox in public, remove the app from TENANT_APPS. To give each tenant its own, see "
        "'Splitting a django-tenants outbox' in docs/outboxes.md.",
        id="posthaste.E001",
    )
    return [error]
