"""Names and digests of the built-in players, and the parser of `NAME:EFFORT:OPTION=VALUE`.

Options are those of the search, as in `expert:64:search=1`. Loads no kernels; factory.py creates the players.
"""

import hashlib
import os
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.search.settings import NEWEST_SEARCH, AnySettings, default_settings
from ringrift_core.text_normalization import normalize_keyword

LEVEL_PREFIX = "level:"  # `level:beginner` is a level, while `beginner` is a different player
VERSION_OPTION = "search"
HIDDEN_FIELDS = frozenset({"cache_entries"})  # settings that are not options, since they do not affect decisions
INTEGER_MAX = 1024  # limit of integer options, which determine the size of arrays
HEURISTIC_V1_DIGEST = "f557dad18b93fabbf9f0d9075224837b52ac284a4c3d87456deb3afe19f7c6eb"
UNIFORM_DIGEST = hashlib.sha256(b"uniform").hexdigest()  # identifies UniformEvaluator
NET_FREE_DIGESTS = frozenset({HEURISTIC_V1_DIGEST, UNIFORM_DIGEST})  # evaluators that are not nets
SIMS_MAX = 100_000
SECONDS_MAX = 3600.0
NET_SIMS = 64  # simulations per decision of nets in gauntlets, and wherever no number is given


@dataclass(frozen=True, slots=True)
class BuiltInPlayerInfo:
    """A built-in player without search, as stored matches identify it."""

    label: str
    sha256: str  # identifies its behaviour


def _make_built_in_info(name: str) -> BuiltInPlayerInfo:
    return BuiltInPlayerInfo(name, hashlib.sha256(name.encode()).hexdigest())


BUILT_IN_PLAYERS = {  # the weakest first
    "random": _make_built_in_info("random"),
    "greedy": _make_built_in_info("greedy"),
    "beginner": _make_built_in_info("beginner"),
    "casual": _make_built_in_info("casual"),
    "heuristic": BuiltInPlayerInfo("heuristic-v1", HEURISTIC_V1_DIGEST),
}
EXPERT = "expert"  # the best net that comes with RingRift, for every game; a release may improve it
EXPERT_V1 = "expert-v1"  # never changes, because the levels are calibrated with it
EXPERT_V2 = "expert-v2"  # never changes, because the ladder is measured with it
EXPERT_V3 = "expert-v3"  # never changes, because stored ratings refer to it
EXPERT_V4 = "expert-v4"  # likewise
VERSIONED_EXPERTS = (EXPERT_V1, EXPERT_V2, EXPERT_V3, EXPERT_V4)
NEWEST_EXPERT = EXPERT_V4  # what `expert` means in this release; its new nets must be on the ladder first
EXPERTS = (EXPERT, *VERSIONED_EXPERTS)
# The lower rungs of the ladder, with the standard deviation of the noise on the net's logits. They never change.
NOISY_EXPERTS = {f"{EXPERT_V2}-noise{sigma}": sigma for sigma in (1, 2, 3)}
OUTSIDER = "outsider"  # a net from a run of its own, which shares no weights with the experts; it never changes
NETS_FOLDER = Path(__file__).with_name("nets")
_NAMES = "|".join(["human", *BUILT_IN_PLAYERS, *EXPERTS, *NOISY_EXPERTS, OUTSIDER])
# Matches a player that is not a file, with an optional effort.
NAMED_PLAYER = re.compile(f"({_NAMES})(:[0-9]+([.][0-9]+)?s?)?|{LEVEL_PREFIX}[a-z]+")
OPTION = re.compile(r"[\w-]+=[^/\\]*")


class PlayerSpec(NamedTuple):
    """The parts of `NAME[:EFFORT][:OPTION=VALUE]...`."""

    name: str
    effort: int | float | None  # simulations (int) or seconds (float) per decision
    options: tuple[str, ...]  # for `parse_search_options`


def normalize_player_name(text: str) -> str:
    """Normalise the typed name of a built-in player: ` Heuristic : 64` becomes `heuristic:64`.

    Paths and other texts are returned unchanged, and so is the name of an existing file, since a net's file may have
    any name. Search options are normalised after any name.
    """
    player, options = _split_options(text)
    name = re.sub(" ?: ?", ":", normalize_keyword(player))
    is_path = NAMED_PLAYER.fullmatch(name) is None or Path(player.partition(":")[0]).is_file()
    return ":".join([player if is_path else name, *options])


def require_net_file(path: Path) -> Path:
    """Return a net's path unchanged. Raises a StorageError with advice if the file does not exist."""
    try:
        path.stat()
    except FileNotFoundError:
        advice = f"check the path, or use {EXPERT} for the net that comes with RingRift"
        raise StorageError(f"this file does not exist; {advice}", path=path) from None
    except OSError, ValueError:
        pass  # whoever reads the file reports this
    return path


def expert_net_path(key: ConfigKey, name: str = EXPERT) -> Path:
    """Return the file of one of the EXPERTS. Versions share a file in games whose net has not been replaced."""
    # The file of a replaced net is named after the last version that used it. The current net has no suffix.
    versions = () if name == EXPERT else VERSIONED_EXPERTS[VERSIONED_EXPERTS.index(name) :]
    versioned_paths = (NETS_FOLDER / f"{key}{version.removeprefix(EXPERT)}.pth" for version in versions)
    return next((path for path in versioned_paths if path.exists()), NETS_FOLDER / f"{key}.pth")


def outsider_net_path(key: ConfigKey) -> Path:
    """Return the file of the OUTSIDER for this shape of board. It is adapted to the game when it is loaded."""
    return NETS_FOLDER / f"{OUTSIDER}-{'hex' if SHAPES[key.board_type].hexagonal else 'square'}.pth"


def net_file_path(typed: Path, key: ConfigKey) -> Path:
    """Resolve a typed path. The name of one of the EXPERTS means its net, unless a file has that name."""
    name = normalize_keyword(str(typed))
    return expert_net_path(key, name) if name in EXPERTS and not typed.is_file() else typed


def parse_player(text: str) -> PlayerSpec:
    """Split a player's text into its parts. Raises InvalidArgumentError if the effort or an option is invalid."""
    player, options = _split_options(text)
    parse_search_options(options)  # only to validate them
    name, effort = _split_name_and_budget(player)
    if _split_options(name)[1]:
        raise InvalidArgumentError(f"{text!r}: search options go last, as in {EXPERT}:64:search=1")
    has_fixed_strength = name in BUILT_IN_PLAYERS or name in NOISY_EXPERTS or name.startswith(LEVEL_PREFIX)
    if options and (effort == 0 or (effort is None and has_fixed_strength)):
        raise InvalidArgumentError(
            f"{player} takes no search options; use a player such as {EXPERT}:64 or heuristic:64"
        )
    return PlayerSpec(name, effort, options)


def parse_search_options(options: Sequence[str], default_version: int = NEWEST_SEARCH) -> AnySettings:
    """Build search settings from `NAME=VALUE` texts. Raises InvalidArgumentError for a bad or repeated option."""
    values: dict[str, str] = {}
    for name, _, value in (option.partition("=") for option in options):
        if name in values:
            raise InvalidArgumentError(f"the search option {name} is given twice")
        values[name] = value

    version = values.pop(VERSION_OPTION, str(default_version))
    versions = [str(number) for number in range(1, NEWEST_SEARCH + 1)]
    if version not in versions:
        raise InvalidArgumentError(f"unknown search version {version!r}; choose {' or '.join(versions)}")

    defaults = default_settings(int(version))
    option_names = _settings_to_options(defaults).keys()
    types = {name: kind for name, kind in type(defaults).__annotations__.items() if name in option_names}
    changes: dict[str, Any] = {}
    for name, value in values.items():
        if name not in types:
            raise InvalidArgumentError(
                f"search version {version} has no option {name!r}; choose from {', '.join([VERSION_OPTION, *types])}"
            )
        changes[name] = _parse_number(name, value, is_integer=types[name] is int)
    return replace(defaults, **changes)


def format_search_options(settings: AnySettings) -> tuple[str, ...]:
    """Return `NAME=VALUE` for each setting that differs from its version's default, sorted by name."""
    defaults = _settings_to_options(default_settings(settings.VERSION))
    values = sorted(_settings_to_options(settings).items())
    return tuple(f"{name}={value}".removesuffix(".0") for name, value in values if value != defaults[name])


def _split_options(text: str) -> tuple[str, tuple[str, ...]]:
    """Split the search options off a player's text, and normalise them. An existing file's name is not split."""
    options: tuple[str, ...] = ()
    while match := re.fullmatch("(.+)[:\uff1a](.+)", text):
        option = re.sub(" ?= ?", "=", normalize_keyword(match[2]))
        if OPTION.fullmatch(option) is None or os.path.isfile(text):  # unlike Path, it does not raise for long names
            break
        text = match[1].rstrip()
        options = (option, *options)
    return text, options


def _split_name_and_budget(text: str) -> tuple[str, int | float | None]:
    match = re.fullmatch(r"(.+?)(?::([0-9]{1,7})([.][0-9]+)?(s?))?", normalize_player_name(text))
    if match is None:
        raise InvalidArgumentError(
            f"unknown player {text!r}; choose {', '.join(BUILT_IN_PLAYERS)}, {EXPERT}, or a net's path, "
            "optionally followed by :SIMS (the number of simulations)"
        )
    name, digits, fraction, unit = match.groups()
    if digits is None:
        return name, None
    if unit:
        seconds = float(digits + (fraction or ""))
        if not 0 < seconds <= SECONDS_MAX:
            raise InvalidArgumentError(f"{text!r}: the search time must be above 0 and at most {SECONDS_MAX:g} seconds")
        return name, seconds
    if fraction or int(digits) > SIMS_MAX:
        raise InvalidArgumentError(
            f"{text!r}: a search is limited to {SIMS_MAX} simulations; for a time in seconds, append s"
        )
    return name, int(digits)


def _settings_to_options(settings: AnySettings) -> dict[str, float]:
    return {name: value for name, value in asdict(settings).items() if name not in HIDDEN_FIELDS}


def _parse_number(name: str, text: str, *, is_integer: bool) -> float:
    try:
        number = float(text)
    except ValueError:
        raise InvalidArgumentError(f"the search option {name} needs a number, not {text!r}") from None
    if is_integer and not (number.is_integer() and number <= INTEGER_MAX):
        raise InvalidArgumentError(f"the search option {name} needs a whole number up to {INTEGER_MAX}, not {text!r}")
    return int(number) if is_integer else number
