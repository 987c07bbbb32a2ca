"""How many games a job has in play follows from its speed and its memory."""

import pytest

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.concurrency import GAME_S, GAMES_MIN, GROWS_EVERY_S, ConcurrentGameLimit, positions_per_game
from ringrift_core.selfplay.game_loop import SelfplaySettings

MB = 1 << 20


def settled(games: ConcurrentGameLimit, rate: float, seconds: float = 60) -> int:
    """The number of games after some time at so many positions per second."""
    steps = int(seconds / GROWS_EVERY_S)
    for step in range(1, steps + 2):
        games.recompute_limit(step * GROWS_EVERY_S, int(step * GROWS_EVERY_S * rate))
    return games.count


@pytest.mark.parametrize(
    ("rate", "expected"),
    [(1e6, 2048), (1000, int(GAME_S * 1000 / 1500)), (1, GAMES_MIN)],
)
def test_games_end_in_time_unless_that_leaves_too_few(rate, expected):
    assert settled(ConcurrentGameLimit(2048, 1500, on_gpu=True, used_bytes=lambda: 0), rate) == expected


def test_on_a_card_their_number_doubles_step_by_step_and_on_cores_all_begin_at_once():
    on_card, on_cores = (ConcurrentGameLimit(256, 1500, on_gpu=it, used_bytes=lambda: 0) for it in (True, False))
    assert (on_card.count, on_cores.count) == (GAMES_MIN, 256)
    assert [settled(on_card, 1e6, GROWS_EVERY_S) for _ in range(1)] == [2 * GAMES_MIN]
    assert ConcurrentGameLimit(8, 1500, on_gpu=True, used_bytes=lambda: 0).count == 8


@pytest.mark.parametrize(("positions", "expected"), [(100, 4096), (1500, 1280), (50_000, GAMES_MIN)])
def test_several_threads_begin_with_the_games_that_they_surely_finish_in_time(positions, expected):
    assert ConcurrentGameLimit(4096, positions, on_gpu=True, threads=8, used_bytes=lambda: 0).count == expected


def test_they_fit_into_the_memory_by_what_each_has_taken():
    games: list[ConcurrentGameLimit] = []

    def used_bytes() -> int:
        return 400 * MB + (2 * MB * games[0].count if games else 0)

    games.append(ConcurrentGameLimit(2048, 1500, on_gpu=True, memory_bytes_max=1000 * MB, used_bytes=used_bytes))
    assert settled(games[0], 1e6) == 300
    assert used_bytes() <= 1000 * MB
    small = ConcurrentGameLimit(
        64, 1500, on_gpu=False, memory_bytes_max=300 * MB, used_bytes=iter([400 * MB, 500 * MB]).__next__
    )
    assert settled(small, 1e6, GROWS_EVERY_S) == 1, "the process alone needs more; it plays all the same"


@pytest.mark.parametrize(("limit_mb", "expected"), [(1000, 64), (1800, 2048)])
def test_libraries_that_load_with_the_first_batch_do_not_count_as_games(limit_mb, expected):
    used = [1050 * 10**6]
    games = ConcurrentGameLimit(2048, 756, on_gpu=True, memory_bytes_max=limit_mb * 10**6, used_bytes=lambda: used[0])
    for second in range(1, 30):
        used[0] = 1550 * 10**6 + 10**5 * games.count
        games.recompute_limit(second, 10_000 * second)
    assert games.count == expected


def test_games_double_each_second_only_far_below_the_limit():
    for rate, expected in ((100_000, [64, 128, 256, 512]), (1000, [64] * 4)):
        games = ConcurrentGameLimit(1024, 1000.0, on_gpu=True)
        assert [games.recompute_limit(second, rate * second) for second in range(1, 5)] == expected


def test_a_game_costs_a_root_and_the_mean_simulations_for_each_decision():
    key = ConfigKey.parse("hex8_2p")
    decisions = positions_per_game(key, SelfplaySettings(sims=0))
    assert 20 < decisions < 150
    assert positions_per_game(key, SelfplaySettings(sims=32, cheap_sims=8, full_share=0.25)) == pytest.approx(
        15 * decisions
    )


def test_the_limit_follows_the_speed_of_the_latest_interval():
    games = ConcurrentGameLimit(1000, GAME_S, on_gpu=False)
    totals = [(100, 7000), (110, 10_000), (120, 11_000), (122, 10**6), (130, 10**6)]
    assert [games.recompute_limit(now, evaluated) for now, evaluated in totals] == [1000, 300, 100, 100, 200]
