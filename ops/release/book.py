"""The mdBook preprocessor that book.toml names.

Pages link to examples and other files outside docs/. This adds those files to the book as chapters, and points the links to
them. The book therefore needs no hosted copy of the repository.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from manual import DOCS, ROOT, files, replace_links

Chapter = dict[str, Any]


def path_in_book(file: Path) -> Path:
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    if file.suffix == ".md":
        return "repository" / file.relative_to(ROOT)
    # book.toml keeps this directory out of the search.
    return Path(f"listings/{file.relative_to(ROOT)}.md")


def content(file: Path) -> str:
    if file.suffix == ".md":
        directory = path_in_book(file).parent
        return replace_links(file, lambda target: os.path.relpath(path_in_book(target), directory))

    text = file.read_text("utf-8").rstrip("\n")
    fence = "```" + max(re.findall("`+", text), key=len, default="")
    language = file.suffix.removeprefix(".") or "text"
    return f"# `{file.relative_to(ROOT)}`\n\n{fence}{language}\n{text}\n{fence}\n"


def new_chapter(name: str, path: Path, text: str) -> Chapter:
    return {"name": name, "path": str(path), "source_path": str(path), "content": text, "sub_items": [], "parent_names": []}


def chapters(items: list[Any]) -> Iterator[Chapter]:
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def appendix(number: int) -> Chapter:
    """Returns a chapter that lists the linked files, and has each of them as a section."""
    introduction = "# Linked files\n\nThe manual links to these files of the repository.\n\n"
    parent = new_chapter("Linked files", Path("linked-files.md"), introduction)
    parent["number"] = [number]

    outside = [file for file in files() if not file.is_relative_to(DOCS)]
    for index, file in enumerate(outside, start=1):
        section = new_chapter(str(file.relative_to(ROOT)), path_in_book(file), content(file))
        # The sidebar takes a chapter's depth from its number.
        section["number"] = [number, index]
        parent["sub_items"].append({"Chapter": section})
        parent["content"] += f"- [`{section['name']}`]({section['path']})\n"

    return parent


def main() -> None:
    # mdBook first asks whether the preprocessor supports a renderer.
    if sys.argv[1:2] == ["supports"]:
        return

    _context, book = json.load(sys.stdin.buffer)
    for chapter in chapters(book["items"]):
        chapter["content"] = content(DOCS / chapter["source_path"])

    book["items"].append({"Chapter": appendix(len(book["items"]))})
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
