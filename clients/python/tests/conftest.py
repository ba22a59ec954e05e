import pytest
from support import new_database


@pytest.fixture
def db(request):
    """An empty database. It is on SQLite unless the test names others."""
    with new_database(getattr(request, "param", "sqlite")) as database:
        yield database


@pytest.fixture
def caplog(caplog):
    """Celery's test worker raises the level of the root logger."""
    caplog.set_level("WARNING", "posthaste_client")
    return caplog
