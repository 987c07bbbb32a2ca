"""The frozen ladder of each game, and the Elo of the other built-in players on it. Loads no kernels.

ladder.csv is the only place with these figures. benchmarks/ladder.py adds lines to it; a line never changes, because
stored ratings refer to it (docs/design/evaluation.md).
"""

import csv
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from ringrift_core.players.names import EXPERT_V2, NET_SIMS, NEWEST_EXPERT, VERSIONED_EXPERTS

TABLE_FILE = Path(__file__).with_name("ladder.csv")
LADDER_SEARCH = 2  # the search version of all rungs and rated nets
REFERENCE = f"{EXPERT_V2}:{NET_SIMS}"  # the player whose Elo defines the scale, and so has no error

KNOWN_OPPONENTS = ("beginner", "heuristic", "level:advanced")  # a few, far enough apart to be lines in a chart


@dataclass(frozen=True, slots=True)
class RatedPlayer:
    """A player's fixed rating in one game: a line of ladder.csv."""

    name: str  # the player's name as given to `ringrift match`
    elo: int
    margin: int  # half-width of the 95 % confidence interval of its Elo difference from REFERENCE
    is_rung: bool  # whether nets are rated against this player


def _read_table() -> Mapping[str, Mapping[str, RatedPlayer]]:
    table: dict[str, dict[str, RatedPlayer]] = {}
    for line in csv.DictReader(TABLE_FILE.read_text("ascii").splitlines()):
        player = RatedPlayer(line["player"], int(line["elo"]), int(line["margin"]), is_rung=line["rung"] == "yes")
        table.setdefault(line["game"], {})[player.name] = player
    return table


RATED_PLAYERS = _read_table()  # by game and name


def list_rated_experts(game: str, newest: str = NEWEST_EXPERT) -> list[str]:
    """List the versioned experts up to `newest` that have a line, the oldest first.

    A version that keeps a game's net has no line of its own. So the last of the list has the net of `newest`.
    """
    names = VERSIONED_EXPERTS[: VERSIONED_EXPERTS.index(newest) + 1]
    return [name for name in names if f"{name}:{NET_SIMS}" in RATED_PLAYERS[game]]


def find_expert_line(game: str, name: str) -> RatedPlayer | None:
    """Return the line with the net of a versioned expert, or None if that net is not rated or the name is unknown."""
    rated_names = list_rated_experts(game, name) if name in VERSIONED_EXPERTS else []
    return RATED_PLAYERS[game][f"{rated_names[-1]}:{NET_SIMS}"] if rated_names else None


EXPERT_ELOS = {game: lines[f"{list_rated_experts(game)[-1]}:{NET_SIMS}"].elo for game, lines in RATED_PLAYERS.items()}


def list_known_opponents(game: str) -> dict[str, float]:
    """The Elo of the KNOWN_OPPONENTS that are rated in a game."""
    return {name: player.elo for name, player in RATED_PLAYERS[game].items() if name in KNOWN_OPPONENTS}


def ladder_rungs(game: str) -> list[RatedPlayer]:
    """The rungs of a game, the weakest first."""
    rungs = (player for player in RATED_PLAYERS[game].values() if player.is_rung)
    return sorted(rungs, key=lambda rung: rung.elo)
