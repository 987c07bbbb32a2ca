"""Checks of the repository itself: layers, sizes, imports and docs."""

import ast
import subprocess
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = ("config", "ringrift_core", "managers", "p2p", "ringrift")


def sources(*folders: str) -> Iterator[Path]:
    """Every Python file below the given folders of the repository."""
    for folder in folders:
        yield from sorted((ROOT / folder).rglob("*.py"))


def tracked() -> list[Path]:
    """Every file that is committed."""
    listed = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True)
    return [ROOT / name for name in listed.stdout.splitlines()]


def module_name(path: Path) -> str:
    """Dotted name of a file."""
    return ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """All statements below a node. This is several times as fast as `ast.walk`, which also visits expressions."""
    for block in ("body", "orelse", "handlers", "finalbody", "cases"):
        for child in getattr(node, block, ()):
            yield child
            yield from statements(child)


def parse_up_to_last_import(text: str) -> ast.Module:
    """Parse a module as far as it has imports, which usually is a small part of it."""
    end = text.find("\n\n", max(0, text.rfind("import ")))
    try:
        return ast.parse(text if end < 0 else text[:end])
    except SyntaxError:  # the blank line is inside a string or a statement
        return ast.parse(text)


@cache
def imports_of(path: Path) -> frozenset[str]:
    """Modules named by the import statements of a file, `from a import b` as a and a.b."""
    found = set()
    for node in statements(parse_up_to_last_import(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module:
            found |= {node.module} | {f"{node.module}.{alias.name}" for alias in node.names}
    return frozenset(found)
