"""Reports how a file of the original AI service was read (docs/guide/migration.md).

A report holds names only, never values, because any value may be a secret.
"""

import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from difflib import SequenceMatcher

from ringrift_core.config.environment import SHOWN_CHARS_MAX, format_for_message


@dataclass(frozen=True, slots=True)
class MigrationReport:
    """The names of a file that are mapped to ours, and those that have no effect."""

    file: str = ""
    mapped: Mapping[str, str] = field(default_factory=dict)  # our name by the one in the file
    ignored: tuple[str, ...] = ()
    advice: tuple[str, ...] = ()

    @property
    def warnings(self) -> tuple[str, ...]:
        """One line for the whole file; none if it has only our names."""
        if not (self.mapped or self.ignored):
            return ()
        command = f"ringrift-p2p config convert {shlex.quote(self.file)}"
        return (f"{self.file}: {'; '.join(self.summarize())}; `{command}` writes a copy in the current format",)

    def summarize(self) -> list[str]:
        """A line for the mapped names and one for the ignored names, if there are any, then the advice."""
        lists = {
            "mapped from the original AI service": [f"{old} -> {new}" for old, new in self.mapped.items()],
            "ignored": [printable_name(name) for name in self.ignored],
        }
        return [f"{label}: {', '.join(names)}" for label, names in lists.items() if names] + [*self.advice]


def printable_name(name: str) -> str:
    """A name from a user's file as one short line."""
    return name if name.isprintable() and len(name) <= SHOWN_CHARS_MAX else format_for_message(name)


def is_typo(name: str, known: Iterable[str]) -> bool:
    """Whether a name is at most one edit away from a known one, apart from letter case and dashes.

    A looser match would reject valid names of the original service, such as `min_batch_size`.
    """
    name = name.lower().replace("-", "_")
    for other in known:
        if abs(len(name) - len(other)) <= 1:
            blocks = SequenceMatcher(None, name, other.lower()).get_matching_blocks()
            if max(len(name), len(other)) - sum(block.size for block in blocks) <= 1:
                return True
    return False
