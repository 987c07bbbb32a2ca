"""Matches in which both nets have the same time: the slower one searches less."""

from itertools import cycle
from math import ceil
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from benchmarks.gate_statistics import SEED, chances_of
from ringrift_core.config.environment import GPU_LEASES
from ringrift_core.evaluation.confidence_intervals import design_effect
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.matches import size_comparison
from ringrift_core.evaluation.matches.size_comparison import (
    equal_time_sims,
    is_weaker_at_equal_sims,
    play_equal_time,
)
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.contest import MATCH_GAMES_MAX
from ringrift_core.jobs.runtime.gpu_priority import QUIET, GpuPriorityLease
from ringrift_core.nn.backends import gpu_net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.baselines import RandomPlayer
from ringrift_core.players.factory import BATCH, NamedEvaluator, load_evaluator
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.evaluator import UniformEvaluator
from tests.unit.nn.positions import random_net

KEY = ConfigKey.parse("hex8_2p")


class TimedEvaluator(UniformEvaluator):
    """Counts the virtual time of its evaluations."""

    def __init__(self, position_s):
        self.position_s, self.elapsed_s = position_s, 0.0

    def evaluate(self, positions):
        self.elapsed_s += self.position_s * len(positions)
        return super().evaluate(positions)


def judge(name: str, evaluator: UniformEvaluator) -> NamedEvaluator:
    return NamedEvaluator(name, "0" * 64, evaluator, BATCH)


def timed_nets(monkeypatch, *costs_s):
    evaluators = [TimedEvaluator(cost_s) for cost_s in costs_s]
    monkeypatch.setattr(size_comparison, "TIMED_GAMES", 2)
    monkeypatch.setattr(size_comparison, "perf_counter", lambda: sum(evaluator.elapsed_s for evaluator in evaluators))
    return [NamedEvaluator("net", "0" * 64, evaluator, 2) for evaluator in evaluators]


@pytest.mark.parametrize(("ratio", "sims"), [(3, 192), (1000, 1024)])
def test_the_slower_one_has_fewer_simulations(monkeypatch, ratio, sims):
    assert equal_time_sims(KEY, *timed_nets(monkeypatch, ratio, 1), 1, lambda: None) == (64, sims)


@pytest.mark.parametrize(
    ("larger", "smaller", "sims"),
    [
        (torch.int8, torch.int8, 256),
        (torch.int8, torch.float32, 256),
        (torch.int8, torch.bfloat16, 256),
        (torch.float32, torch.int8, 512),
    ],
)
def test_a_larger_net_gains_nothing_if_the_other_has_a_slow_precision_by_mistake(monkeypatch, larger, smaller, sims):
    clock = [0.0]

    def choose(player, batch, rows):
        cost = {"nano": 1, "micro": 4}[player.name.partition(":")[0]]
        clock[0] += len(rows) * cost * (1 if player._evaluator.dtype == torch.int8 else 2)
        return RandomPlayer(np.random.default_rng(1)).choose(batch, rows)

    monkeypatch.setattr(SearchPlayer, "choose", choose)
    monkeypatch.setattr(size_comparison, "perf_counter", lambda: clock[0])
    one = judge("micro", NetEvaluator(random_net("hex8_2p", "micro"), dtype=larger))
    other = judge("nano", NetEvaluator(random_net("hex8_2p"), dtype=smaller))
    assert play_equal_time(KEY, one, other, 2, 1, lambda: None).sims == (64, sims)


@pytest.mark.parametrize(("one", "wanted"), [("random", True), ("heuristic", False)])
def test_a_net_is_weaker_only_if_it_clearly_loses_at_equal_simulations(monkeypatch, one, wanted):
    monkeypatch.setattr(size_comparison, "SHORT_GAMES", 60)
    monkeypatch.setattr(size_comparison, "SHORT_SIMS", 2)
    assert (
        is_weaker_at_equal_sims(KEY, load_evaluator(one, KEY), load_evaluator("heuristic", KEY), 1, lambda: None)
        is wanted
    )


def test_a_net_wins_half_of_the_games_against_itself(monkeypatch):
    monkeypatch.setattr(size_comparison, "NET_SIMS", 2)
    (one,) = timed_nets(monkeypatch, 1)
    calls = []
    result = play_equal_time(KEY, one, one, 100, 1, lambda: calls.append(1))
    assert result.share == pytest.approx(0.5, abs=0.2)
    assert result.sims == (2, 2)
    assert np.sum(calls) > 40


def sims_on_gpu(monkeypatch, game, waits_s, beat=lambda: None):
    """Micro costs four times as much as nano, but batches below 200 positions take both equally long to launch."""
    clock, waits = [0.0], cycle(waits_s)

    class Gpu:
        computed_on = "GPU-0"

        def __init__(self, net, *_, **__):
            self.position_s, self.players = {"nano": 1e-6, "micro": 4e-6}[net.arch.name], net.key.players

        def __call__(self, arrays):
            count = len(arrays["counts"])
            clock[0] += next(waits) + (count * self.position_s if count >= 200 else 2e-4)
            return np.zeros(len(arrays["ids"]), "f"), np.full((count, self.players), 1 / self.players, "f")

    monkeypatch.setattr(gpu_net, "GpuNet", Gpu)
    monkeypatch.setattr(size_comparison, "perf_counter", lambda: clock[0])
    nets = [judge(size, NetEvaluator(random_net(game, size), torch.device("cuda"))) for size in ("micro", "nano")]
    return equal_time_sims(ConfigKey.parse(game), *nets, 1, beat)


@pytest.mark.parametrize("game", ["hex8_2p", "square8_4p"])
@pytest.mark.parametrize("waits_s", [[0.0], [0.04], [0.6, 0.01, 0.03]])
def test_costs_on_a_gpu_are_those_of_full_batches_without_the_wait_for_it(monkeypatch, game, waits_s):
    assert sims_on_gpu(monkeypatch, game, waits_s) == (64, 256)


def test_other_jobs_pause_while_a_gpu_is_timed(monkeypatch, tmp_path):
    monkeypatch.setenv(GPU_LEASES, str(tmp_path))
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "GPU-0")
    lease, held = GpuPriorityLease(QUIET), set()
    sims_on_gpu(monkeypatch, "hex8_2p", [0.0], lambda: held.add(lease.is_held()))
    assert (held, lease.is_held()) == ({True}, False)


def test_impossible_times_are_replaced_by_operation_counts_with_a_warning(monkeypatch, caplog):
    assert sims_on_gpu(monkeypatch, "hex8_2p", [0.04, 0.0]) == (64, pytest.approx(372, rel=0.05))
    assert "operation counts" in caplog.text


def test_a_cpu_is_timed_with_full_batches_of_both_nets_whatever_their_number_of_seats(monkeypatch):
    sizes = set()

    def choose(_player, batch, rows):
        sizes.add(len(rows))
        return RandomPlayer(np.random.default_rng(1)).choose(batch, rows)

    monkeypatch.setattr(SearchPlayer, "choose", choose)
    net = judge("net", UniformEvaluator())
    equal_time_sims(ConfigKey.parse("hex8_4p"), net, net, 1, lambda: None)
    assert sizes == {BATCH}


def simulate_contest(players, chances, rng):
    """Whether the larger net wins, and after how many games; it wins k games of an opening with chances[k]."""
    blocks = np.zeros(players + 1, np.int64)
    for stage in size_comparison.STAGES:
        blocks += rng.multinomial(ceil(stage * ceil(MATCH_GAMES_MAX / players)) - blocks.sum(), chances)
        if size_comparison.can_stop_early(blocks.tolist()):
            break
    share, games = size_comparison.win_rate_and_games(blocks.tolist())
    return share >= size_comparison.significant_win_rate(players, games, design_effect(blocks.tolist())), games


def growth_rates(players, elo, dependence):
    """The share of contests that the larger net wins, and their mean length."""
    chances = chances_of(dependence, elo_to_win_rate(elo, players), players)
    rng = np.random.default_rng(SEED)
    return np.mean([simulate_contest(players, chances, rng) for _ in range(2000)], axis=0)


@pytest.mark.parametrize("players", [2, 3, 4])
def test_the_margin_rejects_an_equal_net_and_accepts_a_stronger_one(players):
    for dependence in ("independent", "all alike"):
        with_margin, games = growth_rates(players, 0, dependence)
        assert with_margin < 0.04
        assert games < 260
    assert growth_rates(players, 70, "independent")[0] > 0.9


@pytest.mark.parametrize("names", [("random", "heuristic"), ("heuristic", "random")])
def test_a_clear_contest_ends_early(monkeypatch, names):
    monkeypatch.setattr(size_comparison, "equal_time_sims", lambda *_: (1, 1))
    result = play_equal_time(
        KEY, *(load_evaluator(name, KEY) for name in names), 160, 1, lambda: None, size_comparison.STAGES
    )
    assert result.games in {40, 80}
    assert (result.share >= size_comparison.significant_win_rate(2, result.games)) is (names[0] == "heuristic")


def test_the_significant_win_rate_rises_with_the_design_effect():
    """With four players, 300 independent games have a standard error of 2.5 points."""
    assert size_comparison.significant_win_rate(4, 300, z=2) == pytest.approx(0.30)
    assert size_comparison.significant_win_rate(4, 300, effect=4, z=2) == pytest.approx(0.35)


@pytest.mark.parametrize(("wins", "games"), [(0, 50), (1, 200), (2, 50)])
def test_only_a_close_contest_plays_all_its_stages(monkeypatch, wins, games):
    def play_match(_key, players, openings, _beat):
        assert [player.name for player in players] == ["large:64", "small:128"]
        return SimpleNamespace(blocks=lambda: np.bincount([wins] * len(openings), minlength=3))

    monkeypatch.setattr(size_comparison, "play_match", play_match)
    monkeypatch.setattr(size_comparison, "equal_time_sims", lambda *_: (64, 128))
    nets = [judge(name, UniformEvaluator()) for name in ("large", "small")]
    result = play_equal_time(KEY, *nets, 200, 1, lambda: None, stages=(0.25, 0.5, 1))
    assert (result.share, result.games) == (wins / 2, games)
