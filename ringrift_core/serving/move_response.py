"""Computes the response to one request.

`compute_move` is a generator: it yields each position that has to be searched and is sent the result, so that the
searches of many requests can run side by side. It returns the response.
"""

from collections.abc import Callable, Generator, Iterable
from functools import partial
from math import inf
from typing import Any

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.batch import RaggedIds
from ringrift_core.game.ply_descriptions import describe_ply, describe_victory, turn_prompt
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import PHASE_CODES
from ringrift_core.play.annotated_replay import PHASES, build_board_shape
from ringrift_core.play.play_sessions import build_legal_ply
from ringrift_core.play.winning_line import extend_winning_line
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.policy_player import sample_plausible
from ringrift_core.search.search_limit import ELAPSED_S_MIN, FIRST_SIMS
from ringrift_core.search.settings import AnySettings, GumbelSettings, PuctSettings
from ringrift_core.serving import schemas
from ringrift_core.serving.move_request import ResolvedMoveRequest
from ringrift_core.serving.position_cache import copy_without_history
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult

CONSIDERED = {"move": 3, "analysis": 16}  # most plies that a response lists, by task
# Without early stopping, callers get all the simulations that they request. An analysis searches a wider root, so that
# every ply that it lists has a value.
PUCT_SETTINGS = {"move": PuctSettings(early_stop=0), "analysis": PuctSettings(early_stop=0, root_width=0.25)}
GROWTH_MAX = 8  # largest factor between two budgets of a timed search; cached evaluations make a run look too fast
DIGITS = 4  # decimal places of probabilities

Clock = Callable[[], float]
MoveSteps = Generator[SearchQuery, SearchResult | None, schemas.MoveResponse]
SearchSteps = Generator[SearchQuery, SearchResult | None, SearchResult]


def describe_position(start: Game) -> schemas.PositionResponse:
    """Describe the position of a game after its forced plies."""
    game = copy_without_history(start)
    game.advance()
    legal = game.legal_plies()
    state = game.row
    return schemas.PositionResponse(
        **_next_turn_fields(game, game.plies),
        game=str(game.config_key),
        board=build_board_shape(game.board),
        state=game.state() | {"p": game.player, "f": PHASE_CODES[state[at.PHASE]]},
        turn=game.turn,
        phase=PHASES[game.phase],
        asks=turn_prompt(game, legal),
        legal=tuple(build_legal_ply(game.board, state, text) for text in legal),
    )


def compute_move(
    start: Game, spec: ResolvedMoveRequest, evaluator: NamedEvaluator, task: str, clock: Clock
) -> MoveSteps:
    """Choose a ply in the position of `start`. Raises UnservableRequestError if that game is over."""
    if start.outcome is not None:
        raise schemas.UnservableRequestError(
            "game_over", f"the game is over: seat {start.outcome.winner} has won {describe_victory(start)}"
        )

    game = copy_without_history(start)
    game.advance()
    if game.outcome is not None:  # the forced plies end the game
        values = [float(agent == game.outcome.winner_agent) for agent in sorted(game.agent_of_seat)]
        return _build_response(spec, start, game, values, [_build_forced_ply(start, game, values)], 0)

    settings = PUCT_SETTINGS[task] if spec.search == PuctSettings.VERSION else GumbelSettings()
    search = partial(_search_within_limit, game, evaluator, settings, until=spec.until, clock=clock)
    if game.plies:  # the ply is forced, so the values are those at the next choice; a move needs no search for them
        result = yield from search(spec.sims if task == "analysis" else 0)
        forced = _build_forced_ply(start, game, result.values)
        return _build_response(spec, start, game, result.values, [forced], result.sims)

    result = yield from search(spec.sims)
    chosen = _choose_decision(result, spec)
    alternatives = [decision for decision in _top_decisions(result, CONSIDERED[task]) if decision != chosen]
    other_plies = [_build_considered_ply(start, result, decision) for decision in alternatives]

    game.decide_legal(chosen)
    game.advance()
    while not game.plies:  # a recovery slide takes up to three decisions
        next_result = yield from search(spec.sims)
        game.decide_legal(_choose_decision(next_result, spec))
        game.advance()
    plies = [_build_considered_ply(start, result, chosen, game), *other_plies][: CONSIDERED[task]]
    return _build_response(spec, start, game, result.values, plies, result.sims)


def _next_turn_fields(game: Game, forced: Iterable[str]) -> dict[str, Any]:
    """Build the fields of `Continuation` for a game after its forced plies."""
    outcome = game.outcome
    return {
        "forced": forced,
        "to_move": None if game.over else game.player,
        "agents": game.agent_of_seat,
        "end": outcome and schemas.GameResult(winner=outcome.winner, reason=outcome.reason, ranks=tuple(outcome.ranks)),
    }


def _search_within_limit(
    game: Game, evaluator: NamedEvaluator, settings: AnySettings, sims: int | None, until: float, clock: Clock
) -> SearchSteps:
    """Search with `sims` simulations or, if that is None, with as many as fit before the deadline `until`.

    A search needs its budget in advance. A timed search is therefore repeated with a larger budget, for as long as the
    remaining time allows at least twice as many simulations. Each repeat reuses the cached evaluations. If no search
    returns a result in time, the policy alone decides.
    """
    best_result = None
    budget = FIRST_SIMS if sims is None else sims
    while budget:
        started_at = clock()
        result = yield SearchQuery(game, evaluator, budget, until, settings=settings)
        now = clock()
        is_proven = result is not None and result.sims < budget and max(result.values) == 1
        if result is not None and (best_result is None or result.sims > best_result.sims or is_proven):
            best_result = result

        # Estimate from this search's speed how many simulations fit into the remaining time.
        affordable_sims = int(budget * (until - now) / max(now - started_at, ELAPSED_S_MIN))
        next_budget = min(schemas.SIMS_MAX, GROWTH_MAX * budget, affordable_sims)
        budget = next_budget if sims is None and next_budget >= 2 * budget and not is_proven else 0

    if best_result is None:
        best_result = yield SearchQuery(game, evaluator, sims=0, until=inf, settings=settings)
    assert best_result is not None, "a search without a deadline waits for its slot"
    return best_result


def _choose_decision(result: SearchResult, spec: ResolvedMoveRequest) -> int:
    if spec.temperature is None:
        return result.best
    legal = RaggedIds(np.array(result.ids, np.uint16), np.array([0, len(result.ids)]))
    rng = np.random.default_rng(spec.form.seed)
    return int(sample_plausible(legal, np.log(result.priors), spec.temperature, rng)[0])


def _top_decisions(result: SearchResult, count: int) -> list[int]:
    """Return the `count` most visited decisions. The prior breaks ties."""
    visits = [result.branches[decision].visits if decision in result.branches else 0 for decision in result.ids]
    order = np.lexsort((-result.priors, -np.array(visits)))
    return [result.ids[index] for index in order[:count]]


def _build_considered_ply(
    start: Game, result: SearchResult, decision: int, played_game: Game | None = None
) -> schemas.ConsideredPly:
    """Describe a root decision as a ply with its expected line. For the chosen ply, pass the game after it."""
    branch = result.branches.get(decision)
    game = copy_without_history(start)
    line = [decision] if branch is None else extend_winning_line(start.board, start.row, branch)
    for action_id in line:
        game.advance()
        game.decide_legal(action_id)
    game.advance()
    while not game.plies:  # the search has not got to the end of a recovery slide
        game.decide_legal(game.legal_decisions()[0])
    # The played slide may end differently from the expected line. Report what was played.
    if played_game is not None and played_game.record[0] != game.record[0]:
        game = played_game

    text, ids = game.record[0]
    return schemas.ConsideredPly(
        text=text,
        ids=ids,
        prior=round(float(result.priors[result.ids.index(decision)]), DIGITS),
        visits=0 if branch is None else branch.visits,
        chances=None if branch is None else _win_probs_by_seat(start, branch.values),
        line=tuple(game.plies),
    )


def _build_forced_ply(start: Game, game: Game, values: list[float]) -> schemas.ConsideredPly:
    text, ids = game.record[0]
    chances = _win_probs_by_seat(start, values)
    return schemas.ConsideredPly(text=text, ids=ids, prior=1.0, visits=0, chances=chances, line=tuple(game.plies))


def _build_response(
    spec: ResolvedMoveRequest,
    start: Game,
    game: Game,
    values: list[float],
    plies: list[schemas.ConsideredPly],
    sims: int,
) -> schemas.MoveResponse:
    chosen = plies[0]
    return schemas.MoveResponse(
        **_next_turn_fields(game, game.plies[1:]),
        game=str(start.config_key),
        seat=start.player,
        ply=schemas.Ply(text=chosen.text, ids=chosen.ids),
        says=describe_ply(start.board, start.row, chosen.text),
        chances=_win_probs_by_seat(start, values),
        considered=tuple(plies),
        line=chosen.line,
        player=spec.player,
        sims=sims,
        search=spec.search,
    )


def _win_probs_by_seat(game: Game, values: list[float]) -> tuple[float, ...]:
    return tuple(round(values[agent - 1], DIGITS) for agent in game.agent_of_seat)
