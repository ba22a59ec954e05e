"""A Django app that installs the outbox. Add `posthaste_client.django` to `INSTALLED_APPS`, and run `migrate`.

The setting `POSTHASTE_OUTBOX` names the outbox. Its default is `outbox`.
"""
