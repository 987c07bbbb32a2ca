"""`ringrift tournament`: plays and stores a round-robin tournament, and shows the leaderboard of all stored games."""

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from ringrift_core.commands.play import parse_agent_names
from ringrift_core.evaluation.matches.tournament import TournamentSpec, play_tournament
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH
from ringrift_core.evaluation.ratings import leaderboard
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import Agent, load_agent
from ringrift_core.records.result_files import replace_unprintable
from ringrift_core.registry import ModelRegistry
from ringrift_core.search.settings import NEWEST_SEARCH

BASELINES = ("random", "heuristic")
NEWEST_NETS = 3  # nets that play besides the champion


@dataclass(frozen=True, slots=True)
class TournamentArguments:
    """The arguments of the command."""

    game: str
    agents: str  # separated by commas; may be empty
    games: int  # per pairing
    seed: int
    baselines: bool  # whether random and heuristic play too
    nets: tuple[str, ...] = ()  # files of nets that play too


def run_tournament_command(arguments: TournamentArguments, out: Path, report: Callable[[str], None]) -> None:
    """Play the tournament's games that are not yet stored in `out`. Raises StorageError or RulesError on failure."""
    key = ConfigKey.parse(arguments.game)
    names = [*(parse_agent_names(arguments.agents) if arguments.agents else ()), *arguments.nets]

    entrants: dict[str, Agent] = {}
    typed_names: dict[str, str] = {}
    for name in [*names, *(BASELINES if arguments.baselines else ())]:
        agent = load_agent(name, key, search=NEWEST_SEARCH)
        if agent.identity.id not in entrants:
            entrants[agent.identity.id] = agent
            typed_names[agent.identity.id] = name
        elif name in names:
            first = replace_unprintable(entrants[agent.identity.id].identity.name)
            report(f"{name} is the same agent as {first}, so it plays only once")

    tournament = TournamentSpec(
        key, _disambiguate_names(entrants, typed_names), arguments.games, arguments.seed, BOOK_BY_SEARCH[NEWEST_SEARCH]
    )
    play_tournament(tournament, out, lambda: datetime.now(UTC), report)


def _disambiguate_names(entrants: dict[str, Agent], typed_names: dict[str, str]) -> list[Agent]:
    """Rename agents that share a name, as all nets of `ringrift train` do, to what the user typed.

    Both mappings are keyed by the agent's id.
    """
    counts = Counter(agent.identity.name for agent in entrants.values())
    agents = dict(entrants)
    for agent_id, agent in entrants.items():
        if counts[agent.identity.name] > 1:
            name = replace_unprintable(typed_names[agent_id])[-leaderboard.NAME_COLUMNS_MAX :]
            agents[agent_id] = replace(agent, identity=agent.identity.model_copy(update={"name": name}))
    return list(agents.values())


def champion_and_newest_nets(models: Path, game: str) -> tuple[str, ...]:
    """The files of the champion and the newest other nets of a game in a folder of models."""
    registry = ModelRegistry(models)
    key = ConfigKey.parse(game)
    champion = registry.production(key)
    champion_digests = [] if champion is None else [champion.sha256]
    other_digests = [version.sha256 for version in registry.versions(key) if version.sha256 not in champion_digests]
    digests = champion_digests + other_digests[-NEWEST_NETS:]
    return tuple(str(registry.files.blob_path(digest)) for digest in digests)


def format_standings(game: str, out: Path, *, as_json: bool) -> str:
    """The leaderboard of all stored games; StorageError if there are none."""
    board = leaderboard.build_leaderboard(leaderboard.tally_match_files([out], ConfigKey.parse(game)))
    return json.dumps(leaderboard.leaderboard_to_json(board)) if as_json else leaderboard.format_leaderboard(board)
