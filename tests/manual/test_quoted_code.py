"""The code on these pages is that of the examples, which `./test full` runs."""

import re

from conftest import ROOT


def unindented(code):
    return "\n".join(line.strip() for line in code.strip().splitlines())


def check_page(name, section=None):
    """Checks that each block is in the file that is linked before it. Returns the third part of those files' paths."""
    page = (ROOT / "docs" / name).read_text("utf-8")
    if section:
        page = page.split(f"\n## {section}\n")[1].split("\n## ")[0]
    linked, checked = None, set()
    for path, language, code in re.findall(r"\]\(\.\./(examples/[^)]+)\)|^```(\w+)\n(.*?)^```", page, re.M | re.S):
        if path:
            linked = ROOT / path
        elif language not in ("sh", "console"):
            source = unindented(linked.read_text("utf-8"))
            for paragraph in code.split("\n\n"):
                assert unindented(paragraph) in source, f"{linked} does not contain:\n{paragraph}"
            checked.add(linked.relative_to(ROOT).parts[2])
    return checked


def test_the_testing_page():
    assert check_page("testing.md") == {"tests"}


def test_the_consumers_of_the_language_pages():
    assert check_page("python.md", "Consuming") == {"shop.py"}
    assert check_page("typescript.md", "Consuming") == {"src"}
    assert check_page("python.md", "Consuming from RabbitMQ") == {"consumer.py"}
    assert check_page("typescript.md", "Consuming from RabbitMQ") == {"src"}


def test_the_typescript_page_and_both_examples_have_the_same_transaction_helpers():
    assert check_page("typescript.md", "Transactions") == {"src"}
    _, helpers = (ROOT / "examples/amqplib/src/transaction.ts").read_text("utf-8").split("\n\n", 1)
    assert helpers in (ROOT / "examples/express/src/database.ts").read_text("utf-8")


def test_the_frameworks_page():
    assert check_page("frameworks.md") == {path.name for path in (ROOT / "examples/frameworks").iterdir() if path.is_dir()}
