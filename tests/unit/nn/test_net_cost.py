"""The weights and cost of each net size, and the size that state schema 1 infers from a file."""

from pathlib import Path

import pytest
import torch

from managers.state.migrations.schema1.architectures import guess_arch
from ringrift_core.game.board_types import BOARD_TYPES, PLAYER_COUNTS
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn import input_features
from ringrift_core.nn.architecture_presets import ARCHS
from ringrift_core.nn.formats.checkpoint import encode_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_cost import GLOBALS, PLANES, count_parameters, inference_multiplications
from ringrift_core.players.names import expert_net_path

GAMES = [f"{board}_{players}p" for board in BOARD_TYPES for players in PLAYER_COUNTS]


@pytest.fixture(autouse=True)
def _leave_weights_untouched(monkeypatch):
    """Only sizes matter here, and weights that are never written or read take neither time nor memory."""
    for name in ("kaiming_uniform_", "uniform_", "zeros_"):
        monkeypatch.setattr(torch.nn.init, name, lambda *_, **__: None)
    monkeypatch.setattr("ringrift_core.nn.formats.checkpoint._check_weights_finite", lambda *_: None)


@pytest.mark.parametrize("game", GAMES)
def test_the_weights_are_those_of_the_net(game):
    for size in ARCHS:
        net = Net(ConfigKey.parse(game), size, version=2)
        assert count_parameters(game, size) == sum(it.numel() for it in net.parameters()), size
    assert {version: len(inputs.names) for version, inputs in input_features.CELL_INPUTS.items()} == PLANES
    assert input_features.GLOBALS == GLOBALS


def saved_bytes(game: str, size: str) -> int:
    head = CheckpointMetadata(1, "2026-01-31T12:00:00+00:00", train={"notes": "x" * 50_000})
    with torch.serialization.skip_data():  # reserves the space of each weight without copying it
        return len(encode_checkpoint(Path("net.pth"), Net(ConfigKey.parse(game), size, 1), head))


@pytest.mark.parametrize(
    ("game", "size"), [*((game, "nano") for game in GAMES), *(("hexagonal_4p", size) for size in ARCHS)]
)
def test_a_saved_net_has_its_size(game, size):
    """With many metadata."""
    assert guess_arch(game, saved_bytes(game, size)) == size


def test_nets_that_users_have_are_nano():
    """Those that come with RingRift, and those that clusters have trained."""
    for game in ("square8_2p", "square19_2p", "hex8_2p", "hexagonal_2p"):
        assert guess_arch(game, expert_net_path(game).stat().st_size) == "nano"
    assert {guess_arch("square8_2p", size_bytes) for size_bytes in (375_101, 375_973, 376_110)} == {"nano"}


def test_any_number_of_bytes_is_the_nearest_size():
    found = [guess_arch("hex8_2p", size_bytes) for size_bytes in (0, 1_000_000, 2_000_000, 1 << 30)]
    assert found == ["nano", "nano", "micro", "huge"]


def test_the_cost_grows_with_the_size_and_the_board():
    """As in research: a nano net needs about 11 million operations on square8, two for each multiplication."""
    assert inference_multiplications("square8_2p", "nano") == pytest.approx(4.8e6, rel=0.02)
    costs = [inference_multiplications("hex8_2p", size) for size in ARCHS]
    assert costs == sorted(costs)
    assert 5 < costs[1] / costs[0] < 7
    assert inference_multiplications("hexagonal_2p", "nano") / costs[0] == pytest.approx(469 / 61, rel=0.01)
