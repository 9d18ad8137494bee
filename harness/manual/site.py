"""Hooks for MkDocs that make links out of docs/ work on the site as they do in the plain files.

Each file of the repository that a page links to becomes a page below `repository/`. A link to a folder becomes text.
A link to a missing file stays, so that the strict build reports it.
"""

import os
import re
from pathlib import Path
from typing import Final

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT: Final = Path(__file__).resolve().parents[2]
DOCS: Final = ROOT / "docs"
OUTSIDE: Final = "repository/"
LINK: Final = re.compile(r"\[(?P<text>[^][]*)\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)]*)?\)")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the linked files, and the files that those link to."""
    unread = sorted(DOCS.rglob("*.md"))
    while unread:
        page = unread.pop()
        for link in LINK.finditer(page.read_text()):
            target = (page.parent / link["path"]).resolve()
            if target.is_file() and files.get_file_from_path(uri := _uri(target)) is None:
                files.append(File.generated(config, uri, content=_page(target), inclusion=InclusionLevel.NOT_IN_NAV))
                if target.suffix == ".md":
                    unread.append(target)
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Point each link at the place of its target on the site."""
    uri = page.file.src_uri
    source = ROOT / uri.removeprefix(OUTSIDE) if uri.startswith(OUTSIDE) else DOCS / uri
    if uri.startswith((OUTSIDE, "adr/")):
        page.meta.setdefault("search", {"boost": 0.3})  # a user's pages come first

    def moved(link: re.Match[str]) -> str:
        target = (source.parent / link["path"]).resolve()
        if target.is_dir():
            return link["text"]
        if not target.exists():
            return link[0]
        return f"[{link['text']}]({os.path.relpath(_uri(target), Path(uri).parent)}{link['anchor'] or ''})"

    return LINK.sub(moved, markdown) if source.exists() else markdown  # a listing has no source of its name


def _uri(path: Path) -> str:
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    return f"{OUTSIDE}{path.relative_to(ROOT)}".removesuffix(".md") + ".md"


def _page(path: Path) -> str:
    if path.suffix == ".md":
        return path.read_text()
    head = f"---\nsearch:\n  exclude: true\n---\n# {path.relative_to(ROOT)}\n"
    return f"{head}\n````{path.suffix[1:]}\n{path.read_text()}````\n"
