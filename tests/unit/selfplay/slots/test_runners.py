"""Every runner plays the same games, with the searches that `BatchedSearch` makes. CudaRunner runs on the CPU here."""

import threading
from itertools import count, islice

import numpy as np
import pytest
import torch

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.factory import load_named_checkpoint
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.search.evaluator import Positions
from ringrift_core.search.factory import create_search
from ringrift_core.search.settings import selfplay_search_settings
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.played_game import FULL, OPENING
from ringrift_core.selfplay.slots import cuda_runner
from ringrift_core.selfplay.slots.cuda_runner import CudaRunner
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.kernels import random_draws
from ringrift_core.selfplay.slots.runner import ThreadRunner

KEY = ConfigKey.parse("hex8_3p")
CPU = torch.device("cpu")


def make_settings(version, **changes):
    return SelfplaySettings(**{"sims": 6, "search": selfplay_search_settings(version, 6), **changes})


def load_expert(key=KEY):
    return NetEvaluator(load_named_checkpoint("expert", key).net)


def play_all(evaluator, settings, runner, games):
    selfplay = Selfplay(KEY, [evaluator], settings, slots=len(runner.status), seed=7, runner=runner)
    return sorted((game for tick in selfplay.play(iter(range(games))) for game in tick), key=lambda game: game.number)


def play_ticks(key, evaluators, settings, runner, ticks):
    selfplay = Selfplay(key, evaluators, settings, slots=len(runner.status), seed=7, runner=runner)
    for _ in islice(selfplay.play(iter(range(len(runner.status)))), ticks):
        pass
    return list(selfplay.unfinished())


def search_seed(game, choice):
    """`draw_search_seed`, without compiling it for Python."""
    value = choice * random_draws.PURPOSES + random_draws.SEARCH_SEED
    for word in (game.seed & random_draws.MASK, game.seed >> 32, None):
        value = getattr(random_draws.mix_bits, "py_func", random_draws.mix_bits)(value) ^ (word or 0)
    return 1 + (value * (2**31 - 2) >> 32)


@pytest.mark.parametrize("version", [1, 2])
def test_each_decision_is_that_of_a_batched_search_with_the_same_seed(version):
    settings = make_settings(version, cheap_sims=2, full_share=0.5, drawn_decisions=10)
    (game,) = play_all(HeuristicEvaluator(), settings, ThreadRunner(KEY, settings, 1, threads=1), games=1)

    batch = GameBatch.start(KEY, 1)
    states = []
    for choice in game.choices:
        batch.advance()
        states.append(batch.states[0].copy())
        batch.apply([int(choice)])
    searched = np.flatnonzero(game.flags != OPENING)
    is_full = game.flags[searched] & FULL > 0
    slots = np.arange(len(searched))
    search = create_search(batch.board, KEY.players, len(slots), settings.search)
    seeds = np.array([search_seed(game, int(choice)) for choice in searched])
    search.begin(slots, np.array(states)[searched], np.where(is_full, 6, 2), seeds)
    roots = search.run(HeuristicEvaluator(), slots)

    assert 0 < is_full.sum() < len(is_full)
    assert np.array_equal(game.choices[searched], np.where(slots < 10, roots.drawn, roots.best))
    assert np.array_equal(np.concatenate(game.targets), roots.target[np.repeat(is_full, np.diff(roots.legal.offsets))])
    assert np.array_equal(game.root_values, roots.values[is_full])
    assert np.array_equal(game.surprise, roots.surprise[is_full].clip(0))


@pytest.mark.parametrize("version", [1, 2])
def test_games_do_not_depend_on_slots_or_threads(version):
    settings = make_settings(version, sims=2)
    runners = ThreadRunner(KEY, settings, 4, threads=1), ThreadRunner(KEY, settings, 3, threads=2)
    one, other = (play_all(HeuristicEvaluator(), settings, runner, games=4) for runner in runners)
    assert [game.choices.tolist() for game in one] == [game.choices.tolist() for game in other]
    assert len({game.ending.hash for game in one}) == 4


def test_no_batch_waits_for_a_slow_thread():
    settings = make_settings(1)
    runner = ThreadRunner(KEY, settings, 4, threads=2)
    release = threading.Event()
    runner._threads[1].submit(release.wait)
    selfplay = Selfplay(KEY, [HeuristicEvaluator()], settings, slots=4, seed=7, runner=runner)
    try:
        list(islice(selfplay.play(count()), 20))
        assert selfplay.tally.decisions > 0
        assert runner.find(ga.RUNNING).tolist() == [1, 3]
    finally:
        release.set()


def test_an_error_in_a_thread_is_raised():
    runner = ThreadRunner(KEY, make_settings(1), 2, threads=2)
    runner.games.searches.entry = lambda *_: 1 / 0
    with pytest.raises(ZeroDivisionError):
        play_all(HeuristicEvaluator(), make_settings(1), runner, games=2)


@pytest.mark.parametrize(("game", "version"), [("hex8_3p", 2), ("square8_2p", 1), ("square19_4p", 2)])
def test_the_runner_for_a_gpu_makes_the_searches_of_the_cores(game, version, monkeypatch):
    monkeypatch.setattr(cuda_runner, "STEPS", 1)
    key = ConfigKey.parse(game)
    settings = make_settings(version, sims=3, opening_max=40)
    runners = CudaRunner(key, settings, 6, CPU), ThreadRunner(key, settings, 6, threads=1)
    actual, expected = (play_ticks(key, [load_expert(key)], settings, runner, ticks=20) for runner in runners)
    assert len(actual) == len(expected) >= 4
    for one, other in zip(actual, expected, strict=True):
        assert one.targets[0] == pytest.approx(other.targets[0], abs=1e-3)
        assert one.root_values[0] == pytest.approx(other.root_values[0], abs=1e-4)


def test_the_logits_on_the_device_are_those_of_the_net_for_every_kind_of_decision():
    settings = make_settings(2, sims=0, opening_max=90)
    runner = CudaRunner(KEY, settings, 256, CPU)
    evaluator = load_expert()
    Selfplay(KEY, [evaluator], settings, slots=256, seed=7, runner=runner)._start_games(count())
    runner.advance()
    runner.wait()
    waiting = runner.find(ga.WAITING)
    while len(rest := runner.find(ga.WAITING)):
        runner.status[runner.evaluate(evaluator, rest)] = ga.READY

    arrays = runner.games.arrays
    batch = GameBatch(runner.games.board, GameBatch.start(KEY, 1).variant, arrays.states.numpy()[waiting])
    legal = batch.legal()
    expected = evaluator.evaluate(
        Positions(batch.board, KEY.players, batch.states.copy(), np.arange(len(batch)), legal)
    )
    is_legal = np.arange(arrays.logits.shape[1]) < np.diff(legal.offsets)[:, None]
    assert arrays.logits.numpy()[waiting][is_legal] == pytest.approx(expected.logits, abs=1e-3)
    assert arrays.values.numpy()[waiting, : KEY.players] == pytest.approx(expected.values, abs=1e-4)
    kinds = {batch.board.actions.decode(action).kind.name for action in set(legal.ids.tolist())}
    assert kinds >= {"PLACE", "RAY", "ELIM", "REGION", "SPECIAL"}


def test_the_runner_for_a_gpu_resumes_games_and_changes_nets():
    settings = make_settings(2, sims=1, opponent_shares=(0.5,))
    first = Selfplay(KEY, [load_expert()] * 2, settings, slots=4, seed=7)
    list(islice(first.play(count()), 20))
    begun = first.unfinished()

    second = Selfplay(KEY, [load_expert()] * 2, settings, slots=4, seed=8, runner=CudaRunner(KEY, settings, 4, CPU))
    second.resume(begun.columns)
    ticks = second.play(iter(()))
    list(islice(ticks, 10))
    new_players = [load_expert(), load_expert()]
    second.change(new_players)
    list(islice(ticks, 10))
    assert all(player.computed_on == "cpu" for player in new_players)
    for before, after in zip(begun, second.unfinished(), strict=True):
        assert after.choices[: len(before.choices)].tolist() == before.choices.tolist()
        assert len(before.choices) < after.takeover < len(after.choices)


@pytest.mark.parametrize("is_tuned", [True, False])
def test_an_overflow_in_fp16_is_repeated_in_fp32_or_fails(is_tuned, caplog, monkeypatch):
    net = load_named_checkpoint("expert", KEY).net
    with torch.no_grad():
        net.policy.out.bias[0] = 1e5
    evaluator = NetEvaluator(net, CPU, torch.float16, tuned_dtype=torch.float16 if is_tuned else None)
    # As on a GPU, the evaluator keeps the original weights.
    load_weights = NetEvaluator.load_weights
    monkeypatch.setattr(NetEvaluator, "load_weights", lambda _self, _net, dtype: load_weights(evaluator, net, dtype))
    settings = make_settings(2, sims=1, opening_max=0)
    runner = CudaRunner(KEY, settings, 4, CPU)
    if not is_tuned:
        with pytest.raises(InvalidArgumentError, match="NaN or infinite"):
            play_ticks(KEY, [evaluator], settings, runner, ticks=12)
        return
    assert len(play_ticks(KEY, [evaluator], settings, runner, ticks=12)) == 4
    assert [message.partition(": ")[2] for message in caplog.messages] == ["falling back to fp32"]
