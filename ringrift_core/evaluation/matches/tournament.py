"""Plays round-robin tournaments: all pairings play the same openings, and each is stored as a match.

In two-player games every pair of agents meets. In games of three or four, each agent plays against copies of each
other agent. Openings that the folder already holds for the same agents, seed and book are not played again.
"""

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import combinations, permutations
from pathlib import Path

import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.matches.match_file import StoredMatch, read_rated_matches, write_match
from ringrift_core.evaluation.matches.runner import play_match, to_stored_match
from ringrift_core.evaluation.openings import NEWEST_BOOK, Opening, OpeningBook, choose_openings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import Agent
from ringrift_core.storage import make_writable_folder

PURPOSE = "tournament"
PlayedOpenings = dict[tuple[str, ...], set[int]]  # ids of the agents, in player order -> numbers of the openings played


@dataclass(frozen=True, slots=True)
class TournamentSpec:
    """The agents of a tournament and its number of games; the same seed gives the same openings."""

    key: ConfigKey
    agents: Sequence[Agent]
    games: int  # per pairing, rounded up to whole blocks
    seed: int
    book_version: int = NEWEST_BOOK

    def __post_init__(self) -> None:
        if self.games < 1:
            raise InvalidArgumentError("a tournament needs at least one game per pairing")
        ids = [agent.identity.id for agent in self.agents]
        if len(set(ids)) < len(ids):
            raise InvalidArgumentError("the same player was given twice")
        if len(ids) < 2:
            raise InvalidArgumentError(f"a tournament needs at least two different agents, not {len(ids)}")

    @property
    def pairings(self) -> list[tuple[Agent, ...]]:
        """The agents of each pairing, one per player; sorted by id, so that the order of `agents` does not matter."""
        agents = sorted(self.agents, key=lambda agent: agent.identity.id)
        if self.key.players == 2:
            return list(combinations(agents, 2))
        return [(one, *[other] * (self.key.players - 1)) for one, other in permutations(agents, 2)]


def play_tournament(
    tournament: TournamentSpec, folder: Path, now: Callable[[], datetime], report: Callable[[str], None]
) -> int:
    """Play the games that the folder lacks and store them there. Return the number of games played."""
    openings, book = choose_openings(tournament.key, tournament.games, tournament.seed, tournament.book_version)
    make_writable_folder(folder)
    played_openings = _find_played_openings(tournament, folder, book)
    games = 0
    for number, pairing in enumerate(tournament.pairings, start=1):
        played_numbers = played_openings.get(tuple(agent.identity.id for agent in pairing), set())
        missing = [opening for opening in openings if opening.number not in played_numbers]
        names = " against ".join(agent.identity.name for agent in pairing[:2])
        if missing:
            match = _play_pairing(tournament, pairing, missing, book, now)
            write_match(folder, match)
            games += len(match.games)
        report(f"{number}/{len(tournament.pairings)} {names}: {len(missing) * len(pairing)} games played")
    return games


def _find_played_openings(tournament: TournamentSpec, folder: Path, book: OpeningBook | None) -> PlayedOpenings:
    """Find the openings that the folder already holds, played with this tournament's seed and book."""
    played_openings: PlayedOpenings = {}
    for match in read_rated_matches(folder):
        is_same_tournament = (match.config_key, match.purpose, match.seed) == (
            str(tournament.key),
            PURPOSE,
            tournament.seed,
        )
        if is_same_tournament and match.book == (book.record if book else None):
            numbers = played_openings.setdefault(tuple(agent.id for agent in match.agents), set())
            numbers.update(game.opening for game in match.games)
    return played_openings


def _play_pairing(
    tournament: TournamentSpec,
    pairing: tuple[Agent, ...],
    openings: Sequence[Opening],
    book: OpeningBook | None,
    now: Callable[[], datetime],
) -> StoredMatch:
    agents_by_id = {agent.identity.id: agent for agent in pairing}
    players = {name: agent.player(_agent_rng(tournament.seed, name, openings)) for name, agent in agents_by_id.items()}
    result = play_match(tournament.key, [players[agent.identity.id] for agent in pairing], openings)
    identities = [agent.identity for agent in pairing]
    return to_stored_match(result, identities, book=book, seed=tournament.seed, purpose=PURPOSE, now=now())


def _agent_rng(seed: int, name: str, openings: Sequence[Opening]) -> np.random.Generator:
    """Random generator of an agent for one match; playing the match again gives the same generator."""
    seed_text = f"{seed} {name} {openings[0].number}".encode()
    return np.random.default_rng(list(hashlib.sha256(seed_text).digest()))
