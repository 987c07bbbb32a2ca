"""Reports how a file of the original AI service was read (docs/guide/migration.md).

A report holds names only, never values, because any value may be a secret.
"""

import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from difflib import SequenceMatcher

from ringrift_core.config.environment import SHOWN_CHARS_MAX, format_for_message

# A file with this many old names is from the original service. A user who guesses names may hit one or two.
OLD_NAMES_MIN = 3
ABBREVIATION_CHARS_MIN = 3
STEM_CHARS_MIN = 5


@dataclass(frozen=True, slots=True)
class MigrationReport:
    """The names of a file that are mapped to ours, and those that have no effect."""

    file: str = ""
    mapped: Mapping[str, str] = field(default_factory=dict)  # from the name in the file to ours
    ignored: tuple[str, ...] = ()
    advice: tuple[str, ...] = ()

    @property
    def warnings(self) -> tuple[str, ...]:
        """One warning that lists the mapped and ignored settings and the advice, if there are any."""
        if not (self.mapped or self.ignored):
            return (f"{self.file}: {'; '.join(self.advice)}",) if self.advice else ()
        command = f"ringrift config convert {shlex.quote(self.file)}"
        return (f"{self.file}: {'; '.join(self.summarize())}; `{command}` writes a copy in the current format",)

    def summarize(self) -> list[str]:
        """A line for the mapped names and one for the ignored names, if there are any, then the advice."""
        lists = {
            "mapped from the original AI service": [f"{old} -> {new}" for old, new in self.mapped.items()],
            "ignored": [printable_name(name) for name in self.ignored],
        }
        return [f"{label}: {', '.join(names)}" for label, names in lists.items() if names] + [*self.advice]


def printable_name(name: str) -> str:
    """Return a name from a user's file, escaped and shortened if it would not fit on a line."""
    return name if name.isprintable() and len(name) <= SHOWN_CHARS_MAX else format_for_message(name)


def is_typo(name: str, known: Iterable[str]) -> bool:
    """Whether a name looks like a misspelling of a known one.

    Ignoring case and separators, it may differ by one edit or use other forms of the same words. A looser match would
    reject valid names of the original service, such as `min_batch_size`.
    """
    name = name.lower().replace("-", "_")
    return any(_is_within_one_edit(name, other) or _has_same_words(name, other) for other in map(str.lower, known))


def _is_within_one_edit(name: str, other: str) -> bool:
    name = name.replace("_", "")
    other = other.replace("_", "")
    if abs(len(name) - len(other)) > 1:
        return False
    blocks = SequenceMatcher(None, name, other).get_matching_blocks()
    return max(len(name), len(other)) - sum(block.size for block in blocks) <= 1


def _has_same_words(name: str, other: str) -> bool:
    """Whether two names consist of forms of the same words, like `auto_promotion` and `auto_promote`.

    Names of a single word never match, because that is too little evidence.
    """
    section, _, name = name.rpartition(".")
    other_section, _, other = other.rpartition(".")
    words = name.split("_")
    other_words = other.split("_")
    if section != other_section or len(words) != len(other_words):
        return False
    return len(words) > 1 and all(map(_is_same_word, words, other_words, strict=True))


def _is_same_word(word: str, other: str) -> bool:
    """Whether two words share a stem, or one abbreviates the other."""
    short, long = sorted((word, other), key=len)
    if len(short) < ABBREVIATION_CHARS_MIN:
        return word == other
    return long.startswith(short[:STEM_CHARS_MIN])
