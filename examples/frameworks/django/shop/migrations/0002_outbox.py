from django.conf import settings
from django.db import migrations


def statements(name: str) -> list[str]:
    script = (settings.BASE_DIR / f"db/outbox/{name}.sql").read_text()
    return [sql for sql in script.split("\n\n") if not sql.startswith("DELIMITER")]


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RunSQL(statements("install"), reverse_sql=statements("uninstall"))]
