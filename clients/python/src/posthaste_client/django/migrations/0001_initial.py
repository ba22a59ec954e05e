from django.conf import settings
from django.db import migrations
from django.db.backends.base.schema import BaseDatabaseSchemaEditor

from posthaste_client import Outbox


def configured_outbox() -> Outbox:
    return Outbox(getattr(settings, "POSTHASTE_OUTBOX", "outbox"))


def install(apps: object, schema_editor: BaseDatabaseSchemaEditor) -> None:
    configured_outbox().install(schema_editor.connection)


def uninstall(apps: object, schema_editor: BaseDatabaseSchemaEditor) -> None:
    configured_outbox().uninstall(schema_editor.connection)


class Migration(migrations.Migration):
    initial = True
    # MySQL cannot create tables in a transaction. The other databases still run the migration in one.
    operations = [migrations.RunPython(install, uninstall, atomic=False)]
