"""Reviews and puzzles, with the expert's net, in a race that the first player wins by one turn or throws away."""

from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

from ringrift_core.errors import StorageError
from ringrift_core.play import analysis_queue, game_review
from ringrift_core.play.analysis_queue import WAITING_MAX, AnalysisQueue, MissingAnalysisError
from ringrift_core.play.engine import PlayEngine
from ringrift_core.play.game_review import review_game
from ringrift_core.play.play_sessions import PlayBusyError
from ringrift_core.play.puzzle_finder import find_puzzles
from ringrift_core.play.schemas import ReviewResponse

GAME = "hex8_2p"
THINKER = PlayEngine(np.random.default_rng(0))
WINS, BLUNDER, REPLY = "M -3,3>-4,3", "M -3,3>-2,3", "M 4,0>4,-1"


def turns(first: str, second: str, aside: str) -> Iterator[list[str]]:
    """One ring is put aside; each of the other 17 lands on the marker of the one before."""
    yield [f"P {first} 1", f"M {first}>{aside}", "NL", "NT"]
    for number in range(17):
        start, landing = (first, second) if number % 2 else (second, first)
        yield [f"P {start} 1", f"M {start}>{landing}", "NL", "NT"]


BOTH = zip(turns("-4,4", "-4,3", "-3,3"), turns("3,0", "4,-1", "4,0"), strict=True)
RACE = [*(text for first, second in BOTH for text in first + second), "NP"]


def test_a_review_marks_the_ply_that_threw_the_game_away_and_names_the_one_that_won(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(game_review, "PLAYOUT_PLIES_MAX", 1)  # the search finds this mistake; playouts report progress
    plies, progress = [*RACE, BLUNDER, "NL", "NT", "NP", REPLY, "NL", "NT"], []
    found = review_game(GAME, plies, THINKER, progress.append, sims=16)
    worst = found.mistakes[-1]
    assert (worst.ply, worst.seat, worst.better) == (len(RACE), 1, WINS)
    assert worst.better_chance - worst.chance > 0.7
    assert worst.better_says.startswith("moves a ring from -3,3 to -4,3; landing on a marker")
    assert ", then ".join(ply.says for ply in worst.better_plies) == worst.better_says
    assert (len(found.values), found.values[len(RACE)], found.values[-1]) == (len(plies) + 1, (1, 0), (0, 1))
    assert progress == sorted(progress)
    assert 0 < progress[0] < progress[-1] < 1


def test_a_blunder_in_a_game_that_the_expert_has_given_up_is_found_by_playing_it_out(monkeypatch: pytest.MonkeyPatch):
    plies = Path(__file__).with_name("lost_for_the_expert.txt").read_text().strip().split("; ")
    choices, end = game_review.list_unforced_plies(GAME, plies)
    monkeypatch.setattr(
        game_review, "list_unforced_plies", lambda *_: (choices[-1:], end)
    )  # the earlier plies would only cost time
    found = review_game(GAME, plies, THINKER, lambda _: None)
    (mistake,) = found.mistakes
    assert found.values[-2][mistake.seat - 1] < game_review.LOSS_MIN, "the search sees nothing left to lose"
    assert (mistake.ply, mistake.level) == (len(plies) - 1, "intermediate")
    assert mistake.better_chance - mistake.chance > 0.3


def test_a_ply_that_wins_is_not_a_mistake_and_as_the_only_one_it_is_a_puzzle():
    plies = [*RACE, WINS, "NL", "NT"]
    assert len(RACE) not in [it.ply for it in review_game(GAME, plies, THINKER, lambda _: None, sims=4).mistakes]
    puzzles = find_puzzles(GAME, plies, THINKER, lambda _: None, sims=32).puzzles
    assert puzzles
    assert len({it.difficulty for it in puzzles}) == len(puzzles)
    for puzzle in puzzles:
        assert [it.ply.text for it in puzzle.tries if it.chance > 0.7] == [puzzle.solution] == [plies[puzzle.ply]]


def test_studies_wait_in_a_bounded_queue_and_one_that_fails_can_be_begun_again():
    studies = AnalysisQueue(THINKER)
    for number in (0, *range(WAITING_MAX)):
        studies.enqueue("review", str(number), GAME, ["P 9,9 1"])
    with pytest.raises(PlayBusyError):
        studies.enqueue("puzzles", "0", GAME, [])
    assert studies.poll("review", "0").progress == 0
    studies.compute_next()
    with pytest.raises(StorageError, match="cannot be analysed"):
        studies.poll("review", "0")
    with pytest.raises(MissingAnalysisError):
        studies.poll("review", "0")


def test_progress_can_be_polled_while_an_analysis_runs(monkeypatch):
    def report_and_exit(_key, _plies, _engine, report):
        report(0.25)
        raise SystemExit

    monkeypatch.setitem(analysis_queue.KINDS, "review", (report_and_exit, ReviewResponse))
    queue = AnalysisQueue(THINKER)
    queue.enqueue("review", "a", GAME, [])
    with pytest.raises(SystemExit):
        queue.run()
    assert queue.poll("review", "a").progress == 0.25


def test_a_full_cache_drops_the_oldest_analysis(monkeypatch):
    monkeypatch.setattr(analysis_queue, "CACHED_MAX", 1)
    queue = AnalysisQueue(THINKER)
    queue.enqueue("review", "old", GAME, [])
    queue.enqueue("review", "new", GAME, [])
    assert queue.poll("review", "new").progress == 0
    with pytest.raises(MissingAnalysisError):
        queue.poll("review", "old")
