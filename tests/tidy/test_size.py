"""Files and functions stay readable: at most 600 lines and 60 lines, with a ratchet for what is over."""

import ast
import re
import tomllib
from pathlib import Path

import pytest

from tests.tidy import PACKAGES, ROOT, sources, statements

FILE_LINES_MAX = 600
TEST_FILE_LINES_MAX = 800
FUNCTION_LINES_MAX = 60
DEFINITION = re.compile(r"\n( *)(def|async def|class) ")
RATCHET = tomllib.loads((Path(__file__).parent / "ratchet.toml").read_text())


def over(found: dict[str, int], allowed: dict[str, int]) -> list[str]:
    wrong = [f"{name}: {size} lines" for name, size in found.items() if size > allowed.get(name, 0)]
    stale = [
        f"{name}: lower its number to {found.get(name, 0)}" for name in allowed if found.get(name, 0) < allowed[name]
    ]
    return wrong + stale


def test_files_are_short():
    found = {}
    for folder, limit in [
        *((package, FILE_LINES_MAX) for package in (*PACKAGES, "benchmarks")),
        ("tests", TEST_FILE_LINES_MAX),
    ]:
        for path in sources(folder):
            lines = len(path.read_text(encoding="utf-8").splitlines())
            if lines > limit:
                found[str(path.relative_to(ROOT))] = lines
    assert over(found, RATCHET["files"]) == []


def may_have_long_function(text: str) -> bool:
    """A quick test that spares most files the parser: a function ends before the next definition outside it."""
    text = f"\n{text}\nclass End"
    definitions = list(DEFINITION.finditer(text))
    for number, definition in enumerate(definitions):
        if definition[2] == "class":
            continue
        following = next(other for other in definitions[number + 1 :] if len(other[1]) <= len(definition[1]))
        span = text[definition.start() : following.start()]
        may_end_in_string = span.count('"""') % 2 == 1 or "'''" in span
        if may_end_in_string or span.count("\n") > FUNCTION_LINES_MAX:
            return True
    return False


def long_functions(text: str) -> dict[str, int]:
    """The number of lines of each function that is over the limit."""
    if not may_have_long_function(text):
        return {}
    functions = (
        node for node in statements(ast.parse(text)) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    )
    sizes = ((node.name, node.end_lineno - node.lineno + 1) for node in functions)
    return {name: lines for name, lines in sizes if lines > FUNCTION_LINES_MAX}


def test_functions_are_short():
    found = {}
    for path in sources(*PACKAGES, "benchmarks", "tests"):
        for name, lines in long_functions(path.read_text(encoding="utf-8")).items():
            found[f"{path.relative_to(ROOT)}:{name}"] = lines
    assert over(found, RATCHET["functions"]) == []


@pytest.mark.parametrize(
    "start",
    [
        "def long():\n    pass\n    pass\n",
        "async def long():\n    def inner():\n        pass\n",
        'def long():\n    """\nclass InString: """\n',
    ],
)
def test_a_function_with_one_line_too_many_is_noticed(start):
    at_limit = start + "    pass\n" * (FUNCTION_LINES_MAX - 3)
    assert long_functions(at_limit) == {}
    assert long_functions(at_limit + "    pass") == {"long": FUNCTION_LINES_MAX + 1}


def test_the_ratchet_notices_what_grows_and_what_shrank():
    assert over({"a.py": 700}, {}) == ["a.py: 700 lines"]
    assert over({"a.py": 700}, {"a.py": 700}) == []
    assert over({"a.py": 701}, {"a.py": 700}) == ["a.py: 701 lines"]
    assert over({"a.py": 650}, {"a.py": 700}) == ["a.py: lower its number to 650"]
