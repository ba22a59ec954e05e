"""Puts the repository's portable SQL scripts into the package."""

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class SqlScripts(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root).resolve()
        # An sdist has the scripts, and an editable installation reads the repository's.
        if version == "editable" or (root / "src/posthaste_client/_sql").is_dir():
            return

        repository = root.parent.parent
        scripts = sorted(repository.glob("sql/*/*install.sql"))
        if not scripts:
            raise FileNotFoundError(f"{repository / 'sql'} has no scripts; build in a copy of the whole repository")

        package = "src/posthaste_client" if self.target_name == "sdist" else "posthaste_client"
        for script in scripts:
            build_data["force_include"][str(script)] = f"{package}/_sql/{script.parent.name}/{script.name}"
