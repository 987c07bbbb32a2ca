"""Documentation: links lead somewhere, the architecture page is complete, generated pages are up to date."""

import pkgutil
import re
from functools import cache
from pathlib import Path

import pytest

from tests.tidy import PACKAGES, ROOT, module_name, sources, tracked
from tests.tidy.cli_reference import cli_reference
from tests.tidy.configuration_reference import PAGE, configuration_reference
from tests.tidy.http_reference import PAGE as HTTP_PAGE
from tests.tidy.http_reference import http_reference
from tests.tidy.python_reference import PAGE as PYTHON_PAGE
from tests.tidy.python_reference import python_reference

PAGES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md"), *(ROOT / "tests").rglob("*.md")])
MANUAL_PAGES_MAX = 65  # in docs/, with the generated references; to add a page or a section, make room
MANUAL_WORDS_MAX = 85_000
FOREIGN = re.compile(r"/work/|/root/|\.\./shared|files\.pythonhosted|registry\.npmjs|deb\.debian\.org")
EXAMPLE_VARIABLES = ("registry.", "launcher.", "child.")  # objects in the tables of the Python reference


@cache
def anchors_of(page: Path) -> set[str]:
    """The anchors of a page's headings, as GitHub makes them."""
    headings = re.findall(r"(?m)^#+ (.*)", page.read_text("utf-8"))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def leads_somewhere(path: Path, anchor: str) -> bool:
    return path.exists() and (not anchor or anchor in anchors_of(path))


def test_the_manual_is_short():
    pages = list((ROOT / "docs").rglob("*.md"))
    assert len(pages) <= MANUAL_PAGES_MAX
    assert sum(len(page.read_text("utf-8").split()) for page in pages) <= MANUAL_WORDS_MAX


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_relative_links_lead_to_files_and_headings(page: Path):
    links = re.findall(r"\]\(([^)#:\s]*)(?:#([^)]*))?\)", page.read_text(encoding="utf-8"))
    assert [link for link in links if not leads_somewhere(page.parent / (link[0] or page.name), link[1])] == []


def test_files_named_in_docstrings_exist():
    broken = [
        f"{path}: {target} {anchor}"
        for path in sources(*PACKAGES, "tests")
        for target, anchor in re.findall(
            r"\b((?:docs|tests)/[\w/-]+\.(?:md|py))(?:#([\w-]+))?", path.read_text("utf-8")
        )
        if not leads_somewhere(ROOT / target, anchor)
    ]
    assert broken == []


def test_the_architecture_page_has_every_folder():
    """A folder of a package has a row, which names its subfolders."""
    page = (ROOT / "docs" / "architecture.md").read_text()
    rows = dict(re.findall(r"(?m)^\| `([\w/]+)/` \|(.*)", page))
    folders = [path.parent.relative_to(ROOT).parts for path in sources(*PACKAGES) if path.name == "__init__.py"]
    assert {"/".join(parts) for parts in folders if len(parts) == 2} == rows.keys() - {"p2p/dashboard"}
    subfolders = [parts for parts in folders if len(parts) > 2 and parts[-1] != "kernels"]
    assert [parts for parts in subfolders if f"`{parts[-1]}/`" not in rows["/".join(parts[:2])]] == []


def test_the_command_reference_is_generated_from_the_commands():
    page = ROOT / "docs" / "reference" / "cli.md"
    assert page.read_text() == cli_reference(), "run: python -m tests.tidy.cli_reference"


def test_the_configuration_reference_is_generated_from_the_schema():
    assert PAGE.read_text() == configuration_reference(), "run: python -m tests.tidy.configuration_reference"


def test_the_http_reference_is_generated_from_the_table_of_routes():
    assert HTTP_PAGE.read_text() == http_reference(), "run: python -m tests.tidy.http_reference"


def test_the_documents_names_are_generated_from_their_table():
    page = PYTHON_PAGE.read_text()
    assert page == python_reference(page), "run: python -m tests.tidy.python_reference"


def dotted_names(page: str) -> set[str]:
    """The dotted names in code spans, in full. A section that says "in `PACKAGE`" gives names relative to it."""
    names = set()
    for section in page.split("\n## "):
        package = re.search(r"[Ii]n `(ringrift_core[\w.]*)`", section)
        code = re.sub(r'"[^"]*"|\S+\.json', "", " ".join(re.findall(r"`([^`\n]+)`", section)))
        for name in re.findall(r"(?<![\w./])[a-z]\w*(?:\.\w+)+", code):
            if name.partition(".")[0] in PACKAGES:
                names.add(name)
            elif package and not name.startswith(EXAMPLE_VARIABLES):
                names.add(f"{package[1]}.{name}")
    return names


def test_the_python_reference_uses_todays_names():
    names = dotted_names((ROOT / "docs" / "reference" / "python.md").read_text("utf-8"))
    assert {"ringrift_core.nn.net.Net", "ringrift_core.selfplay.game_loop.Selfplay", "p2p.api.routes.ROUTES"} <= names
    for name in names:
        pkgutil.resolve_name(name)


def test_nothing_names_a_machine_or_a_registry():
    for path in tracked():
        if path.suffix in {".py", ".md", ".toml", ".txt", ""} and path != Path(__file__) and path.is_file():
            assert not FOREIGN.search(path.read_text(encoding="utf-8")), path


def test_the_readme_names_only_targets_that_exist():
    makefile = (ROOT / "Makefile").read_text()
    targets = set(re.findall(r"(?m)^([a-z]+):", makefile))
    named = set(re.findall(r"`?make ([a-z]+)", (ROOT / "README.md").read_text()))
    assert {"demo", "test"} <= named <= targets


def test_module_names_are_unique_nouns():
    names = [module_name(path) for path in sources(*PACKAGES)]
    assert not [name for name in names if re.search(r"utils|helpers|misc|common|v2|legacy|unified", name)]


def test_loggers_in_examples_exist():
    names = {name for page in PAGES for name in re.findall(r"logger=([\w.]+)", page.read_text("utf-8"))}
    assert names
    for name in names:
        assert "getLogger(__name__)" in (ROOT / f"{name.replace('.', '/')}.py").read_text("utf-8"), name
