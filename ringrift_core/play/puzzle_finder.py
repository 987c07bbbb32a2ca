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

LEGAL_PLY_COUNTS = range(4, 25)  # legal plies in a puzzle: fewer can be guessed, more take too long to check
POSITIONS_MAX = 24  # only this many of a game's last candidates are searched, since games are decided late
CHECKED_MAX = 4  # positions per game that are checked ply by ply
SIMS = 256  # simulations after each ply in the final check
PRESCREEN_DIVISOR = 4  # the prescreen uses this many times fewer simulations
FIRST_SLACK = 0.1  # how far the two thresholds below are relaxed for the first search
PRESCREEN_SLACK = 0.05  # how far they are relaxed for the prescreen
WIN_CHANCE_MIN = 0.85  # required win chance after the solution
GAP_MIN = 0.3  # required lead of the solution over the next best ply
EASY_PRIOR = 0.4  # a puzzle is easy if its solution has at least this prior
HARD_PRIOR = 0.1  # and hard if the prior is below this


def find_puzzles(
    key: str, plies: Sequence[str], engine: PlayEngine, report: review.ProgressCallback, sims: int = SIMS
) -> PuzzlesResponse:
    """Find at most one puzzle of each difficulty in a game. Raises RulesError if a ply is not legal."""
    unforced, _ = review.list_unforced_plies(key, plies)
    choices = [ply for ply in unforced if _is_puzzle_candidate(ply.before)][-POSITIONS_MAX:]
    analyses = engine.analyse([PositionSnapshot.from_game(ply.before) for ply in choices], sims // 2)
    pairs = zip(choices, analyses, strict=True)
    promising = [
        (ply, result) for ply, result in pairs if _has_single_winning_ply(result.chances.values(), FIRST_SLACK)
    ]
    promising.sort(key=lambda pair: pair[1].priors[pair[1].line[0]])  # hard ones are rare, so they come first

    # Search every legal ply of the most promising positions: first briefly, then at full length.
    puzzles: dict[Difficulty, Puzzle] = {}  # one of each: within a game the same idea often wins turn after turn
    for number, (played, analysis) in enumerate(promising[:CHECKED_MAX], 1):
        report(number / (CHECKED_MAX + 1))
        if _rate_difficulty(analysis.priors[analysis.line[0]]) in puzzles:
            continue
        rough_chances = win_chance_by_ply(played.before, engine, sims // PRESCREEN_DIVISOR)
        if not _has_single_winning_ply(rough_chances.values(), PRESCREEN_SLACK):
            continue
        chances = win_chance_by_ply(played.before, engine, sims)
        if _has_single_winning_ply(chances.values()):
            puzzle = _build_puzzle(played, chances, analysis, engine, sims)
            puzzles[puzzle.difficulty] = puzzle
    return PuzzlesResponse(progress=1, puzzles=tuple(puzzles.values()))


def win_chance_by_ply(game: Game, engine: PlayEngine, sims: int) -> dict[str, float]:
    """The chance of the player to move after each legal ply."""
    legal = game.legal_plies()
    agent = PositionSnapshot.from_game(game).agent_to_move
    values = review.estimate_win_chances([review.game_after_plies(game, [text]) for text in legal], engine, sims)
    return {text: chances[agent - 1] for text, chances in zip(legal, values, strict=True)}


def _is_puzzle_candidate(game: Game) -> bool:
    """Whether there are neither too few nor too many plies, and each is one decision."""
    count = len(game.legal_decisions())
    return count in LEGAL_PLY_COUNTS and all(len(ids) == 1 for ids in game.legal().values())


def _has_single_winning_ply(chances: Iterable[float], slack: float = 0.0) -> bool:
    """Whether the best win chance is high and far above the second. `slack` relaxes both thresholds."""
    best, *others = sorted(chances, reverse=True)
    second = others[0] if others else 0.0
    return best >= WIN_CHANCE_MIN - slack and best - second >= GAP_MIN - 2 * slack


def _build_puzzle(
    played: review.UnforcedPly, chances: dict[str, float], analysis: PositionAnalysis, engine: PlayEngine, sims: int
) -> Puzzle:
    game = played.before
    solution = max(chances, key=chances.__getitem__)
    (decision,) = game.ids_of(solution)
    solved = review.game_after_plies(game, [solution])
    line = [] if solved.over else next(engine.analyse([PositionSnapshot.from_game(solved)], sims)).line
    return Puzzle(
        ply=played.number,
        seat=game.player,
        difficulty=_rate_difficulty(analysis.priors[decision]),
        asks=turn_prompt(game, chances),
        solution=solution,
        says=narrate_plies(describe_planned_turn(game, [decision, *line])),
        tries=tuple(build_puzzle_option(game, text, chance) for text, chance in chances.items()),
    )


def _rate_difficulty(prior: float) -> Difficulty:
    if prior >= EASY_PRIOR:
        return "easy"
    return "hard" if prior < HARD_PRIOR else "medium"


def build_puzzle_option(game: Game, text: str, chance: float) -> PuzzleOption:
    """Describe a possible answer to a puzzle, with its effect on the board and the scores."""
    replay = GameReplay(game)
    replay.play_ply(text)
    (played,) = replay.plies
    ply = build_legal_ply(game.board, game.row, text)
    return PuzzleOption(ply=ply, changes=played.changes, standing=played.standing, chance=round(chance, 3))
