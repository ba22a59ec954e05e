"""The package's warnings."""

import logging


def warn(text: str, *values: object) -> None:
    # Alembic's env.py disables every logger that exists when it starts, so this one is not created on import.
    logging.getLogger("posthaste_client").warning(text, *values, stacklevel=2)
