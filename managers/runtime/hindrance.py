"""Hindrance: why a node gets no jobs, in a form that programs can read.

Nodes of all versions tell each other the reason as a string. Its first words are fixed, and parsed only here.
"""

from enum import StrEnum


class Hindrance(StrEnum):
    """A kind of reason: how its text begins."""

    PAUSED = "paused for its owner"
    TAKEN_AWAY = "its machine is being taken away"
    TWIN = "two processes run with its key"
    PROTOCOL = "speaks protocol "
    RULES = "plays by other rules "
    DISK = "disk: "
    MEMORY = "memory: "


WANTED = frozenset({Hindrance.PAUSED, Hindrance.TAKEN_AWAY})  # by the owner of the machine


def hindrance_of(unfit: str) -> Hindrance | None:
    """The kind of a reason; None for all others, and for ""."""
    return next((it for it in Hindrance if unfit.startswith(it)), None)
