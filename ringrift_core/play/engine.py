"""PlayEngine: runs the searches for computer players, hints and the evaluation of positions.

The most recently used nets stay loaded. Each search allocates and frees its own arrays, so idle games take no memory.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from threading import Lock
from typing import NamedTuple

import numpy as np

from ringrift_core.game import Board, Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.game.state_vector import GameVariant, StateVector
from ringrift_core.play.annotated_replay import describe_planned_turn, most_visited_plies, win_chance_by_seat
from ringrift_core.play.schemas import HintResponse
from ringrift_core.play.winning_line import extend_winning_line
from ringrift_core.players.baselines import Player
from ringrift_core.players.difficulty_levels import find_level
from ringrift_core.players.factory import NamedEvaluator, build_player, load_move_evaluator
from ringrift_core.players.names import BUILT_IN_PLAYERS, EXPERT, EXPERT_V1, LEVEL_PREFIX
from ringrift_core.players.policy_player import create_level_player
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.players.variety import choose_varied_decision
from ringrift_core.records.recorded_game import SearchSummary
from ringrift_core.search.batched_search import BatchedSearch, RootResults, summarize_root
from ringrift_core.search.factory import create_search
from ringrift_core.search.search_limit import SearchLimit
from ringrift_core.search.settings import PuctSettings

CACHED_EVALUATORS_MAX = 4
SETTINGS = PuctSettings(early_stop=0)  # no early stop: people see the win chances, which keep improving
SEARCHED_CELLS_MAX = 1 << 20  # limit on simulations times cells per call, which takes up to 100 MB
SLOTS_MAX = 32  # positions that are searched side by side; on a CPU larger batches are no faster
ONLY_INDEX = np.zeros(1, np.int64)  # selects the only game of a batch, or the only slot of a search
HINT_SIMS = 64


@dataclass(frozen=True, slots=True)
class PositionSnapshot:
    """A copy of a position with several legal decisions. It stays unchanged while its game continues."""

    board: Board
    variant: GameVariant
    state: StateVector

    @staticmethod
    def from_game(game: Game) -> "PositionSnapshot":
        """The present position of a game."""
        return PositionSnapshot(game.board, game.variant, game.row)

    def to_batch(self) -> GameBatch:
        """A new batch of one game in this position."""
        return GameBatch(self.board, self.variant, self.state[None].copy())

    @property
    def config_key(self) -> ConfigKey:
        """The configuration."""
        return ConfigKey(self.board.board_type, self.variant.players)

    @property
    def agent_to_move(self) -> int:
        """The agent to move."""
        return int(self.state[at.AGENT + self.state[at.PLAYER]])


class EngineMove(NamedTuple):
    """A decision, and what the search found, if there was one."""

    decision: int
    findings: SearchSummary | None
    line: Sequence[int] = ()  # the decision and those that the search expects after it; empty for a varied move


class PositionAnalysis(NamedTuple):
    """A search's evaluation of a position."""

    values: Sequence[float]  # chance to win by agent, after the best decision
    line: Sequence[int]  # the best decision and those expected after it
    priors: Mapping[int, float]  # by legal decision
    chances: Mapping[int, float]  # the mover's win chance after each visited decision


class PlayEngine:
    """Chooses moves for any player; may be called by several threads."""

    def __init__(self, rng: np.random.Generator) -> None:
        self._rng = rng
        self._evaluators: dict[tuple[str, ConfigKey], NamedEvaluator] = {}
        self._loading = Lock()

    def choose_move(
        self,
        position: PositionSnapshot,
        who: str,
        sims: int | None,
        seconds: float | None = None,
        *,
        varies: bool = False,
    ) -> EngineMove:
        """Choose a decision for `who`, which is a built-in player, a level or the path of a net.

        The search runs for `sims` simulations or for `seconds`. If both are None, a built-in player does not search.
        With `varies`, a search chooses among nearly equal decisions.
        Raises RulesError or StorageError if the player is unknown.
        """
        if sims is None and seconds is None and (who in BUILT_IN_PLAYERS or who.startswith(LEVEL_PREFIX)):
            player = self._create_player(who, position.config_key, self._rng)
            if varies and isinstance(player, SearchPlayer):
                player.enable_variety()
            return EngineMove(int(player.choose(position.to_batch(), ONLY_INDEX)[0]), None)

        evaluator = self._load_evaluator(who, position.config_key).evaluator
        search = create_search(position.board, position.variant.players, 1, SETTINGS)
        seeds = self._rng.integers(1, LEHMER_MODULUS, 1)
        sims_max = (sims or 0) if seconds is None else SEARCHED_CELLS_MAX // position.board.cell_count
        roots = SearchLimit(sims_max, seconds).run_search(search, evaluator, ONLY_INDEX, position.state[None], seeds)

        summary = summarize_root(search, roots, 0, 0)
        findings = SearchSummary(values=tuple(summary.values), top=tuple(summary.top))
        if varies:
            return EngineMove(choose_varied_decision(search, 0, position.state, self._rng), findings)
        return EngineMove(int(roots.best[0]), findings, _build_analysis(search, roots, 0, position).line)

    def analyse(self, positions: Sequence[PositionSnapshot], sims: int) -> Iterator[PositionAnalysis]:
        """Search positions of one game in batches with the bundled net. The results are deterministic."""
        if not positions:
            return
        first = positions[0]
        evaluator = self._load_evaluator(EXPERT, first.config_key).evaluator
        slots = max(1, min(len(positions), SLOTS_MAX, SEARCHED_CELLS_MAX // (sims * first.board.cell_count)))
        search = create_search(first.board, first.variant.players, slots, SETTINGS)

        for begin in range(0, len(positions), slots):
            batch = positions[begin : begin + slots]
            states = np.stack([position.state for position in batch])
            seeds = np.ones(len(batch), np.int64)
            roots = SearchLimit(sims).run_search(search, evaluator, np.arange(len(batch)), states, seeds)
            yield from (_build_analysis(search, roots, slot, position) for slot, position in enumerate(batch))

    def playout_win_rate(self, start: Game, agent: int, level: str, games: int) -> float:
        """Play a position out `games` times with one level in all seats, and return the share that `agent` wins.

        `start` must have no forced decisions pending. The result is deterministic.
        """
        player = self._create_player(LEVEL_PREFIX + level, start.config_key, np.random.default_rng(games))
        batch = GameBatch.of(start, games)
        while not batch.over.all():
            rows = np.flatnonzero(~batch.over)
            batch.apply(player.choose(batch, rows), rows)
            batch.advance()
        winning_agents = batch.agent_of_seat[np.arange(games), batch.winner - 1]
        return float(np.mean(winning_agents == agent))

    def _create_player(self, who: str, key: ConfigKey, rng: np.random.Generator) -> Player:
        if who in BUILT_IN_PLAYERS:
            return build_player(who, key, rng)
        level = find_level(key, who.removeprefix(LEVEL_PREFIX))
        return create_level_player(level, self._load_evaluator(EXPERT_V1, key).evaluator, rng)

    def _load_evaluator(self, who: str, key: ConfigKey) -> NamedEvaluator:
        with self._loading:
            cached = self._evaluators.pop((who, key), None)
            evaluator = cached or load_move_evaluator(who, key)
            self._evaluators[who, key] = evaluator  # the most recently used one comes last
            while len(self._evaluators) > CACHED_EVALUATORS_MAX:
                del self._evaluators[next(iter(self._evaluators))]
            return evaluator


def _build_analysis(
    search: BatchedSearch, roots: RootResults, slot: int, position: PositionSnapshot
) -> PositionAnalysis:
    ids = roots.legal[slot].tolist()
    best = int(roots.best[slot])
    branches = search.root_branches(slot)
    best_branch = branches.get(best)
    return PositionAnalysis(
        values=roots.values[slot].tolist() if best_branch is None else best_branch.values,
        line=[best] if best_branch is None else extend_winning_line(position.board, position.state, best_branch),
        priors=dict(zip(ids, search.prior(slot).tolist(), strict=True)),
        chances={decision: branch.values[position.agent_to_move - 1] for decision, branch in branches.items()},
    )


def compute_hint(game: Game, engine: PlayEngine, who: str) -> HintResponse:
    """Search a position with the player `who`, and describe the turn that it recommends."""
    position = PositionSnapshot.from_game(game)
    move = engine.choose_move(position, who, HINT_SIMS)
    assert move.findings is not None, "a search was asked for"
    values = win_chance_by_seat(position.state, move.findings)
    plies = describe_planned_turn(game, move.line or [move.decision])
    return HintResponse(
        values=values,
        searched=most_visited_plies(Position(position.board, position.state), move.findings),
        says=f"In your place, the computer {'. Then it '.join(ply.says for ply in plies)}. Against itself it would win "
        f"{values[game.player - 1]:.0%} of the games from here.",
        plies=tuple(ply.text for ply in plies),
        steps=tuple(ply.says for ply in plies),
    )
