"""Links into the manual lead to a file and a heading that exist."""

import re
import sys

from conftest import ROOT, run


def tracked(*patterns):
    return [ROOT / name for name in run("git", "-C", ROOT, "ls-files", "--", *patterns).stdout.splitlines()]


def prose(page):
    return re.sub(r"(?ms)^ *```.*?^ *```", "", page.read_text("utf-8"))


def exists(directory, link):
    name, _, anchor = link.partition("#")
    target = directory / name
    if not anchor or not target.is_file():
        return target.exists()
    headings = re.findall(r"(?m)^#+ (.*)", prose(target))
    return anchor in [re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings]


def broken_links(pages):
    links = [
        (page, page.name + link if link.startswith("#") else link)
        for page in pages
        for link in re.findall(r"\]\(([^):\s]+)\)", prose(page))
    ]
    assert links
    return [f"{page}: {link}" for page, link in links if not exists(page.parent, link)]


def test_links_between_pages():
    assert broken_links(tracked("*.md")) == []


def test_the_contents_list_every_page():
    contents = ROOT / "docs/SUMMARY.md"
    listed = [contents.parent / link for link in re.findall(r"\]\((.+)\)", prose(contents))]
    assert sorted([contents, *listed]) == sorted(tracked("docs/*.md"))


def test_the_packaged_manual_is_complete(tmp_path):
    run(sys.executable, ROOT / "ops/release/manual.py", tmp_path)

    packaged = {ROOT / file.relative_to(tmp_path) for file in tmp_path.rglob("*") if file.is_file()}
    assert set(tracked("docs/*.md")) <= packaged <= set(tracked())
    assert broken_links(tmp_path.rglob("*.md")) == []
    # The tarball has another README in that place.
    assert ROOT / "README.md" not in packaged


def test_references_in_messages_alerts_and_the_sample_configuration():
    references = [
        (source, link)
        for source in tracked("crates/*/src/*.rs", "ops/*.yaml", "posthaste.toml")
        for link in re.findall(r"docs/[\w/-]+\.md(?:#[\w-]+)?", source.read_text("utf-8"))
    ]
    assert references
    assert [f"{source}: {link}" for source, link in references if not exists(ROOT, link)] == []
