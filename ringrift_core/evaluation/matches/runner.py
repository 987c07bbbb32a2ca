"""Plays matches: every player plays in every seat, and all games advance in lockstep as one batch.

Games come in blocks: one opening, played once in every rotation of the seats. So no player benefits from a lucky
opening or seat.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import asdict, dataclass
from datetime import datetime

import numpy as np

from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.evaluation.confidence_intervals import block_win_rate_interval
from ringrift_core.evaluation.matches import match_file
from ringrift_core.evaluation.openings import Opening, OpeningBook, play_openings
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.baselines import Player
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.records.recorder import GameRecorder

GAMES_AT_ONCE = 2048  # bounds the memory of a match: some 60 KB a game on the large boards

# Starts its thread at the first use. All matches share it, because PyTorch caches cuDNN's plans per thread.
_second_thread = ThreadPoolExecutor(1, thread_name_prefix="match")


@dataclass(frozen=True, slots=True)
class MatchGameEnding:
    """The winner and the ranks of a finished game, why it ended, and its length."""

    winner: int  # index of the player
    ranks: tuple[int, ...]  # competition rank of each player
    reason: str
    plies: int


@dataclass(frozen=True, slots=True)
class MatchGameRecord(MatchGameEnding):
    """One game of a match; its decisions, forced ones included, replay it from the starting position."""

    opening: int  # number of the opening
    rotation: int  # agent i + 1 of the game is player (i + rotation) % players
    decisions: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class MatchResult:
    """The games of a match and who won them."""

    key: str
    names: tuple[str, ...]  # by player
    games: tuple[MatchGameRecord, ...]

    @property
    def wins(self) -> tuple[int, ...]:
        """Number of games won by each player."""
        return tuple(sum(game.winner == player for game in self.games) for player in range(len(self.names)))

    @property
    def mean_ranks(self) -> tuple[float, ...]:
        """Mean rank of each player."""
        return tuple(sum(game.ranks[i] for game in self.games) / len(self.games) for i in range(len(self.names)))

    def wins_by_seat(self, player: int) -> list[int]:
        """Number of games that a player won, by the seat in which it began; a swap does not change that seat."""
        wins = [0] * len(self.names)
        for game in self.games:
            wins[(player - game.rotation) % len(self.names)] += game.winner == player
        return wins

    def blocks(self, player: int = 0) -> list[int]:
        """Number of blocks in which the player won 0, 1, .. P of the P games, [P + 1]."""
        return match_file.count_blocks_by_wins([game.winner for game in self.games], len(self.names), player)

    def share(self, player: int) -> tuple[float, float, float]:
        """Share of games won by a player, and the low and high end of its 95 % interval, computed over blocks."""
        return self.wins[player] / len(self.games), *block_win_rate_interval(self.blocks(player))


def play_match(
    key: str | ConfigKey,
    players: Sequence[Player],
    openings: Sequence[Opening],
    beat: Callable[[], None] = lambda: None,
    watch: GameRecorder | None = None,
) -> MatchResult:
    """Play one block of games from each opening; `players` has one entry per seat.

    Each player brings its own random generator. The same player object may appear more than once; it then decides for
    all its seats in one call. `beat` is called after each lockstep decision; an exception from it ends the match.
    `watch` records the first game of each batch.

    Raises InvalidArgumentError if the number of players is wrong or there are no openings, and RulesError if a player
    chooses an illegal decision.
    """
    seats = ConfigKey.parse(str(key)).players
    if len(players) != seats:
        raise InvalidArgumentError(f"{key} needs {seats} players, not {len(players)}")
    if not openings:
        raise InvalidArgumentError("a match needs at least one game")

    games: list[MatchGameRecord] = []
    blocks_at_once = GAMES_AT_ONCE // seats
    for first in range(0, len(openings), blocks_at_once):
        match = MatchInProgress(str(key), players, openings[first : first + blocks_at_once], watch)
        while match.step():
            beat()
        games += match.finished_games()
    return MatchResult(str(key), tuple(player.name for player in players), tuple(games))


def to_stored_match(
    result: MatchResult,
    agents: Sequence[MatchAgent],
    *,
    book: OpeningBook | None,
    seed: int,
    purpose: str,
    now: datetime,
) -> match_file.StoredMatch:
    """Convert a result into the record that is written to disk; `agents` has one entry per player."""
    return match_file.StoredMatch(
        form="ringrift.match/1" if match_file.fits_v1_format(agents) else "ringrift.match/2",
        config_key=result.key,
        agents=tuple(agents),
        book=book.record if book else None,
        seed=seed,
        purpose=purpose,
        created_at=now,
        games=tuple(match_file.StoredGame(**asdict(game)) for game in result.games),
    )


class MatchInProgress:
    """Games in progress: for each opening, one game per rotation of the seats."""

    def __init__(
        self, key: str, players: Sequence[Player], openings: Sequence[Opening], watch: GameRecorder | None = None
    ) -> None:
        seats = len(players)
        self._players = players
        self._deciders = [players.index(player) for player in players]  # the same player decides once for all its seats
        self._openings = [opening for opening in openings for _ in players]
        self._rotations = np.tile(np.arange(seats), len(openings))
        self._batch = GameBatch.start(key, len(self._openings))
        self._decisions = play_openings(self._batch, self._openings)

        self._watch = watch  # None once the first game has ended
        self._choices = list(openings[0].choices)  # the first game's choices, which the recorder reads
        if watch is not None:
            watch.begin(range(seats), self._choices)

    def step(self) -> bool:
        """Make one decision in every unfinished game. Return False once all games are over."""
        active = self._play_forced()
        if not len(active):
            return False

        # Find who decides in each game: seat to move -> agent on that seat -> player in this rotation.
        mover = self._batch.mover[active].astype(np.int64)
        agents = self._batch.agent_of_seat[active, mover - 1].astype(np.int64)
        players = (agents - 1 + self._rotations[active]) % len(self._players)
        deciders = np.array(self._deciders)[players]

        # Each player decides for all its games in one call.
        turns = [(self._players[decider], active[deciders == decider]) for decider in np.unique(deciders)]
        for (player, rows), decisions in zip(turns, self._choose_decisions(turns), strict=True):
            self._apply_decisions(player, rows, decisions)
        return True

    def finished_games(self) -> list[MatchGameRecord]:
        """The records of the games; call this only once all games are over."""
        endings = game_endings(self._batch, self._rotations.tolist())
        games = zip(self._openings, self._rotations, endings, self._decisions, strict=True)
        return [
            MatchGameRecord(
                **asdict(ending), opening=opening.number, rotation=int(rotation), decisions=tuple(decisions)
            )
            for opening, rotation, ending, decisions in games
        ]

    def _play_forced(self) -> IntArray:
        """Play all forced decisions. Return the rows of the games that are not over."""
        active = np.flatnonzero(~self._batch.over)
        forced = self._batch.advance(active)
        for i, row in enumerate(active):
            self._decisions[row] += forced[i].tolist()

        if self._watch is not None and self._batch.over[0]:
            winner = int(self._batch.agent_of_seat[0, self._batch.winner[0] - 1])
            self._watch.finish_game(winner=winner, reason=self._batch.reasons()[0], plies=int(self._batch.plies[0]))
            self._watch = None
        return active[~self._batch.over[active]]

    def _choose_decisions(self, turns: Sequence[tuple[Player, IntArray]]) -> list[IntArray]:
        """Ask each player for the decisions in its games.

        Two nets on a GPU run in two threads, so that one searches while the other's positions are evaluated.
        """
        match turns:
            case [(SearchPlayer() as one, rows), (SearchPlayer() as two, rows_two)] if one.can_run_concurrently(two):
                pending = _second_thread.submit(two.choose, self._batch, rows_two)
                try:
                    return [one.choose(self._batch, rows), pending.result()]
                finally:
                    wait([pending])
        return [player.choose(self._batch, rows) for player, rows in turns]

    def _apply_decisions(self, player: Player, rows: IntArray, decisions: IntArray) -> None:
        try:
            self._batch.apply(decisions, rows)
        except RulesError as error:
            raise RulesError(f"{player.name} chose an illegal move: {error}") from error

        if self._watch is not None and rows[0] == 0:
            if isinstance(player, SearchPlayer) and player.last_summary is not None:
                self._watch.record_search(player.last_summary)
            self._choices.append(int(decisions[0]))
        for row, decision in zip(rows, decisions, strict=True):
            self._decisions[row].append(int(decision))


def game_endings(batch: GameBatch, rotations: Sequence[int]) -> list[MatchGameEnding]:
    """The endings of finished games; the rotation of each game maps its agents to players."""
    seat_ranks = batch.ranks()
    winners = batch.winner
    reasons = batch.reasons()
    agents = batch.agent_of_seat
    plies = batch.plies
    players = batch.variant.players

    endings = []
    for row, rotation in enumerate(rotations):
        player_by_seat = [(int(agent) - 1 + rotation) % players for agent in agents[row]]
        ranks = tuple(int(seat_ranks[row, player_by_seat.index(player)]) for player in range(players))
        endings.append(MatchGameEnding(player_by_seat[int(winners[row]) - 1], ranks, reasons[row], int(plies[row])))
    return endings
