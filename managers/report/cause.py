"""Cause: why a machine is slower than it should be."""

from typing import Literal

from managers.report.advice_records import Remedy
from managers.state.line import Line
from managers.state.record import StateRecord

# nodes of version 0.1.0 cannot read an answer with another kind
CauseKind = Literal["silent", "heat", "quota", "disk", "clock", "twin", "network", "memory", "version", "work"]


class Cause(StateRecord):
    """Why a machine plays less than it should."""

    kind: CauseKind
    text: Line  # a sentence with the figure that proves it
    value: float | None = None  # that figure, for sorting; docs/reference/http.md has the units
    since: float | None = None  # unix seconds; None: not known
    remedy: Remedy | None = None
