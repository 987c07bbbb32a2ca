"""Refusal: the reason why a request is refused, as a value instead of an exception."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why a request is refused; `code` is for programs, `message` for people."""

    code: str
    status: int  # the HTTP status
    message: str
    details: Mapping[str, str | float] = field(default_factory=dict)
