"""Finds puzzles in a finished game: positions in which one ply wins and no other comes close.

A short search picks positions that look decisive. There the position after every legal ply gets its own search,
so that no second solution is missed; a longer one then has to agree. The lower the net's prior for the solution, the
harder the puzzle.
"""

from collections.abc import Iterable, Sequence

from ringrift_core.game import Game
from ringrift_core.game.ply_descriptions import turn_prompt
from ringrift_core.play import game_review as review
from ringrift_core.play.annotated_replay import GameReplay, describe_planned_turn, narrate_plies
from ringrift_core.play.engine import PlayEngine, PositionAnalysis, PositionSnapshot
from ringrift_core.play.play_sessions import build_legal_ply
from ringrift_core.play.schemas import Difficulty, Puzzle, PuzzleOption, PuzzlesResponse

LEGAL_PLY_COUNTS = range(4, 25)  # legal ones in a puzzle: fewer can be guessed, more take too long to check
POSITIONS_MAX = 24  # the last of a game that have this many plies: games are decided late
CHECKED_MAX = 4  # positions of a game
SIMS = 256  # for the position after each ply, in the check
PRESCREEN_DIVISOR = 4  # times fewer simulations in the searches before it
WIN_CHANCE_MIN = 0.85  # chance to win after the solution, at least
GAP_MIN = 0.3  # between the solution and the next best ply, at least
EASY_PRIOR = 0.4
HARD_PRIOR = 0.1


def find_puzzles(
    key: str, plies: Sequence[str], engine: PlayEngine, report: review.ProgressCallback, sims: int = SIMS
) -> PuzzlesResponse:
    """The puzzles of a game; RulesError if a ply is not legal."""
    unforced, _ = review.list_unforced_plies(key, plies)
    choices = [it for it in unforced if _is_puzzle_candidate(it.before)][-POSITIONS_MAX:]
    analyses = engine.analyse([PositionSnapshot.from_game(it.before) for it in choices], sims // 2)
    pairs = zip(choices, analyses, strict=True)
    promising = [pair for pair in pairs if _has_single_winning_ply(pair[1].chances.values(), 0.1)]
    promising.sort(key=lambda pair: pair[1].priors[pair[1].line[0]])  # hard ones are rare, so they come first
    puzzles: dict[Difficulty, Puzzle] = {}  # one of each: within a game the same idea often wins turn after turn
    for number, (played, first) in enumerate(promising[:CHECKED_MAX], 1):
        report(number / (CHECKED_MAX + 1))
        if _rate_difficulty(first.priors[first.line[0]]) in puzzles:
            continue
        if not _has_single_winning_ply(
            win_chance_by_ply(played.before, engine, sims // PRESCREEN_DIVISOR).values(), 0.05
        ):
            continue
        chances = win_chance_by_ply(played.before, engine, sims)
        if _has_single_winning_ply(chances.values()):
            puzzle = _build_puzzle(played, chances, first, engine, sims)
            puzzles[puzzle.difficulty] = puzzle
    return PuzzlesResponse(progress=1, puzzles=tuple(puzzles.values()))


def win_chance_by_ply(game: Game, engine: PlayEngine, sims: int) -> dict[str, float]:
    """The chance of the player to move after each legal ply."""
    legal = game.legal_plies()
    agent = PositionSnapshot.from_game(game).agent_to_move
    values = review.estimate_win_chances([review.game_after_plies(game, [text]) for text in legal], engine, sims)
    return {text: it[agent - 1] for text, it in zip(legal, values, strict=True)}


def _is_puzzle_candidate(game: Game) -> bool:
    """Whether there are neither too few nor too many plies, and each is one decision."""
    count = len(game.legal_decisions())
    return count in LEGAL_PLY_COUNTS and all(len(ids) == 1 for ids in game.legal().values())


def _has_single_winning_ply(chances: Iterable[float], slack: float = 0.0) -> bool:
    """Whether one chance wins and stands out; short searches get some `slack`."""
    best, second, *_ = *sorted(chances, reverse=True), 0.0
    return best >= WIN_CHANCE_MIN - slack and best - second >= GAP_MIN - 2 * slack


def _build_puzzle(
    played: review.UnforcedPly, chances: dict[str, float], first: PositionAnalysis, engine: PlayEngine, sims: int
) -> Puzzle:
    game = played.before
    solution = max(chances, key=chances.__getitem__)
    (decision,) = game.ids_of(solution)
    solved = review.game_after_plies(game, [solution])
    line = [] if solved.over else next(engine.analyse([PositionSnapshot.from_game(solved)], sims)).line
    return Puzzle(
        ply=played.number,
        seat=game.player,
        difficulty=_rate_difficulty(first.priors[decision]),
        asks=turn_prompt(game, chances),
        solution=solution,
        says=narrate_plies(describe_planned_turn(game, [decision, *line])),
        tries=tuple(build_puzzle_option(game, text, chance) for text, chance in chances.items()),
    )


def _rate_difficulty(prior: float) -> Difficulty:
    return "easy" if prior >= EASY_PRIOR else "hard" if prior < HARD_PRIOR else "medium"


def build_puzzle_option(game: Game, text: str, chance: float) -> PuzzleOption:
    """A legal ply with what it changes."""
    replay = GameReplay(game)
    replay.play_ply(text)
    (played,) = replay.plies
    ply = build_legal_ply(game.board, game.row, text)
    return PuzzleOption(ply=ply, changes=played.changes, standing=played.standing, chance=round(chance, 3))
