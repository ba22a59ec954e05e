"""The implementation of `posthaste_client.celery`."""
