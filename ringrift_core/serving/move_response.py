"""Computes the response to one request.

`compute_move` is a generator: it yields each position that has to be searched and is sent the result, so that the
searches of many requests can run side by side. It returns the response.
"""

from collections.abc import Callable, Generator, Iterable
from functools import partial
from math import inf
from typing import Any

import numpy as np

from ringrift_core.game import Game, GameBatch
from ringrift_core.game.batch import RaggedIds
from ringrift_core.game.ply_descriptions import describe_ply, describe_victory, turn_prompt
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import PHASE_CODES
from ringrift_core.play.annotated_replay import PHASES, build_board_shape
from ringrift_core.play.play_sessions import build_legal_ply
from ringrift_core.play.winning_line import extend_winning_line
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.policy_player import sample_plausible
from ringrift_core.search.search_limit import FIRST_SIMS
from ringrift_core.search.settings import AnySettings, GumbelSettings, PuctSettings
from ringrift_core.serving import schemas
from ringrift_core.serving.move_request import ResolvedMoveRequest
from ringrift_core.serving.position_cache import copy_without_history
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult

CONSIDERED = {"move": 3, "analysis": 16}  # plies in a response, at most
# Callers get the simulations that they request, and an analysis has values for all its plies.
PUCT_SETTINGS = {"move": PuctSettings(early_stop=0), "analysis": PuctSettings(early_stop=0, root_width=0.25)}
GROWTH_MAX = 8  # of the simulations from one search by time to the next: cached evaluations make it look too fast
DIGITS = 4  # of probabilities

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
    """Choose a ply in the position of `start`; UnservableRequestError if that game is over."""
    if start.outcome is not None:
        raise schemas.UnservableRequestError(
            "game_over", f"the game is over: seat {start.outcome.winner} has won {describe_victory(start)}"
        )
    game = copy_without_history(start)
    game.advance()
    if game.outcome is not None:
        values = [float(agent == game.outcome.winner_agent) for agent in sorted(game.agent_of_seat)]
        return _build_response(spec, start, game, values, [_build_forced_ply(start, game, values)], 0)
    settings = PUCT_SETTINGS[task] if spec.search == PuctSettings.VERSION else GumbelSettings()
    search = partial(_search_within_limit, game, evaluator, settings, until=spec.until, clock=clock)
    if game.plies:  # the ply is forced, so the values are those at the next choice; a move needs no search for them
        found = yield from search(spec.sims if task == "analysis" else 0)
        forced = _build_forced_ply(start, game, found.values)
        return _build_response(spec, start, game, found.values, [forced], found.sims)
    found = yield from search(spec.sims)
    chosen = _choose_decision(found, spec)
    others = [_build_considered_ply(start, found, it) for it in _top_decisions(found, CONSIDERED[task]) if it != chosen]
    game.decide_legal(chosen)
    game.advance()
    while not game.plies:  # a recovery slide takes up to three decisions
        game.decide_legal(_choose_decision((yield from search(spec.sims)), spec))
        game.advance()
    plies = [_build_considered_ply(start, found, chosen, game), *others][: CONSIDERED[task]]
    return _build_response(spec, start, game, found.values, plies, found.sims)


def _next_turn_fields(game: Game, forced: Iterable[str]) -> dict[str, Any]:
    """The fields of `Continuation`."""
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
    """Search with `sims` simulations, or with as many as fit; without time for any, use the policy alone.

    A search has to know its length in advance. So a search by time is repeated with more simulations while the time
    left allows twice as many; the cache has the evaluations of the previous one.
    """
    best = None
    planned = FIRST_SIMS if sims is None else sims
    while planned:
        begun = clock()
        found = yield SearchQuery(game, evaluator, planned, until, settings=settings)
        now = clock()
        is_proven = found is not None and found.sims < planned and max(found.values) == 1
        if found is not None and (best is None or found.sims > best.sims or is_proven):
            best = found
        more = min(schemas.SIMS_MAX, GROWTH_MAX * planned, int(planned * (until - now) / max(now - begun, 1e-6)))
        planned = more if sims is None and more >= 2 * planned and not is_proven else 0
    best = best or (yield SearchQuery(game, evaluator, 0, inf, settings=settings))
    assert best is not None, "a question without an end waits for its slot"
    return best


def _choose_decision(found: SearchResult, spec: ResolvedMoveRequest) -> int:
    if spec.temperature is None:
        return found.best
    legal = RaggedIds(np.array(found.ids, np.uint16), np.array([0, len(found.ids)]))
    rng = np.random.default_rng(spec.form.seed)
    return int(sample_plausible(legal, np.log(found.priors), spec.temperature, rng)[0])


def _top_decisions(found: SearchResult, count: int) -> list[int]:
    """The decisions with the most visits; of equal ones, those with the highest prior."""
    visits = [found.branches[it].visits if it in found.branches else 0 for it in found.ids]
    return [found.ids[it] for it in np.lexsort((-found.priors, -np.array(visits)))[:count]]


def _build_considered_ply(
    start: Game, found: SearchResult, decision: int, played: Game | None = None
) -> schemas.ConsideredPly:
    """A decision as a ply with its line; `played` is the game after that ply, if it was chosen."""
    branch = found.branches.get(decision)
    game = copy_without_history(start)
    for action_id in [decision] if branch is None else extend_winning_line(GameBatch.of(start, 1), branch):
        game.advance()
        game.decide_legal(action_id)
    game.advance()
    while not game.plies:  # the search has not got to the end of a recovery slide
        game.decide_legal(game.legal_decisions()[0])
    if played is not None and played.record[0] != game.record[0]:
        game = played
    text, ids = game.record[0]
    return schemas.ConsideredPly(
        text=text,
        ids=ids,
        prior=round(float(found.priors[found.ids.index(decision)]), DIGITS),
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
