"""Moves for people run in int8, except those of frozen players."""

import numpy as np
import pytest

from ringrift_core.config.environment import MOVE_PRECISION
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.nn.autotune.inference_settings import HAS_FAST_INT8
from ringrift_core.play.engine import PlayEngine
from ringrift_core.players.difficulty_levels import CHAMPION
from ringrift_core.players.names import EXPERT_V1, NEWEST_EXPERT, expert_net_path
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.web_game.difficulty_ladder import LADDER

KEY = ConfigKey("hex8", 2)
FASTEST = "int8" if HAS_FAST_INT8 and jit.COMPILED else "fp32"


@pytest.mark.parametrize(("setting", "expected"), [("", FASTEST), ("FP32", "fp32")])
def test_only_champions_and_the_expert_use_the_fastest_precision(monkeypatch, setting, expected):
    monkeypatch.setenv(MOVE_PRECISION, setting)
    cache = EvaluatorCache("cpu")
    path = expert_net_path(KEY)
    champion = cache.load_champion(KEY, path, path.read_bytes())

    def served(name):
        return cache.get(KEY, name, champion.sha256).evaluator.precision

    assert (served(CHAMPION), served(LADDER[10].choose_net(None).name)) == (expected, expected)
    assert (served(NEWEST_EXPERT), served(LADDER[8].choose_net(champion).name)) == ("fp32", "fp32")

    engine = PlayEngine(np.random.default_rng(1))
    played = [engine._load_evaluator(name, KEY).evaluator.precision for name in (str(path), EXPERT_V1)]
    assert played == [expected, "fp32"]
