"""The documented names in docs/guide/migration.md, generated from p2p/client/documented.py.

`python -m tests.tidy.python_reference` writes them; the rest of the page is written by hand.
"""

from collections.abc import Iterable

from p2p.client.documented import CLASSES, DEPRECATED, IMPORTS, MODULES, SCRIPTS, NameMapping
from tests.tidy import ROOT

PAGE = ROOT / "docs" / "guide" / "migration.md"
BEGIN = "<!-- generated from here: python -m tests.tidy.python_reference -->\n"
END = "<!-- to here -->\n"


def table(head: str, rows: Iterable[NameMapping]) -> list[str]:
    """Rows of one kind."""
    lines = [f"| {head} | use | in this version |", "|---|---|---|"]
    return [*lines, *(line(row) for row in rows), ""]


def line(row: NameMapping) -> str:
    """One row."""
    source = f" (`{row.target.partition(':')[0]}`)" if row.target else ""
    return f"| `{row.documented_name}` | {row.replacement}{source} | {'yes' if row.available else 'no'} |"


def section() -> str:
    """The generated part."""
    lines = [
        *table("import", IMPORTS),
        *table("script", SCRIPTS),
        *table("module", MODULES),
        *table("class, loop, service or file", CLASSES),
        "Names that the documents themselves call deprecated:",
        "",
        *table("name", DEPRECATED),
    ]
    return "\n" + "\n".join(lines)


def python_reference(page: str) -> str:
    """The page with the generated part as it is to be."""
    before, begin, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    assert begin, f"{PAGE} has no {BEGIN}"
    assert end, f"{PAGE} has no {END}"
    return before + BEGIN + section() + END + after


if __name__ == "__main__":
    PAGE.write_text(python_reference(PAGE.read_text()))
