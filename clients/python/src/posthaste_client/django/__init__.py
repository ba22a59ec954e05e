"""A Django app that installs the outbox. Add `posthaste_client.django` to `INSTALLED_APPS`, and run `migrate`.

The setting `POSTHASTE_OUTBOX` names the outbox. Its default is `outbox`. With `POSTHASTE_STRICT_TESTS = True`, the
transaction that wraps a test does not count as an `atomic()` block.
"""
