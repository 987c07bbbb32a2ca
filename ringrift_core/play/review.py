"""Reviews a finished game: the chances before each ply, and the plies that lost the most.

A short search of every position gives the chances. A drop from one position to the next may only mean that the search
saw something late. So a ply counts as a mistake only if a longer search prefers another one, and the positions after
the two differ enough when both are searched equally long.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from ringrift_core.game import Game
from ringrift_core.play.records import Mistake, ReviewAnswer
from ringrift_core.play.tape import Tape, in_a_row, turn_along
from ringrift_core.play.thinker import Snapshot, Thinker

SMALL_CELLS = 100
SIMS = 192  # for each position of a small board
LARGE_SIMS = 16  # large boards have ten times as many positions, and each takes longer
LONGER = 4  # times as many simulations for the plies that are suspected
SUSPECTS_MAX = 12
LOSS_MIN = 0.15  # of the chance to win
MISTAKES_MAX = 6
FIRST_SHARE = 0.45  # of the work, in the search of every position

Progress = Callable[[float], None]  # gets the share of the work that is done


class Played(NamedTuple):
    """A ply that was chosen among several."""

    number: int
    text: str
    before: Game


def review_of(
    key: str, plies: Sequence[str], thinker: Thinker, note: Progress, sims: int | None = None
) -> ReviewAnswer:
    """The review of a game; RulesError if a ply is not legal."""
    choices, end = choices_of(key, plies)
    sims = sims or (SIMS if end.board.cell_count <= SMALL_CELLS else LARGE_SIMS)
    values = []
    for found in thinker.assess([Snapshot.of(it.before) for it in choices], sims):
        values.append(found.values)
        note(FIRST_SHARE * len(values) / len(choices))
    values += values_of([end], thinker, sims)
    agents = [Snapshot.of(it.before).agent - 1 for it in choices]
    drops = [values[i][agent] - values[i + 1][agent] for i, agent in enumerate(agents)]
    suspects = sorted(range(len(choices)), key=lambda i: -drops[i])[:SUSPECTS_MAX]
    mistakes = _mistakes([choices[i] for i in suspects], thinker, LONGER * sims, note)
    worst = sorted(mistakes, key=lambda it: it.chance - it.better_chance)[:MISTAKES_MAX]
    curve: list[tuple[float, ...]] = []
    for number, by_agent in zip([*(it.number for it in choices), len(plies)], values, strict=True):
        by_seat = tuple(round(by_agent[agent - 1], 3) for agent in end.agent_of_seat)  # as the recording names seats
        curve += [by_seat] * (number + 1 - len(curve))
    return ReviewAnswer(progress=1, values=tuple(curve), mistakes=tuple(sorted(worst, key=lambda it: it.ply)))


def choices_of(key: str, plies: Sequence[str]) -> tuple[list[Played], Game]:
    """The plies of a game that were not forced, and its last position."""
    game, choices = Game.start(key), []
    for number, text in enumerate(plies):
        if len(game.legal_decisions()) > 1:
            choices.append(Played(number, text, Tape(game).game))
        game.play(text)
    return choices, after(game, ())


def after(start: Game, plies: Iterable[str]) -> Game:
    """A new game at the next choice after some plies, or at its end."""
    game = Tape(start).game
    for text in plies:
        game.play(text)
    game.advance()
    return game


def values_of(games: Sequence[Game], thinker: Thinker, sims: int) -> list[Sequence[float]]:
    """The chances by agent in games that are at a choice or over."""
    searched = thinker.assess([Snapshot.of(it) for it in games if not it.over], sims)
    return [
        next(searched).values
        if (outcome := game.outcome) is None
        else [float(agent == outcome.winner_agent) for agent in sorted(game.agent_of_seat)]
        for game in games
    ]


def _mistakes(suspects: Sequence[Played], thinker: Thinker, sims: int, note: Progress) -> list[Mistake]:
    found = thinker.assess([Snapshot.of(it.before) for it in suspects], sims)
    turns = ((played, turn_along(played.before, it.line)) for played, it in zip(suspects, found, strict=True))
    differing = [(played, turn) for played, turn in turns if turn[0].text != played.text]
    note(FIRST_SHARE + (1 - FIRST_SHARE) / 3)
    ends = [after(played.before, [text]) for played, turn in differing for text in (played.text, turn[0].text)]
    values = values_of(ends, thinker, sims)
    mistakes = []
    for (played, turn), worse, better in zip(differing, values[::2], values[1::2], strict=True):
        agent = Snapshot.of(played.before).agent - 1
        if better[agent] - worse[agent] >= LOSS_MIN:
            mistakes.append(
                Mistake(
                    ply=played.number,
                    seat=played.before.player,
                    chance=round(worse[agent], 3),
                    better=turn[0].text,
                    better_chance=round(better[agent], 3),
                    better_says=in_a_row(turn),
                )
            )
    return mistakes
