"""Parses the options after a player's name, as in `expert:64:search=1` or `net.pth:64:c_puct=0.8`. Loads no kernels."""

from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.search.settings import NEWEST_SEARCH, AnySettings, default_settings

VERSION_OPTION = "search"
HIDDEN_FIELDS = frozenset({"cache_entries"})  # have no effect on decisions
INTEGER_MAX = 1024  # integer options size arrays


def parse_search_options(options: Sequence[str], default_version: int = NEWEST_SEARCH) -> AnySettings:
    """The settings that `NAME=VALUE` texts select; RulesError for an unknown or repeated name, or an invalid value."""
    values: dict[str, str] = {}
    for name, _, value in (option.partition("=") for option in options):
        if name in values:
            raise InvalidArgumentError(f"the search option {name} is given twice")
        values[name] = value
    version = values.pop(VERSION_OPTION, str(default_version))
    if version not in (versions := [str(number) for number in range(1, NEWEST_SEARCH + 1)]):
        raise InvalidArgumentError(f"unknown search version {version!r}; choose {' or '.join(versions)}")
    defaults = default_settings(int(version))
    types = {name: kind for name, kind in type(defaults).__annotations__.items() if name in _option_values(defaults)}
    changes: dict[str, Any] = {}
    for name, value in values.items():
        if name not in types:
            raise InvalidArgumentError(
                f"search version {version} has no option {name!r}; choose from {', '.join([VERSION_OPTION, *types])}"
            )
        changes[name] = _parse_number(name, value, is_integer=types[name] is int)
    return replace(defaults, **changes)


def format_search_options(settings: AnySettings) -> tuple[str, ...]:
    """`NAME=VALUE` for each setting that differs from its version's default; equal settings give equal texts."""
    defaults = _option_values(default_settings(settings.VERSION))
    values = sorted(_option_values(settings).items())
    return tuple(f"{name}={value}".removesuffix(".0") for name, value in values if value != defaults[name])


def _option_values(settings: AnySettings) -> dict[str, float]:
    return {name: value for name, value in asdict(settings).items() if name not in HIDDEN_FIELDS}


def _parse_number(name: str, text: str, *, is_integer: bool) -> float:
    try:
        number = float(text)
    except ValueError:
        raise InvalidArgumentError(f"the search option {name} needs a number, not {text!r}") from None
    if is_integer and not (number.is_integer() and number <= INTEGER_MAX):
        raise InvalidArgumentError(f"the search option {name} needs a whole number up to {INTEGER_MAX}, not {text!r}")
    return int(number) if is_integer else number
