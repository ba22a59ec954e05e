"""The code in docs/frameworks.md is that of examples/frameworks, which `./test full frameworks` runs."""

import re

from conftest import ROOT


def unindented(code):
    return "\n".join(line.strip() for line in code.strip().splitlines())


def test_each_block_is_in_the_file_that_is_linked_before_it():
    page = (ROOT / "docs/frameworks.md").read_text("utf-8")
    linked, checked = None, set()
    for path, language, code in re.findall(r"\]\(\.\./(examples/frameworks/[^)]+)\)|^```(\w+)\n(.*?)^```", page, re.M | re.S):
        if path:
            linked = ROOT / path
        elif language != "sh":
            source = unindented(linked.read_text("utf-8"))
            for paragraph in code.split("\n\n"):
                assert unindented(paragraph) in source, f"{linked} does not contain:\n{paragraph}"
            checked.add(linked.relative_to(ROOT).parts[2])
    assert checked == {path.name for path in (ROOT / "examples/frameworks").iterdir() if path.is_dir()}
