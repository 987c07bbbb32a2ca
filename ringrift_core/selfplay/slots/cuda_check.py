"""Checks the CUDA kernels against the CPU: both begin the same games, and their first searches must agree."""

from dataclasses import replace

import numpy as np
import torch

from ringrift_core.errors import CudaError, InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.selfplay.concurrency import spread_over_stages
from ringrift_core.selfplay.game_loop import Selfplay
from ringrift_core.selfplay.played_game import OPENING, PlayedGame
from ringrift_core.selfplay.slots.cuda_runner import CudaRunner
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.runner import SlotRunner, ThreadRunner
from ringrift_core.selfplay.slots.settings import SelfplaySettings

GAMES = 48
SIMS = 8
TICKS_MAX = 2000  # far more than the first searches take
# A GPU rounds differently, and a search can turn that into another target. So only most searches must agree.
DISTANCE_MAX = 0.1  # in L1 between two targets, plus that between the values
AGREEING_SHARE_MIN = 0.75


def check_cuda_kernels(key: ConfigKey, learner: NetEvaluator, settings: SelfplaySettings) -> None:
    """Raise CudaError unless the kernels play as on the CPU: random openings of any length, then one search."""
    settings = spread_over_stages(key, replace(settings, sims=SIMS, cheap_sims=0, full_share=1.0, opponent_shares=()))
    evaluator = NetEvaluator(learner.net, learner.device, torch.float32)
    runner = CudaRunner(key, settings, GAMES, learner.device)
    expected = _play_first_searches(key, evaluator, settings, ThreadRunner(key, settings, GAMES, threads=1))
    try:
        actual = _play_first_searches(key, evaluator, settings, runner)
    except InvalidArgumentError as error:
        raise CudaError("their evaluations are not finite") from error

    if [_list_opening(game) for game in actual] != [_list_opening(game) for game in expected]:
        raise CudaError("their random games differ from those of the CPU")
    agreeing = [_have_same_first_search(*games) for games in zip(actual, expected, strict=True) if games[1].targets]
    if np.mean(agreeing) < AGREEING_SHARE_MIN:
        raise CudaError(f"only {sum(agreeing)} of {len(agreeing)} searches agree with those of the CPU")


def _play_first_searches(
    key: ConfigKey, evaluator: NetEvaluator, settings: SelfplaySettings, runner: SlotRunner
) -> list[PlayedGame]:
    """Play until each game has a sample or has ended, and return the games in their order."""
    selfplay = Selfplay(key, [evaluator], settings, slots=GAMES, seed=0, runner=runner)
    finished: list[PlayedGame] = []
    for _, games in zip(range(TICKS_MAX), selfplay.play(iter(range(GAMES))), strict=False):
        finished += games
        samples = runner.games.memory.read(runner.games.arrays.totals, (slice(None), ga.SAMPLES))
        if np.all((samples > 0) | (runner.status == ga.EMPTY)):
            break
    return sorted([*finished, *selfplay.unfinished()], key=lambda game: game.number)


def _list_opening(game: PlayedGame) -> list[int]:
    return [game.number, *game.choices[game.flags == OPENING].tolist()]


def _have_same_first_search(one: PlayedGame, other: PlayedGame) -> bool:
    if not one.targets or one.targets[0].shape != other.targets[0].shape:
        return False
    distance = np.abs(one.targets[0] - other.targets[0]).sum() + np.abs(one.root_values[0] - other.root_values[0]).sum()
    return bool(distance <= DISTANCE_MAX)
