"""The commands and Python snippets of the original service's five documents.

The folder `documents` has unchanged copies, named .txt so that formatters and the link check leave them alone.
"""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

DOCUMENTS = tuple(path.read_text("utf-8") for path in sorted(Path(__file__).with_name("documents").glob("*.txt")))
BLOCK = re.compile(r"^```(bash|python)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True, slots=True)
class Snippet:
    """A whole Python block, or one command of a bash block."""

    language: str
    text: str


@cache
def read_snippets() -> frozenset[Snippet]:
    """The distinct snippets of all documents."""
    return frozenset(
        Snippet(language, text.strip("\n"))
        for document in DOCUMENTS
        for language, body in BLOCK.findall(document)
        for text in (commands(body) if language == "bash" else [body])
    )


def find_snippet(fragment: str) -> Snippet:
    """The only snippet that contains `fragment`."""
    matches = [snippet for snippet in read_snippets() if fragment in snippet.text]
    assert len(matches) == 1, (fragment, matches)
    return matches[0]


def commands(block: str) -> Iterator[str]:
    """The commands of a bash block; lines of comments between them are none."""
    lines: list[str] = []
    for line in block.splitlines():
        if not lines and (not line.strip() or line.lstrip().startswith("#")):
            continue
        lines.append(line)
        if not line.endswith("\\") and is_whole("\n".join(lines)):
            yield "\n".join(lines)
            lines = []
    assert not lines, f"a command that bash does not understand: {lines}"


def is_whole(text: str) -> bool:
    """Whether bash takes a text as it stands. `<names>` in it are those that a reader fills in."""
    filled = re.sub(r"<([a-z_-]+)>", r"\1", text)
    return subprocess.run(["bash", "-n", "-c", filled], capture_output=True, check=False).returncode == 0
