"""Builds the JSON objects that the web game expects."""

from collections.abc import Callable, Mapping
from statistics import fmean
from typing import Any

from msgspec.structs import asdict

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.serving.schemas import ServedPlayer
from ringrift_core.serving.web_game import request_schemas
from ringrift_core.serving.web_game.difficulty_ladder import LADDER, TierNet
from ringrift_core.serving.web_game.worker_protocol import WebTaskResult

DIGITS = 4  # decimal places of evaluations
# These requests have no position, so each choice has a heuristic: the option with the highest score is selected.
CHOICE_SCORES: Mapping[str, Callable[[Any], float]] = {
    "line_reward_option": lambda option: option == "option_2_min_collapse_no_elimination",
    "line_order": lambda option: len(option["markerPositions"]),
    "ring_elimination": lambda option: -(option.get("ringsToEliminate") or option["capHeight"]),
    "region_order": lambda option: option["size"],
    "capture_direction": lambda option: option["capturedCapHeight"],
}
LADDER_FAULTS = (
    "overridden_tiers",
    "missing_heuristic_profiles",
    "missing_nnue_checkpoints",
    "missing_neural_checkpoints",
)

Response = dict[str, object]


def build_move_response(
    request: request_schemas.WebMoveRequest, result: WebTaskResult, net: TierNet | None, elapsed_s: float
) -> Response:
    """Build the response of `/ai/move`. The move is null if the result is empty."""
    tier = LADDER[request.difficulty]
    uses_net = result.move is not None and tier.temperature is not None
    return {
        "move": result.move,
        "evaluation": _win_margin_percent(result, request.player_number) if result.chances else 0.0,
        "thinking_time_ms": round(1000 * elapsed_s),
        "ai_type": tier.ai_type,
        "difficulty": request.difficulty,
        "use_neural_net": uses_net,
        "nn_model_id": net.model_id(request.game_state.key) if net and uses_net else None,
        "simulations": result.sims,
    }


def build_evaluation_response(
    state: request_schemas.GameState, result: WebTaskResult, net: TierNet, now: str
) -> Response:
    """Build the response of `/ai/evaluate_position`. `now` is in ISO 8601."""
    return {
        "engine_profile": net.model_id(state.key),
        "board_type": state.board_type,
        "game_id": state.id,
        "move_number": len(state.move_history),
        "generated_at": now,
        "evaluation_scale": "zero_sum_margin",
        "per_player": {
            str(seat): _seat_evaluation_dict(state, result, seat) for seat in range(1, len(state.players) + 1)
        },
    }


def build_score_response(request: request_schemas.SeatScoreRequest, result: WebTaskResult, net: TierNet) -> Response:
    """Build the response of `/ai/evaluate`. Raises InvalidArgumentError if the game does not have the seat."""
    breakdown = _seat_evaluation_dict(request.game_state, result, request.player_number)
    return {
        "score": breakdown["totalEval"],
        "breakdown": breakdown,
        "nn_model_id": net.model_id(request.game_state.key),
    }


def build_validation_response(result: WebTaskResult) -> Response:
    """Build the response of `/rules/evaluate_move`. It omits `next_state`, or the game would apply the move twice."""
    return {"valid": result.violation is None, "validation_error": result.violation}


def build_choice_response(name: str, request: request_schemas.ChoiceRequest) -> Response:
    """Build the response of `/ai/choice/NAME`. Raises InvalidArgumentError if the options do not fit this choice."""
    try:
        option = max(request.options, key=CHOICE_SCORES[name])
    except KeyError, TypeError, AttributeError:
        raise InvalidArgumentError(f"the options do not have the fields of a {name} choice") from None
    return {"selectedOption": option, "aiType": "heuristic", "difficulty": request.difficulty}


def build_ladder_health(
    query: request_schemas.LadderHealthQuery, get_champion: Callable[[str], ServedPlayer | None], now: str
) -> Response:
    """Build the response of `/internal/ladder/health`. It has no faults, since every tier can use the expert."""
    tiers = [
        _describe_tier(key, difficulty, get_champion(str(key)))
        for key in CONFIG_KEYS
        if (query.board_type or key.board_type).lower() == key.board_type and query.num_players in {None, key.players}
        for difficulty in LADDER
        if query.difficulty in {None, difficulty}
    ]
    summary = {"tiers": len(tiers), **dict.fromkeys(LADDER_FAULTS, 0)}
    return {"generated_at": now, "filters": asdict(query), "summary": summary, "tiers": tiers}


def _describe_tier(key: ConfigKey, difficulty: int, champion: ServedPlayer | None) -> Response:
    tier = LADDER[difficulty]
    uses_net = tier.temperature is not None
    return {
        "difficulty": difficulty,
        "board_type": key.board_type,
        "num_players": key.players,
        "ai_type": tier.ai_type,
        "use_neural_net": uses_net,
        "randomness": float(not uses_net),
        "think_time_ms": tier.think_time_ms,
        "model_id": tier.choose_net(champion).model_id(key) if uses_net else None,
        "heuristic_profile_id": None,
        "overridden": False,
        "artifacts": {},
    }


def _seat_evaluation_dict(state: request_schemas.GameState, result: WebTaskResult, seat: int) -> dict[str, float]:
    players = state.players
    counters = next((player for player in players if player.player_number == seat), None)
    if counters is None or seat > len(players):
        raise InvalidArgumentError(f"this game has no seat {seat}")
    mean_territory = fmean(player.territory_spaces for player in players)
    mean_eliminated = fmean(player.eliminated_rings for player in players)
    return {
        "totalEval": _win_margin_percent(result, seat),
        "territoryEval": round(counters.territory_spaces - mean_territory, DIGITS),
        "ringEval": round(counters.eliminated_rings - mean_eliminated, DIGITS),
        "winProbability": round(result.chances[seat - 1], DIGITS),
    }


def _win_margin_percent(result: WebTaskResult, seat: int) -> float:
    """The seat's win probability above an equal share, in percentage points."""
    return round(100 * (result.chances[seat - 1] - 1 / len(result.chances)), 2)
