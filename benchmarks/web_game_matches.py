"""Plays games as the web game does, for the benchmarks of its difficulties.

Games start on the empty board, and the served players follow the caller's restrictions. Searches have no deadline and
no champion, so results depend only on the bundled nets, the simulations and the seeds.
"""

import argparse
import json
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass, field, replace
from itertools import compress
from math import inf
from pathlib import Path
from time import monotonic
from typing import NamedTuple, Protocol

import numpy as np

from ringrift_core.game import Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.search.win_finder import WIN_CELLS_MAX, winning_decision_mask
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.schemas import SIMS_MAX
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult, SearchScheduler
from ringrift_core.serving.web_game.difficulty_ladder import LADDER, DifficultyTier
from ringrift_core.serving.web_game.move_encoding import encode_move
from ringrift_core.serving.web_game.position_decoding import build_game, reset_last_standing_rounds
from ringrift_core.serving.web_game.reply_check import select_winning_placements
from ringrift_core.serving.web_game.request_schemas import PastMove, WebCallerKind
from ringrift_core.serving.web_game.safe_moves import HangingMoveLookahead, is_overlength_line, list_accepted_moves
from ringrift_core.serving.web_game.tier_player import TierPlayer
from ringrift_core.storage import write_atomic

CONCURRENT_GAMES = 64  # an interrupted run loses at most this many unfinished games
CONTROL = "control"  # a player that is known to be exploitable
CONTROL_TIER = DifficultyTier(temperature=0.3, sims=96, think_time_ms=16_000, considered=8)
UNCHECKED = "unchecked"  # difficulty 10 without its check for winning replies
TIERS = {str(number): tier for number, tier in LADDER.items()}
TIERS |= {CONTROL: CONTROL_TIER, UNCHECKED: replace(LADDER[10], checked_replies=0)}
DIFFICULTIES = tuple(TIERS)

type Steps[Result] = Generator[SearchQuery, SearchResult | None, Result]


class Move(NamedTuple):
    """A decision before the claims of a turn: a placement, a movement, a capture, or the skip of one."""

    seat: int
    decision: int


@dataclass(slots=True)
class RunningGame:
    """What a contestant sees of a game."""

    position: Position
    rng: np.random.Generator
    moves: list[Move] = field(default_factory=list)  # without forced decisions
    last_claim_turn: int = 0  # the latest turn in which a region was claimed
    history: list[PastMove] = field(default_factory=list)  # as the web game sends it, with forced moves


class Contestant(Protocol):
    """A served player, or a model of a person."""

    @property
    def identity(self) -> str:
        """A text that changes whenever the contestant's parameters do."""

    def choose(self, game: RunningGame) -> Steps[int | None]:
        """Choose one of several legal decisions, or return None to resign."""


class Pairing(NamedTuple):
    """A game to be played."""

    key: ConfigKey
    contestant: Contestant
    seat: int  # the contestant's seat
    opponent: Contestant  # plays all other seats
    seed: int

    @property
    def identity(self) -> str:
        """The key of the game's outcome in a results file."""
        return f"{self.key} {self.seed}: {self.contestant.identity} in seat {self.seat}, {self.opponent.identity}"


class Outcome(NamedTuple):
    """The end of one game."""

    has_won: bool  # whether the pairing's contestant has won
    has_long_line: bool  # the web game would hang on it
    moves: tuple[Move, ...]


@dataclass(frozen=True, slots=True)
class ServedContestant:
    """A difficulty. Online, the game takes the first line, region and payment for it."""

    player: TierPlayer
    caller: WebCallerKind

    @property
    def identity(self) -> str:
        """The tier, the net and the caller."""
        return f"{self.player.tier} {self.player.net.sha256} {self.caller}"

    def choose(self, game: RunningGame) -> Steps[int | None]:
        """Choose as the server or the web game would."""
        position = game.position
        has_claimed_region = game.last_claim_turn == position.fields[at.TURN]
        accepted = list_accepted_moves(position, self.caller, has_claimed_region=has_claimed_region)
        if not accepted:
            return position.legal_decisions()[-1]  # skips a recovery that the caller cannot play
        is_automatic = self.caller is WebCallerKind.SERVER and position.fields[at.PHASE] >= at.LINES
        if is_automatic or len(accepted) == 1:
            return accepted[0]

        # The control's search has no solver, so it looks for its own wins first.
        if self.player.tier == CONTROL_TIER:
            is_safe = HangingMoveLookahead(position, self.caller).avoids_hang
            wins = [win for win in list_winning_decisions(position) if win in accepted and is_safe(win)]
            accepted = wins or accepted
        choice = yield from self.player.choose(position, accepted, self.caller, game.rng)
        return choice.decision


class GameRunner:
    """Plays games side by side. With a results file, it saves each outcome at once and never plays a game twice."""

    def __init__(self, results: Path | None = None) -> None:
        self._results = results
        self._outcomes: dict[str, Outcome] = {}
        if results is not None and results.exists():
            for identity, (has_won, has_long_line, moves) in json.loads(results.read_text("utf-8")).items():
                self._outcomes[identity] = Outcome(has_won, has_long_line, tuple(Move(*move) for move in moves))

    def play(self, pairings: Sequence[Pairing]) -> list[Outcome]:
        """Return the outcome of each pairing."""
        run_concurrently(
            [self._play_and_save(pairing) for pairing in pairings if pairing.identity not in self._outcomes]
        )
        return [self._outcomes[pairing.identity] for pairing in pairings]

    def _play_and_save(self, pairing: Pairing) -> Steps[None]:
        self._outcomes[pairing.identity] = yield from play_game(pairing)
        if self._results is not None:
            write_atomic(self._results, json.dumps(self._outcomes).encode())


def play_game(pairing: Pairing, start: Game | None = None) -> Steps[Outcome]:
    """Play one game, by default with our rules and without the swap."""
    start = start or Game.start(pairing.key, swap=False)
    position = Position(start.board, start.row)
    game = RunningGame(position, np.random.default_rng(pairing.seed))
    has_long_line = False
    while legal := position.legal_decisions():
        reset_last_standing_rounds(position.state)
        seat = position.fields[at.PLAYER]
        decision = legal[0]
        if len(legal) > 1:
            mover = pairing.contestant if seat == pairing.seat else pairing.opponent
            choice = yield from mover.choose(game)
            if choice is None:
                return Outcome(seat != pairing.seat, has_long_line, tuple(game.moves))
            decision = choice
            if is_moving(position):
                game.moves.append(Move(seat, decision))

        has_long_line |= position.fields[at.PHASE] == at.LINES and is_overlength_line(position, decision)
        if not position.fields[at.PENDING]:
            game.history.append(encode_move(position, (decision,)))
        position.apply(decision)
        if position.fields[at.REGION_DUE]:
            game.last_claim_turn = position.fields[at.TURN]
    return Outcome(position.fields[at.WINNER] == pairing.seat, has_long_line, tuple(game.moves))


def run_concurrently[Result](tasks: Sequence[Steps[Result]], clock: Callable[[], float] = monotonic) -> list[Result]:
    """Run generators whose searches share batches, as in a worker, and return their results."""
    searches = SearchScheduler(clock)
    results: dict[int, Result] = {}
    started_count = 0
    while len(results) < len(tasks):
        ready = searches.step()
        while started_count < min(len(tasks), len(results) + CONCURRENT_GAMES):
            ready.append((started_count, None))
            started_count += 1
        for number, search_result in ready:
            try:
                searches.enqueue_search(number, tasks[number].send(search_result))
            except StopIteration as stop:
                results[number] = stop.value
    return [results[number] for number in range(len(tasks))]


def is_moving(position: Position) -> bool:
    """Whether the next decision is a `Move`, rather than a claim or a payment."""
    return position.fields[at.PHASE] < at.LINES and not position.fields[at.PENDING]


def list_winning_decisions(position: Position) -> list[int]:
    """List the decisions that win within the turn. Unlike the computer's check, this tries every placement."""
    if position.board.cell_count > WIN_CELLS_MAX and position.fields[at.PHASE] == at.PLACEMENT:
        return select_winning_placements(position, position.legal_decisions())
    is_win = winning_decision_mask(GameBatch.of(build_game(position)), np.array([0]))
    return list(compress(position.legal_decisions(), is_win))


def build_served_contestant(
    evaluators: EvaluatorCache, key: ConfigKey, difficulty: str, caller: WebCallerKind, sims_max: int = SIMS_MAX
) -> ServedContestant:
    """Build the player of one of DIFFICULTIES. `sims_max` limits only the top tiers."""
    tier = TIERS[difficulty]
    if tier.is_top:
        tier = replace(tier, sims=min(tier.sims, sims_max))
    net = evaluators.get(key, tier.choose_net(champion=None).name)
    return ServedContestant(TierPlayer(tier, net, deadline=inf), caller)


def build_parser(description: str | None) -> argparse.ArgumentParser:
    """Build a parser with the options that the benchmarks share."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    small_games = [ConfigKey("hex8", 2), ConfigKey("square8", 2)]
    parser.add_argument("keys", nargs="*", metavar="GAME", type=ConfigKey.parse, default=small_games)
    parser.add_argument("--caller", type=WebCallerKind, choices=list(WebCallerKind), default=WebCallerKind.SERVER)
    parser.add_argument("--sims", type=int, default=SIMS_MAX, help="limit on the simulations of difficulties 9 and 10")
    parser.add_argument("--results", type=Path, help="file from which a run resumes; delete it when the code changes")
    return parser
