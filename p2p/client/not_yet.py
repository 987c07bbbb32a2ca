"""Placeholders for documented names that this version does not have: they can be imported, but not used."""

from typing import NoReturn

from ringrift_core.errors import RingriftError


class NotYetAvailable(RingriftError):  # noqa: N818 - an expected condition
    """A documented name is not available yet; the message says what to use instead."""


class NotYet:
    """Placeholder for a documented name; calling it or reading an attribute raises NotYetAvailable."""

    def __init__(self, name: str, meanwhile: str) -> None:
        self._name = name
        self._replacement = meanwhile

    def __call__(self, *_args: object, **_kwargs: object) -> NoReturn:
        """Raise NotYetAvailable."""
        raise self._unavailable_error()

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("__"):  # Python itself probes for special attributes
            raise AttributeError(name)
        raise self._unavailable_error()

    def __repr__(self) -> str:
        return f"<{self._name}, not in this version>"

    def _unavailable_error(self) -> NotYetAvailable:
        return not_available_error(self._name, self._replacement)


def not_available_error(name: str, replacement: str) -> NotYetAvailable:
    """Return the exception for a documented name that is not available yet."""
    return NotYetAvailable(f"{name} is not available in this version; use this instead: {replacement}")
