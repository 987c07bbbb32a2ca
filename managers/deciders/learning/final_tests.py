"""When a game's final test is due, so that paid training has its verdict before the rental ends; pure.

A gauntlet takes minutes on a small board, whose final tests the renter requests (managers/rental/gain_tracking.py). On
a large board it may take hours. So such a game has a *cutoff*: its newest net is tested then, and rented machines turn
to games that can still be tested.
"""

from itertools import islice
from math import inf

from managers.machine.gpu_rates import core_position_s
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from ringrift_core.game.board_types import LARGE_BOARDS

MEASURED_TESTS = 3
TEST_MARGIN = 1.5  # the length of a sequential test varies widely
SPARE_S = 1200.0  # for the last run, and because machines take no jobs while they drain
RENTAL_SHARE_MAX = 1 / 4  # the most of a rental that follows a cutoff, so that a short one still trains every game


def find_cutoff(state: ClusterState, game: str) -> float:
    """Return when a game's last test of the rental must begin; infinity on a small board, or if no end is in sight."""
    if not state.rental_ends_at or game.partition("_")[0] not in LARGE_BOARDS:
        return inf
    rental_s = state.rental_ends_at - state.rental_began_at
    return state.rental_ends_at - min(SPARE_S + _estimate_test_s(state, game), RENTAL_SHARE_MAX * rental_s)


def would_delay_final_test(state: ClusterState, game: str, now: float) -> bool:
    """Whether a gauntlet that begins now may still be running at the game's cutoff."""
    cutoff = find_cutoff(state, game)
    reserved_s = state.rental_ends_at - cutoff
    return now < cutoff < now + reserved_s


def final_test_at(state: ClusterState, game: str, now: float) -> float:
    """Return the time up to which a game's nets are tested, however little they have learned."""
    cutoff = find_cutoff(state, game)
    return max(state.final_tests_at, cutoff) if now >= cutoff else state.final_tests_at


def _estimate_test_s(state: ClusterState, game: str) -> float:
    """Estimate how long a gauntlet of the current net may take, from the longest of the latest ones."""
    learner = state.learner(game)
    player = learner.nets.get(learner.player or "")
    if player is None:
        return 0.0

    longest_s = 0.0
    gauntlets = (job for job in state.jobs.finished_for_game(game, "gauntlet") if job.status is JobStatus.SUCCEEDED)
    for job in islice(gauntlets, MEASURED_TESTS):
        if job.task.kind == "gauntlet" and job.started_at is not None and job.ended_at is not None:
            tested = learner.nets.get(job.task.candidate, player)
            growth = core_position_s(game, player.arch) / core_position_s(game, tested.arch)
            longest_s = max(longest_s, growth * (job.ended_at - job.started_at))
    return TEST_MARGIN * longest_s
