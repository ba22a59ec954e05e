"""The API check on two versions of a small crate."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

API = Path(__file__).parents[1]
METADATA = {"packages": [{"publish": None, "features": {}, "targets": [{"kind": ["lib"], "name": "sample"}]}]}


def listing(directory: Path, methods: str, implementor: str) -> Path:
    directory.mkdir()
    source = directory / "sample.rs"
    source.write_text(f"pub trait Sink {{ fn send(&self) {{}} {methods} }} impl<T> Sink for {implementor} {{}}")
    subprocess.run([API / "rustdoc", "-Zunstable-options", "--output-format=json", "-o", directory, source], check=True)

    lines = subprocess.check_output([sys.executable, API / "listing.py", directory], input=json.dumps(METADATA), text=True)
    result = directory / "api.txt"
    result.write_text(lines)
    return result


@pytest.mark.parametrize("attribute", ["", "#[doc(hidden)]"])
@pytest.mark.parametrize(("implementor", "hides"), [("std::sync::Arc<T>", True), ("Box<T>", True), ("T", True), ("Vec<T>", False)])
def test_a_new_method_on_a_pointer_must_be_accepted(tmp_path: Path, attribute: str, implementor: str, hides: bool) -> None:
    released = listing(tmp_path / "released", "", implementor)
    current = listing(tmp_path / "current", attribute + " fn outbox_limits(&self) {}", implementor)
    accepted = tmp_path / "accepted.txt"
    compare = [API / "compare", released, current, accepted]

    accepted.write_text("sample::Sink::outbox\n")
    result = subprocess.run(compare, capture_output=True, text=True, check=False)
    assert result.returncode == int(hides)
    assert ("sample::Sink::outbox_limits" in result.stderr) == hides

    accepted.write_text("sample::Sink::outbox_limits\n")
    subprocess.run(compare, check=True)
