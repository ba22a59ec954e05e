"""The image's build context has every tracked file that the build needs, and no secret of the manual."""

import re
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from conftest import ROOT, run


def is_ignored(path):
    """Implements the two forms that .dockerignore uses: a name in the root, and `**/` before a name at any depth."""
    parts = PurePosixPath(path).parts
    for line in (ROOT / ".dockerignore").read_text("utf-8").splitlines():
        names = parts if line.startswith("**/") else parts[:1]
        if any(fnmatchcase(name, line.removeprefix("**/")) for name in names):
            return True
    return False


def tracked():
    return run("git", "-C", ROOT, "ls-files").stdout.splitlines()


def test_the_secret_files_of_the_manual_are_ignored():
    pages = "\n".join((ROOT / path).read_text("utf-8") for path in tracked() if path.endswith(".md"))
    relative_path = r"""(?:--from-file=|--defaults-file=|(?:url|to|secret|token|password)(?:-file |_file = "))([a-z][\w./-]*)"""
    secrets = {*re.findall(relative_path, pages), "posthaste-secrets/webhook-secret", "new-secret"}
    assert {"database-url", "rabbitmq-url", "secrets/relay-url", "source.cnf"} <= secrets

    for directory in ["", "examples/fastapi/"]:
        assert [path for path in secrets if not is_ignored(directory + path)] == []


def test_no_source_is_ignored():
    assert list(filter(is_ignored, tracked())) == ["rust-toolchain.toml"]
