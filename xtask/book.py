"""Builds the manual with mdBook, in the order of the README's index, and checks the links of the result."""

import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

REPO = Path(__file__).resolve().parents[1]
LINK = re.compile(r"\[([^]]*)\]\(([^)#\s:]+)(?:#[^)]*)?\)")
# The book lists the pages in the tables of these pages as their subchapters.
INDEXES = ("docs/guides/services.md", "docs/internals/overview.md")
SETTINGS = """
book.title = "hotspare"
# The default would rename each README.md without updating the links to it.
build.use-default-preprocessors = false
output.html.print.enable = false
output.html.input-404 = ""
output.html.smart-punctuation = false
"""


def linked_files() -> list[Path]:
    """Returns the README and everything that its links lead to."""
    found = [REPO / "README.md"]
    for page in found:
        for _, link in LINK.findall(page.read_text()) if page.suffix == ".md" else []:
            target = (page.parent / link).resolve()
            if target.is_file() and target not in found:
                found.append(target)
    return [path.relative_to(REPO) for path in found]


def chapter(title: str, link: str) -> str:
    text = f"- [{title}]({link})\n"
    if link in INDEXES:
        table = "".join(row for row in (REPO / link).read_text().splitlines() if row.startswith("|"))
        text += "".join(f"  - [{name}]({Path(link).parent / guide})\n" for name, guide in LINK.findall(table))
    return text


def summary(pages: list[Path]) -> str:
    text = "# Summary\n\n[Introduction](README.md)\n"
    for row in (REPO / "README.md").read_text().split("## Documentation")[1].splitlines():
        if row.startswith("|") and (links := LINK.findall(row)):
            text += f"\n# {row.split('|')[1].strip()}\n\n" + "".join(chapter(title, link) for title, link in links)
    text += "\n# Appendix\n\n"
    for page in pages:
        if f"({page})" not in text:
            first = (REPO / page).read_text().splitlines()[0]
            title = first.removeprefix("# ") if first.startswith("# ") else str(page)
            text += f"- [{title}]({page})\n"
    return text


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if value and name == "id")
        self.links.extend(value for name, value in attrs if value and name in ("href", "src"))


def broken_links(site: Path) -> list[str]:
    pages = {path: Page(path) for path in site.resolve().rglob("*.html")}
    errors = []
    for path, page in pages.items():
        for link in map(urlsplit, page.links):
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            has_anchor = not link.fragment or (target in pages and unquote(link.fragment) in pages[target].anchors)
            if not link.scheme and not (target.is_file() and has_anchor):
                errors.append(f"{path}: the link to {link.geturl()} is broken")
    return errors


def main() -> None:
    files = linked_files()
    site = REPO / "target/book"
    with tempfile.TemporaryDirectory() as root:
        for file in files:
            copy = Path(root, "src", file)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(REPO / file, copy)
        Path(root, "src/SUMMARY.md").write_text(summary([file for file in files if file.suffix == ".md"]))
        Path(root, "book.toml").write_text(SETTINGS)
        subprocess.run(["mdbook", "build", "--dest-dir", site, root], check=True)
    orphans = {page.relative_to(REPO) for page in REPO.glob("docs/**/*.md")} - set(files)
    if errors := broken_links(site) + [f"{page}: no page links to it" for page in sorted(orphans)]:
        sys.exit("\n".join(errors))


if __name__ == "__main__":
    main()
