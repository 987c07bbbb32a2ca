"""`ringrift match`: plays a match between named players and reports win rates with 95 % intervals."""

import json
from dataclasses import asdict

import numpy as np

from ringrift_core.commands.play import parse_agent_names
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.matches.runner import MatchResult, play_match
from ringrift_core.evaluation.matches.significance import compare_players
from ringrift_core.evaluation.openings import choose_openings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import build_player

PLAYER_SEED_SALT = 1  # added to the seed of the players, so that it differs from the seed of the openings


def run_match_command(game: str, agents: str, games: int, seed: int, *, as_json: bool) -> str:
    """Play a match and report it; copies of the last agent named fill the remaining seats."""
    key = ConfigKey.parse(game)
    names = parse_agent_names(agents)
    if not 1 < len(names) <= key.players:
        seats = f"2 to {key.players}" if key.players > 2 else "two"
        raise InvalidArgumentError(f"a match of {key} needs {seats} agents, not {len(names)}")
    names += names[-1:] * (key.players - len(names))

    rngs = map(np.random.default_rng, np.random.SeedSequence([seed, PLAYER_SEED_SALT]).spawn(len(names)))
    players = [build_player(name, key, rng) for name, rng in zip(names, rngs, strict=True)]
    openings, _ = choose_openings(key, games, seed)
    result = play_match(key, players, openings)
    return json.dumps(result_to_dict(result, names)) if as_json else format_result(result, names)


def result_to_dict(result: MatchResult, names: list[str]) -> dict[str, object]:
    """The result for JSON output."""
    scores = zip(names, result.names, result.wins, result.mean_ranks, strict=True)
    players = [
        {"agent": name, "player": player, "wins": wins, "mean_rank": round(rank, 4), **_win_rate_interval(result, i)}
        for i, (name, player, wins, rank) in enumerate(scores)
    ]
    comparison = asdict(compare_players(result.blocks()))
    return {"game": result.key, "games": len(result.games), "players": players, "comparison": comparison}


def format_result(result: MatchResult, names: list[str]) -> str:
    """Format the result as one line per player, followed by the verdict on the first player."""
    lines = [f"{result.key}, {len(result.games)} games; each opening is played once per seat rotation"]
    for number, name in enumerate(names):
        share, low, high = result.share(number)
        lines.append(f"{name:24} wins {result.wins[number]:5}  {share:6.1%}  [{low:.1%}, {high:.1%}]")
    opponent = names[1] if len(set(names[1:])) == 1 else "its average opponent"
    return "\n".join([*lines, compare_players(result.blocks()).describe(names[0], opponent)])


def _win_rate_interval(result: MatchResult, number: int) -> dict[str, float]:
    return dict(zip(("share", "low", "high"), (round(value, 4) for value in result.share(number)), strict=True))
