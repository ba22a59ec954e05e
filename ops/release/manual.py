"""Copies the manual for a package: manual.py DIRECTORY

The copy has the layout of the repository. Beside docs/, it has each file that a link leads to, so that all links work.
"""

import argparse
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"

# Code is matched first, because it can look like a link. A target with a colon is a URL.
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]*`|(?<=\]\()(?P<path>[^):#\s]+)(?=[#)])", re.MULTILINE | re.DOTALL)


def resolve(page: Path, link: str) -> Path:
    """Returns the file that a relative link leads to. A directory is represented by its README."""
    target = Path(os.path.normpath(page.parent / link))
    if target.is_dir():
        target /= "README.md"

    if not target.is_file() or not target.is_relative_to(ROOT):
        raise SystemExit(f"error: {page} links to {link}, which is neither a file nor a directory with a README.md")
    return target


def replace_links(page: Path, new_link: Callable[[Path], str]) -> str:
    """Returns the text of a page with a new path in each relative link."""

    def replace(match: re.Match[str]) -> str:
        return new_link(resolve(page, match["path"])) if match["path"] else match[0]

    return CODE_OR_LINK.sub(replace, page.read_text("utf-8"))


def files() -> list[Path]:
    """Returns the pages, and all files that can be reached from them."""
    unread = list(DOCS.rglob("*.md"))
    found = set(unread)

    while unread:
        page = unread.pop()
        links = filter(None, CODE_OR_LINK.findall(page.read_text("utf-8")))
        new = {resolve(page, link) for link in links} - found
        found |= new
        unread += [file for file in new if file.suffix == ".md"]

    return sorted(found)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    directory = parser.parse_args().directory

    for file in files():
        copy = directory / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)


if __name__ == "__main__":
    main()
