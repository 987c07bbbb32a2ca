"""Runs a task of the web game in a worker. RulesError means that the position cannot be handled."""

from collections.abc import Generator

import msgspec
import numpy as np

from ringrift_core.errors import RulesError
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult
from ringrift_core.serving.web_game.difficulty_ladder import EVALUATION_TIER, LADDER, DifficultyTier
from ringrift_core.serving.web_game.move_encoding import encode_move
from ringrift_core.serving.web_game.move_validation import find_violation
from ringrift_core.serving.web_game.position_decoding import build_position, current_turn_moves
from ringrift_core.serving.web_game.request_schemas import GameState, WebMoveRequest
from ringrift_core.serving.web_game.safe_moves import list_accepted_moves
from ringrift_core.serving.web_game.tier_player import TierPlayer
from ringrift_core.serving.web_game.worker_protocol import (
    ChooseMove,
    EvaluatePosition,
    SearchTask,
    WebTask,
    WebTaskResult,
)

DECODER = msgspec.json.Decoder(WebTask)

_TaskSteps = Generator[SearchQuery, SearchResult | None, WebTaskResult]


def run_web_task(content: bytes, evaluators: EvaluatorCache) -> Generator[SearchQuery, SearchResult | None, bytes]:
    """Yield the searches that a task needs, and return its `WebTaskResult` as JSON."""
    task = DECODER.decode(content)
    if isinstance(task, ChooseMove):
        result = yield from _choose_move(task, evaluators)
    elif isinstance(task, EvaluatePosition):
        result = yield from _evaluate_position(task, evaluators)
    else:
        result = WebTaskResult(violation=find_violation(task.request.game_state, task.request.move))
    return msgspec.json.encode(result)


def _choose_move(task: ChooseMove, evaluators: EvaluatorCache) -> _TaskSteps:
    request = task.request
    state = task.request.game_state
    caller = task.request.caller
    position = build_position(state)
    if request.player_number != state.current_player:
        raise RulesError(f"seat {state.current_player} is to move, not seat {request.player_number}")

    has_claimed_region = any(move.type == "choose_territory_option" for move in current_turn_moves(state))
    accepted = list_accepted_moves(position, caller, has_claimed_region=has_claimed_region)
    if not accepted:
        raise RulesError(f"the game's {caller} cannot play any of the legal recovery moves")

    rng = _create_rng(request)
    player = _build_player(LADDER[request.difficulty], task, state, evaluators)
    choice = yield from player.choose(position, accepted, caller, rng)
    return WebTaskResult(
        tuple(choice.chances),
        encode_move(position, (choice.decision,), caller),
        choice.sims,
        has_searched=choice.sims > 0 or choice.is_search_cut_short,
        is_search_cut_short=choice.is_search_cut_short,
        is_check_cut_short=choice.is_check_cut_short,
    )


def _create_rng(request: WebMoveRequest) -> np.random.Generator:
    """Create the generator for one move. It is unpredictable if the request has no seed."""
    if request.seed is None:
        return np.random.default_rng()
    # The web game sends one seed for a whole game, so the number of the move is mixed in.
    entropy = [abs(request.seed), len(request.game_state.move_history)]
    if LADDER[request.difficulty].is_top:
        # Without the game's id, a person could repeat a win in a new game with the same seed.
        entropy.extend(request.game_state.id.encode())
    return np.random.default_rng(entropy)


def _evaluate_position(task: EvaluatePosition, evaluators: EvaluatorCache) -> _TaskSteps:
    state = task.state
    seats = range(1, len(task.state.players) + 1)
    if state.is_over:
        winners = [state.winner] if state.winner in seats else seats
        return WebTaskResult(tuple((seat in winners) / len(winners) for seat in seats))
    player = _build_player(EVALUATION_TIER, task, state, evaluators)
    chances = yield from player.estimate_win_chances(build_position(state), EVALUATION_TIER.sims)
    return WebTaskResult(tuple(chances))


def _build_player(tier: DifficultyTier, task: SearchTask, state: GameState, evaluators: EvaluatorCache) -> TierPlayer:
    return TierPlayer(tier, evaluators.get(state.key, task.net.name, task.net.champion_sha256), task.deadline)
