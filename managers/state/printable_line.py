"""Turns any text into a short printable line for tables and logs."""

from typing import Annotated

from pydantic import AfterValidator

LINE_MAX = 300  # characters


def one_line(text: str, chars_max: int = LINE_MAX) -> str:
    """Join a string into one line, replace unprintable characters by `?` and truncate it to `chars_max`."""
    line = " ".join(text.split())
    if not line.isprintable():
        line = "".join(letter if letter.isprintable() else "?" for letter in line)
    return line if len(line) <= chars_max else f"{line[: chars_max - 1]}…"


def elide_middle(text: str) -> str:
    """Like `one_line`, but keep the end of a long text too, where many errors name their cause."""
    line = one_line(text, len(text))
    head_chars = LINE_MAX // 3
    tail_chars = LINE_MAX - head_chars - 1
    return line if len(line) <= LINE_MAX else f"{line[:head_chars]}…{line[-tail_chars:]}"


Line = Annotated[str, AfterValidator(one_line)]
LongLine = Annotated[str, AfterValidator(lambda text: one_line(text, 3 * LINE_MAX))]  # several lines joined
