"""Every relative link in the Markdown files, and every page that the sources name, leads to a file and a heading that exist."""
import os
import pathlib
import re

import servers

FENCED = re.compile(r"(?ms)^ *```.*?^ *```")
LINK = re.compile(r'\]\(([^)\s]+)\)|<img src="([^"]+)"')
CITATION = re.compile(r"docs/[\w/-]+\.md(?:#[\w-]+)?")


def files(root, *suffixes):
    for directory, below, names in os.walk(root):
        below[:] = [name for name in below if not name.startswith(".") and name not in ("target", "node_modules")]
        yield from (pathlib.Path(directory, name) for name in names if name.endswith(suffixes))


def prose(page):
    return FENCED.sub("", page.read_text())


def anchors(page):
    """The anchors that GitHub gives a page."""
    headings = re.findall(r"(?m)^#+ (.+)", prose(page))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings} | set(re.findall(r'<a id="(.+?)"', prose(page)))


def resolves(directory, link):
    name, _, anchor = link.partition("#")
    target = directory / name
    return target.exists() and (not anchor or anchor in anchors(target))


def broken_links(root):
    links = [(page, text or image) for page in files(root, ".md") for text, image in LINK.findall(prose(page))]
    return [f"{page.relative_to(root)}: {link}" for page, link in links
            if "://" not in link and not resolves(page.parent, page.name + link if link.startswith("#") else link)]


def test_links_resolve():
    assert broken_links(servers.ROOT) == []


def test_pages_that_messages_and_comments_name_exist():
    cited = [(file, link) for file in files(servers.ROOT, ".rs", ".java", ".py", ".toml", ".yml") for link in CITATION.findall(file.read_text())]
    assert cited
    assert [f"{file}: {link}" for file, link in cited if not resolves(servers.ROOT, link)] == []


def test_a_missing_page_or_heading_is_found(tmp_path):
    (tmp_path / "a.md").write_text("# Kafka's `tools`\n[1](#kafkas-tools) [2](a.md#kafkas-tools) [3](#code) [4](b.md)\n```\n# code\n[5](c.md)\n```\n")
    assert broken_links(tmp_path) == ["a.md: #code", "a.md: b.md"]
