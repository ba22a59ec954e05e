"""The cache depends on the layout of Cargo's target directory, which can change with any release."""

import json
import os
import shutil
import subprocess
from pathlib import Path

SCRIPT = Path(__file__).parents[1] / "dependency-cache"


def write_crate(directory: Path, manifest: str = "") -> None:
    (directory / "src").mkdir(parents=True)
    (directory / "src/lib.rs").touch()
    (directory / "build.rs").write_text("fn main() {}\n")
    (directory / "Cargo.toml").write_text(f'[package]\nname = "{directory.name}"\nedition = "2024"\n{manifest}')


def test_only_our_own_crates_are_compiled_again(tmp_path: Path) -> None:
    project, target = tmp_path / "posthaste-example", tmp_path / "target"
    write_crate(tmp_path / "dependency")
    write_crate(project, '[dependencies]\ndependency.path = "../dependency"\n')
    variables = os.environ | {"CARGO_TARGET_DIR": str(target), "POSTHASTE_TEST_CACHE": str(tmp_path / "cache")}

    def run(*command: str | Path) -> str:
        return subprocess.check_output(command, cwd=project, env=variables, text=True)

    run("cargo", "build", "--offline")
    assert "saved" in run(SCRIPT, "save")
    assert run(SCRIPT, "save") == ""

    shutil.rmtree(target)
    run(SCRIPT, "restore")
    messages = map(json.loads, run("cargo", "build", "--offline", "--message-format", "json").splitlines())
    compiled = {Path(it["manifest_path"]).parent for it in messages if it.get("fresh") is False}
    assert compiled == {project}
