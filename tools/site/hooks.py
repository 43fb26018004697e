"""The hooks of mkdocs.yml, which make a site of pages that are written for GitHub.

Each page keeps its path in the tree, so relative links need no change. A link to a source file or
a directory leads to a generated page that shows it.
"""
# mypy: disable-error-code="import-not-found, import-untyped, misc"

import json
import logging
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit
from xml.etree import ElementTree

import pygments
from markdown import Extension
from markdown.preprocessors import Preprocessor
from markdown.treeprocessors import Treeprocessor
from markdown_it import MarkdownIt
from markdown_it.common.utils import escapeHtml
from mkdocs.structure.files import File, Files
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name
from pygments.util import ClassNotFound

TOP = Path(__file__).resolve().parents[2]
CONTENTS = ("*.md", "client/README.md", "client/*/README.md", "lunatic/guest/README.md",
            "docs/**/*.md", "docs/images/*")
SOURCE_PAGE = ".source.md"  # appended to the path of a source file or a directory
# What running an example may leave in its directory.
UNLISTED = (".*", "__pycache__", "build", "node_modules", "target", "secrets", "*.key", "*.token")
REMOTE_RESOURCE = re.compile(r'<(?:script|img|link)\b[^>]*\b(?:src|href)="((?:https?:)?//[^"]*)')
WORKER_SCRIPT = "search/worker.js"
# A page from file:// cannot start a worker from a file, but it can from a string.
WORKER_FROM_STRING = """if (location.protocol === "file:") {
  const url = URL.createObjectURL(new Blob([%s]));
  window.Worker = class extends Worker { constructor() { super(url); } };
}
"""

log = logging.getLogger("mkdocs.hooks")  # a warning fails the build


def highlight(code: str, language: str, _attributes: str) -> str:
    """Returns HTML, or an empty string for an unknown language."""
    try:
        lexer = get_lexer_by_name(language)
    except ClassNotFound:
        return ""
    return str(pygments.highlight(code, lexer, HtmlFormatter(nowrap=True)))


def render_html(_renderer: Any, tokens: Any, index: int, _options: Any, _env: Any) -> str:
    """Drops comments. The pages have no other HTML, so the rest is text."""
    text = re.sub(r"<!--.*?-->", "", tokens[index].content, flags=re.S)
    return str(escapeHtml(text))


def parse(text: str, colors: bool = False) -> ElementTree.Element:
    parser = MarkdownIt("commonmark", {"highlight": highlight if colors else None})
    parser.enable(["table", "strikethrough"])
    parser.add_render_rule("html_block", render_html)
    parser.add_render_rule("html_inline", render_html)
    return ElementTree.fromstring(f"<div>{parser.render(text)}</div>")


def find_source_links(root: ElementTree.Element) -> Iterator[tuple[ElementTree.Element, str]]:
    """Returns each link to something in the tree that is no page or image, and its path."""
    for link in root.iter("a"):
        url = urlsplit(link.attrib["href"])
        is_local = not url.scheme and not url.netloc
        if is_local and url.path and not url.path.endswith((".md", ".png")):
            yield link, url.path.rstrip("/")


def set_anchors(root: ElementTree.Element) -> None:
    """Names the headings as GitHub does. Duplicates get -1, -2 and so on."""
    anchors: set[str] = set()
    for element in root.iter():
        if not re.fullmatch(r"h[1-6]", element.tag):
            continue
        text = "".join(element.itertext()).lower()
        anchor = base = re.sub(r"[^\w -]", "", text).replace(" ", "-")
        number = 0
        while anchor in anchors:
            number += 1
            anchor = f"{base}-{number}"
        anchors.add(anchor)
        element.set("id", anchor)


class TakeText(Preprocessor):
    """Keeps the page from the parser of Python-Markdown."""

    text = ""

    def run(self, lines: list[str]) -> list[str]:
        self.text = "\n".join(lines)
        return []


class BuildTree(Treeprocessor):
    """Builds the tree from which MkDocs takes the title, the headings and the links."""

    def run(self, _empty: ElementTree.Element) -> ElementTree.Element:
        root = parse(self.md.preprocessors["take_text"].text, colors=True)
        set_anchors(root)
        for link, path in find_source_links(root):
            link.set("href", path + SOURCE_PAGE)
        for block in root.iter("pre"):
            block.set("class", "highlight")
        # The serializer of Python-Markdown does not escape what looks like an entity.
        for element in root.iter():
            element.text = (element.text or "").replace("&", "&amp;")
            element.tail = (element.tail or "").replace("&", "&amp;")
        return root


class CommonMark(Extension):
    """Replaces the parser of Python-Markdown, whose rules for lists differ from GitHub's."""

    def extendMarkdown(self, md: Any) -> None:
        md.preprocessors.register(TakeText(md), "take_text", 1000)
        md.treeprocessors.register(BuildTree(md), "build_tree", 1000)
        md.treeprocessors.deregister("inline")
        md.treeprocessors.deregister("prettify")


def describe_source(path: Path) -> str:
    """Returns the page for a source file or a directory."""
    title = f"# `{path.relative_to(TOP)}`\n"
    if path.is_dir():
        names = [entry.name for entry in sorted(path.iterdir())
                 if not any(entry.match(pattern) for pattern in UNLISTED)]
        return title + "".join(f"- [`{name}`]({quote(f'{path.name}/{name}')})\n" for name in names)
    text = path.read_text(encoding="utf-8", errors="replace")
    if "\0" in text:
        return title + "This is a binary file.\n"
    text = re.sub(r"[\x01-\x08\x0b-\x1f]", "\ufffd", text)  # XML has no control characters
    fence = "`" * 12
    return f"{title}{fence}{path.suffix[1:]}\n{text.rstrip()}\n{fence}\n"


def add_source_pages(page: Any, files: Any, config: Any) -> None:
    """Adds a page for each source that the page links to. MkDocs reports those that are missing."""
    directory = (TOP / page.src_uri).parent
    for _, link in find_source_links(parse(page.content_string)):
        path = Path(os.path.normpath(directory / unquote(link)))
        if TOP not in path.parents or not path.exists():
            continue
        uri = f"{path.relative_to(TOP)}{SOURCE_PAGE}"
        if files.get_file_from_path(uri) is None:
            source = File.generated(config, uri, content=describe_source(path))
            files.append(source)
            add_source_pages(source, files, config)


def on_config(config: Any) -> None:
    config.markdown_extensions.append(CommonMark())
    config.extra["polyfills"] = [WORKER_SCRIPT]  # instead of the theme's script from unpkg.com


def on_files(found: Any, config: Any) -> Any:
    """Replaces the files of docs/ with those of the whole tree, and keeps those of the theme."""
    files = Files(file for file in found if file.src_dir != config.docs_dir)
    for pattern in CONTENTS:
        for path in sorted(TOP.glob(pattern)):
            name = str(path.relative_to(TOP))
            files.append(File(name, str(TOP), config.site_dir, use_directory_urls=False))
    for page in files.documentation_pages():
        add_source_pages(page, files, config)
    worker = next(file for file in files if Path(file.src_uri).match("workers/search.*.js"))
    script = WORKER_FROM_STRING % json.dumps(worker.content_string)
    files.append(File.generated(config, WORKER_SCRIPT, content=script))
    return files


def on_page_markdown(_markdown: str, page: Any, **_others: Any) -> None:
    """Makes the search prefer the guides to the pages for maintainers and to the history."""
    uri = page.file.src_uri
    if uri.endswith(SOURCE_PAGE):
        page.meta["search"] = {"exclude": True}
    elif uri.startswith(("CHANGELOG.md", "docs/decisions/", "docs/internals/")):
        page.meta["search"] = {"boost": 0.3}


def on_post_page(html: str, page: Any, **_others: Any) -> None:
    for url in REMOTE_RESOURCE.findall(html):
        log.warning("%s loads %s, but the site must work offline", page.file.src_uri, url)
