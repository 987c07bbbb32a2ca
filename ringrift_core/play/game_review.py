"""Reviews a finished game: computes the win chances before each ply, and finds the worst mistakes.

A short search of every position gives the win chances. A drop from one position to the next may only mean that the
search noticed something late. So a ply counts as a mistake only if a longer search prefers another ply, and equally
long searches after both plies show a large enough difference.

The search assumes expert play. It therefore treats many games as decided, and finds no mistakes in them, although they
are wide open between weaker players. On small boards, some further plies are compared by playouts for that reason.
"""

from collections.abc import Callable, Iterable, Sequence
from math import log
from typing import NamedTuple

from ringrift_core.game import Game
from ringrift_core.play.annotated_replay import GameReplay, describe_planned_turn, narrate_plies
from ringrift_core.play.engine import PlayEngine, PositionAnalysis, PositionSnapshot
from ringrift_core.play.schemas import Mistake, PlyDetails, ReviewResponse

SMALL_CELLS = 100  # a board with at most this many cells counts as small
SIMS = 192  # simulations per position on a small board
LARGE_SIMS = 16  # large boards have ten times as many positions, and each takes longer
RECHECK_FACTOR = 4  # suspected plies get this many times the simulations
SUSPECTS_MAX = 12
LOSS_MIN = 0.15  # smallest loss of win chance that counts as a mistake
MISTAKES_MAX = 6
PLAYOUT_LEVEL = "intermediate"
PLAYOUT_PLIES_MAX = 4  # plies that are selected for playouts by each criterion of `_select_for_playouts`
# Simulations / playouts per ply: 48 playouts by default, then three times as many to confirm a mistake.
SIMS_PER_PLAYOUT = 4
PLAYOUT_LOSS_MIN = 0.25  # smallest loss that the second round of playouts confirms: four standard errors
FIRST_SHARE = 0.25  # reported progress once every position has had its short search
SEARCH_SHARE = 0.55  # reported progress once all searches are done

ProgressCallback = Callable[[float], None]  # gets the share of the work that is done


class UnforcedPly(NamedTuple):
    """A ply that was chosen among several."""

    number: int
    text: str
    before: Game


class EvaluatedPly(NamedTuple):
    """A ply as the short search sees it."""

    played: UnforcedPly
    chance: float  # the player's win chance before the ply
    next_chance: float  # the same player's win chance at the next choice
    relative_prior: float  # its prior, as a share of the highest one
    best: Sequence[PlyDetails]  # the search's choice, and the rest of that turn


def review_game(
    key: str, plies: Sequence[str], engine: PlayEngine, report: ProgressCallback, sims: int | None = None
) -> ReviewResponse:
    """Compute a game's win chances and find its worst mistakes. Raises RulesError if a ply is not legal."""
    choices, final_game = list_unforced_plies(key, plies)
    is_small = final_game.board.cell_count <= SMALL_CELLS
    sims = sims or (SIMS if is_small else LARGE_SIMS)

    # Search every position briefly.
    analyses = []
    for analysis in engine.analyse([PositionSnapshot.from_game(choice.before) for choice in choices], sims):
        analyses.append(analysis)
        report(FIRST_SHARE * len(analyses) / len(choices))
    values = [*(result.values for result in analyses), *estimate_win_chances([final_game], engine, sims)]
    evaluated_plies = [_evaluate_ply(played, analyses[i], values[i + 1]) for i, played in enumerate(choices)]

    # Check the largest drops with a longer search and, on small boards, further plies with playouts.
    suspects = sorted(evaluated_plies, key=lambda step: step.next_chance - step.chance)[:SUSPECTS_MAX]
    mistakes = _find_mistakes_by_search([step.played for step in suspects], engine, RECHECK_FACTOR * sims, report)
    if is_small:
        mistake_plies = {mistake.ply for mistake in mistakes}
        playout_steps = _select_for_playouts(
            [step for step in evaluated_plies if step.played.number not in mistake_plies]
        )
        mistakes += _find_mistakes_by_playout(playout_steps, engine, max(1, sims // SIMS_PER_PLAYOUT), report)
    worst_mistakes = sorted(mistakes, key=lambda mistake: mistake.chance - mistake.better_chance)[:MISTAKES_MAX]

    # A forced ply gets the chances of the next choice.
    curve: list[tuple[float, ...]] = []
    for number, by_agent in zip([*(choice.number for choice in choices), len(plies)], values, strict=True):
        # Use the final seats, after any swap, as the game's recording does.
        by_seat = tuple(round(by_agent[agent - 1], 3) for agent in final_game.agent_of_seat)
        curve += [by_seat] * (number + 1 - len(curve))

    worst_mistakes.sort(key=lambda mistake: mistake.ply)
    return ReviewResponse(progress=1, values=tuple(curve), mistakes=tuple(worst_mistakes))


def list_unforced_plies(key: str, plies: Sequence[str]) -> tuple[list[UnforcedPly], Game]:
    """The plies of a game that were not forced, and its last position."""
    game = Game.start(key)
    choices = []
    for number, text in enumerate(plies):
        if len(game.legal_decisions()) > 1:
            choices.append(UnforcedPly(number, text, GameReplay(game).game))
        game.play(text)
    return choices, game_after_plies(game, ())


def game_after_plies(start: Game, plies: Iterable[str]) -> Game:
    """Play some plies on a copy of a game, and advance it to the next choice or the end."""
    game = GameReplay(start).game
    for text in plies:
        game.play(text)
    game.advance()
    return game


def estimate_win_chances(games: Sequence[Game], engine: PlayEngine, sims: int) -> list[Sequence[float]]:
    """Estimate each agent's win chance in each game. No game may have forced decisions pending."""
    analyses = engine.analyse([PositionSnapshot.from_game(game) for game in games if not game.over], sims)
    chances: list[Sequence[float]] = []
    for game in games:
        outcome = game.outcome
        if outcome is None:
            chances.append(next(analyses).values)
        else:
            chances.append([float(agent == outcome.winner_agent) for agent in sorted(game.agent_of_seat)])
    return chances


def _evaluate_ply(played: UnforcedPly, analysis: PositionAnalysis, next_values: Sequence[float]) -> EvaluatedPly:
    agent = PositionSnapshot.from_game(played.before).agent_to_move - 1
    prior = analysis.priors[played.before.ids_of(played.text)[0]] / max(analysis.priors.values())
    return EvaluatedPly(
        played, analysis.values[agent], next_values[agent], prior, describe_planned_turn(played.before, analysis.line)
    )


def _find_mistakes_by_search(
    suspects: Sequence[UnforcedPly], engine: PlayEngine, sims: int, report: ProgressCallback
) -> list[Mistake]:
    """Confirm suspected mistakes by comparing each ply with the one that a longer search prefers."""
    analyses = engine.analyse([PositionSnapshot.from_game(suspect.before) for suspect in suspects], sims)
    turns = (
        (played, describe_planned_turn(played.before, analysis.line))
        for played, analysis in zip(suspects, analyses, strict=True)
    )
    disagreements = [(played, turn) for played, turn in turns if turn[0].text != played.text]
    report((FIRST_SHARE + SEARCH_SHARE) / 2)

    # Search the positions after the played and the preferred ply equally long. Their values alternate.
    next_positions = [
        game_after_plies(played.before, [text])
        for played, turn in disagreements
        for text in (played.text, turn[0].text)
    ]
    values = estimate_win_chances(next_positions, engine, sims)
    mistakes = []
    for (played, turn), worse, better in zip(disagreements, values[::2], values[1::2], strict=True):
        agent = PositionSnapshot.from_game(played.before).agent_to_move - 1
        if better[agent] - worse[agent] >= LOSS_MIN:
            mistakes.append(_build_mistake(played, worse[agent], turn, better[agent]))
    return mistakes


def _select_for_playouts(steps: Sequence[EvaluatedPly]) -> list[EvaluatedPly]:
    """Select the plies with the lowest priors, and those that lose the most log-odds.

    Unlike win chances, log-odds still change noticeably near 0 and 100 %.
    """
    disagreements = [step for step in steps if step.best[0].text != step.played.text]
    by_prior = sorted(disagreements, key=lambda step: step.relative_prior)
    by_loss = sorted(
        by_prior[PLAYOUT_PLIES_MAX:], key=lambda step: _log_odds(step.next_chance) - _log_odds(step.chance)
    )
    return by_prior[:PLAYOUT_PLIES_MAX] + by_loss[:PLAYOUT_PLIES_MAX]


def _log_odds(chance: float) -> float:
    return log((chance + 0.005) / (1.005 - chance))  # the offset keeps the result finite at 0 and 1


def _find_mistakes_by_playout(
    steps: Sequence[EvaluatedPly], engine: PlayEngine, games: int, report: ProgressCallback
) -> list[Mistake]:
    """Confirm suspected mistakes by comparing win rates in playouts after the played and the preferred ply."""

    def shares(step: EvaluatedPly, count: int) -> list[float]:
        start = step.played.before
        texts = (step.played.text, step.best[0].text)
        agent = PositionSnapshot.from_game(start).agent_to_move
        return [engine.playout_win_rate(game_after_plies(start, [text]), agent, PLAYOUT_LEVEL, count) for text in texts]

    mistakes = []
    for number, step in enumerate(steps):
        report(SEARCH_SHARE + (1 - SEARCH_SHARE) * number / len(steps))
        worse, better = shares(step, games)
        if better - worse < LOSS_MIN:
            continue
        # Measure again with new games: the first round is biased, since it selected this ply.
        worse, better = shares(step, 3 * games)
        if better - worse >= PLAYOUT_LOSS_MIN:
            mistakes.append(_build_mistake(step.played, worse, step.best, better, PLAYOUT_LEVEL))
    return mistakes


def _build_mistake(
    played: UnforcedPly, chance: float, turn: Sequence[PlyDetails], better: float, level: str = ""
) -> Mistake:
    return Mistake(
        ply=played.number,
        seat=played.before.player,
        chance=round(chance, 3),
        better=turn[0].text,
        better_chance=round(better, 3),
        better_says=narrate_plies(turn),
        level=level,
        better_plies=tuple(turn),
    )
