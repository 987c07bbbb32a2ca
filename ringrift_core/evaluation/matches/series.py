"""Plays a series: one agent against copies of another, from openings of the book, in chunks.

Each chunk gets new players, with random generators made from the seed and the number of its first block. So its games
do not depend on whether this process played the earlier chunks or restored them after a crash.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

import numpy as np

from ringrift_core.evaluation.matches.match_file import StoredGame, StoredMatch
from ringrift_core.evaluation.matches.runner import (
    MatchGameRecord,
    MatchResult,
    play_match,
    to_stored_match,
)
from ringrift_core.evaluation.openings import Opening, OpeningBook
from ringrift_core.players.factory import Agent
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.records.recorder import GameRecorder
from ringrift_core.records.seat_info import SeatInfo

GPU_CHUNKS = 8  # chunks played at once on a GPU, so that each of two nets searches 256 games instead of 32


class ChunkStore(Protocol):
    """Stores the games of finished chunks, by the name of the series and the number of the chunk's first block."""

    def load(self, series: str, first: int) -> Sequence[MatchGameRecord]:
        """Return the games of the chunk that starts at block `first`. The result is empty if it is not stored."""

    def save(self, series: str, first: int, games: Sequence[MatchGameRecord]) -> None:
        """Store the games of the finished chunk that starts at block `first`."""


class NoChunkStore:
    """A ChunkStore that stores nothing."""

    def load(self, _series: str, _first: int) -> Sequence[MatchGameRecord]:
        """Return no games."""
        return ()

    def save(self, _series: str, _first: int, _games: Sequence[MatchGameRecord]) -> None:
        """Do nothing."""


NO_CHUNK_STORE = NoChunkStore()


@dataclass(frozen=True, slots=True)
class SeriesHooks:
    """Where a series stores finished chunks, a function that it calls while it plays, and a recorder for viewers."""

    store: ChunkStore = NO_CHUNK_STORE
    beat: Callable[[], None] = lambda: None  # called after every lockstep decision; an exception ends the games
    games: GameRecorder | None = None  # records the first game of each chunk


NO_HOOKS = SeriesHooks()


@dataclass(frozen=True, slots=True)
class MatchSeries:
    """The agents, openings and seed of a series; its finished chunks are stored under `name`."""

    name: str
    one: Agent  # takes one seat
    other: Agent  # takes all other seats
    book: OpeningBook
    openings: tuple[Opening, ...]  # one block each
    seed: Sequence[int]
    watch: SeriesHooks = NO_HOOKS

    @property
    def identities(self) -> list[MatchAgent]:
        """The identities of the agents, one per player."""
        return [self.one.identity, *[self.other.identity] * (self.book.key.players - 1)]

    @property
    def chunks_at_once(self) -> int:
        """How many consecutive chunks fill the batches of the device that runs the agents' nets."""
        is_on_gpu = any(agent.evaluator is not None and agent.evaluator.on_gpu for agent in (self.one, self.other))
        return GPU_CHUNKS if is_on_gpu else 1

    def play(self, first: int, last: int) -> list[MatchGameRecord]:
        """Return the games of the blocks first .. last - 1. Play and store them, unless they are stored already."""
        openings = self.openings[first:last]
        if stored_games := self.stored_games(first, last):
            return stored_games

        agent_rng, opponent_rng = map(np.random.default_rng, np.random.SeedSequence([*self.seed, first]).spawn(2))
        players = [self.one.player(agent_rng), *[self.other.player(opponent_rng)] * (self.book.key.players - 1)]
        if self.watch.games is not None:
            self.watch.games.players = [SeatInfo(**dict(agent)) for agent in self.identities]

        games = play_match(self.book.key, players, openings, self.watch.beat, self.watch.games).games
        self.watch.store.save(self.name, first, games)
        return list(games)

    def stored_games(self, first: int, last: int) -> list[MatchGameRecord]:
        """Return the stored games of the blocks first .. last - 1.

        The result is empty unless all of them are stored.
        """
        games = self.watch.store.load(self.name, first)
        return list(games) if is_complete_chunk(games, self.openings[first:last], self.book.key.players) else []

    def play_all(self, chunk_games: int) -> list[MatchGameRecord]:
        """Play all openings, each in every seating, in chunks of about `chunk_games` games. Return the games."""
        size = self.chunks_at_once * max(1, chunk_games // self.book.key.players)
        chunk_starts = range(0, len(self.openings), size)
        return [game for first in chunk_starts for game in self.play(first, min(first + size, len(self.openings)))]

    def result(self, games: Sequence[MatchGameRecord]) -> MatchResult:
        """The result of the games played so far."""
        return MatchResult(str(self.book.key), tuple(agent.name for agent in self.identities), tuple(games))

    def match(self, games: Sequence[MatchGameRecord], *, seed: int, purpose: str, now: datetime) -> StoredMatch:
        """Convert the games to the record that is written to disk."""
        return to_stored_match(self.result(games), self.identities, book=self.book, seed=seed, purpose=purpose, now=now)


def is_complete_chunk(games: Sequence[MatchGameRecord | StoredGame], openings: Sequence[Opening], players: int) -> bool:
    """Whether the games are exactly those of a chunk: each opening in every rotation, in order."""
    expected = [(opening.number, rotation) for opening in openings for rotation in range(players)]
    return [(game.opening, game.rotation) for game in games] == expected
