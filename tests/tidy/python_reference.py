"""The names of `p2p.client` in docs/guide/migration.md, generated from p2p/client/documented.py.

`python -m tests.tidy.python_reference` writes them; the rest of the page is written by hand.
"""

from collections import defaultdict

from p2p.client.documented import IMPORTS
from tests.tidy import ROOT

PAGE = ROOT / "docs" / "guide" / "migration.md"
BEGIN = "<!-- generated from here: python -m tests.tidy.python_reference -->\n"
END = "<!-- to here -->\n"


def section() -> str:
    """The generated part: the names of each module of the original service."""
    names = defaultdict(list)
    for row in IMPORTS:
        module, _, name = row.documented_name.rpartition(".")
        if row.available:
            names[module].append(f"`{name}`")
    return "\n" + "".join(f"* `{module}`: {', '.join(names[module])}\n" for module in sorted(names)) + "\n"


def python_reference(page: str) -> str:
    """The page with the generated part as it is to be."""
    before, begin, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    assert begin, f"{PAGE} has no {BEGIN}"
    assert end, f"{PAGE} has no {END}"
    return before + BEGIN + section() + END + after


if __name__ == "__main__":
    PAGE.write_text(python_reference(PAGE.read_text()))
