"""The strangers: frozen players that share no weights with a trained net, and their results against the bundled nets.

One stranger plays against copies of the net, as a visitor of the web game does. Only the heuristic ever plays in
selfplay. strangers.csv comes from benchmarks/strangers.py, and a line never changes. Loads no kernels.
"""

import csv
from collections.abc import Mapping
from pathlib import Path

from ringrift_core.evaluation.ratings.estimates import BundledNetResult, NetStrength, StrangerResult
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import RATED_PLAYERS, list_rated_experts
from ringrift_core.players.names import NET_SIMS, NEWEST_EXPERT, OUTSIDER

TABLE_FILE = Path(__file__).with_name("strangers.csv")
HANDICAP = 4  # divides the simulations of the net, which would otherwise win nearly all games


def list_strangers(game: str) -> tuple[str, ...]:
    """List the strangers of a game.

    They search deeper only where they would rarely win otherwise. Deep searches win by tactics beyond the net's
    horizon, whatever the net has learned.
    """
    key = ConfigKey.parse(game)
    if key.players == 2:
        return f"{OUTSIDER}:64", "heuristic:64"
    return f"{OUTSIDER}:{16 if key.board_type == 'square8' else 64}", "heuristic:16"


def find_bundled_strength(game: str, name: str = NEWEST_EXPERT) -> NetStrength:
    """Return the fixed figures of a bundled net that is on the ladder."""
    name = list_rated_experts(game, name)[-1]
    player = RATED_PLAYERS[game][f"{name}:{NET_SIMS}"]
    return NetStrength(
        elo=player.elo,
        margin=player.margin,
        games=0,
        vs_bundled=BundledNetResult.for_bundled_net(name, ConfigKey.parse(game).players),
        vs_strangers=BUNDLED_STRANGER_RESULTS.get((game, name)),
    )


def _read_table() -> Mapping[tuple[str, str], StrangerResult]:
    matches: dict[tuple[str, str], list[dict[str, str]]] = {}
    for line in csv.DictReader(TABLE_FILE.read_text("ascii").splitlines()):
        matches.setdefault((line["game"], line["net"]), []).append(line)
    return {
        key: StrangerResult(
            strangers=tuple(line["stranger"] for line in lines),
            games=sum(int(line["games"]) for line in lines),
            wins=sum(int(line["wins"]) for line in lines),
        )
        for key, lines in matches.items()
    }


BUNDLED_STRANGER_RESULTS = _read_table()  # by game and versioned name of the net
