"""The records of `/advice`: the headline, and what is wrong, what it costs and what to do about it."""

from typing import Literal

from pydantic import Field

from managers.state.printable_line import Line, LongLine
from managers.state.records.base import StateRecord


class RemedyButton(StateRecord):
    """A button: a request to the node (`method`, `path`, `body`), or a view of the dashboard to open."""

    label: Line
    method: str | None = None
    path: str | None = None
    body: dict[str, object] | None = None
    view: str | None = None


RESUME = RemedyButton(label="Resume", method="POST", path="/admin/resume", body={})


class Headline(StateRecord):
    """The one sentence that says how the cluster is doing."""

    id: Line  # identifies the subject, and stays the same when only the wording changes
    level: Literal["bad", "news", "quiet"]  # bad: a problem needs a person; news: an outcome; quiet: nothing new
    text: Line
    second: LongLine = ""  # a second sentence that says what is stuck, or gives the cause


class AdviceRow(StateRecord):
    """One condition, or several similar ones."""

    id: Line  # stays the same while the condition lasts
    level: Literal["bad", "warn"]  # bad: something is stuck; warn: it is slower or less safe than it could be
    text: Line
    why: LongLine = ""  # the cause and the remedy
    cost: Line = ""  # what the problem costs; "" if that is unknown
    game: str | None = None
    node: str | None = None
    remedy: RemedyButton | None = None


class Advice(StateRecord):
    """How the cluster is doing, and what to do about it, the most costly first."""

    at: float  # time of the status from which the advice was built
    headline: Headline
    advice: tuple[AdviceRow, ...]
    more: int  # number of rows that were left out
    # suggestions while nothing is wrong; left out if empty
    hints: tuple[Line, ...] = Field(default=(), exclude_if=lambda hints: not hints)
