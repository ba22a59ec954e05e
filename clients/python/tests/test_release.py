"""Builds both packages, installs them outside the checkout, and runs the examples through the real relay."""

import json
import os
import re
import shutil
import sys
from importlib.metadata import distributions
from pathlib import Path

import pytest
from support import ROOT, on, run

VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text("utf-8"), re.MULTILINE)[1]
PATH = f"{Path(os.environ['POSTHASTE_TEST_BINARY']).parent}:{os.environ['PATH']}"


@pytest.fixture(scope="module")
def artifacts(tmp_path_factory):
    directory = tmp_path_factory.mktemp("dist")
    run(ROOT / "ops/release/build", "--output", directory, "python-client", "typescript-client")
    run(ROOT / "ops/release/check", directory)
    return directory


def copy_example(name, directory):
    generated = shutil.ignore_patterns("node_modules", "dist", "__pycache__")
    return shutil.copytree(ROOT / "examples" / name, directory / name, ignore=generated)


def test_the_fastapi_example(artifacts, tmp_path):
    packages = str(tmp_path / "packages")
    wheel = artifacts / f"posthaste_client-{VERSION}-py3-none-any.whl"
    run(sys.executable, "-m", "pip", "install", "--no-index", "--target", packages, wheel)
    [installed] = distributions(path=[packages])
    assert not installed.requires
    assert "posthaste_client/py.typed" in map(str, installed.files)

    project = copy_example("fastapi", tmp_path)
    assert "5 passed" in run(sys.executable, "-m", "pytest", "-q", cwd=project, PYTHONPATH=packages, PATH=PATH)


@on("postgres")
def test_the_express_example(artifacts, db, tmp_path):
    # Node.js looks for packages in each parent directory. The outer one has Express and the driver.
    (tmp_path / "node_modules").symlink_to((ROOT / "clients/node_modules").resolve())
    inner = tmp_path / "inner"
    inner.mkdir()
    run("npm", "install", "--offline", "--prefix", inner, artifacts / f"posthaste-client-{VERSION}.tgz")
    manifest = json.loads((inner / "node_modules/posthaste-client/package.json").read_text("utf-8"))
    assert not {"dependencies", "peerDependencies", "bin"} & manifest.keys()

    project = copy_example("express", inner)
    assert " pass 4\n" in run("npm", "test", cwd=project, TEST_DATABASE_URL=db.plain_url, PATH=PATH)
