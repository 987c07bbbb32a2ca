"""The path of a GPU without one: blocks of bytes, channels-last weights and a stream, on torch's CPU device."""

import numpy as np
import pytest
import torch

from ringrift_core.game.board import Board
from ringrift_core.nn.backends import gpu_net
from ringrift_core.nn.backends.gpu_net import GpuNet
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.nn.position_encoder import PositionEncoder
from tests.unit.nn.positions import random_net, random_positions

CPU, CARD = torch.device("cpu"), torch.device("cuda")


class FakeEvent:
    """An event that counts how often it is waited for."""

    waits = 0

    def __init__(self, *, blocking: bool) -> None:
        assert blocking, "waiting would occupy a core"

    def record(self, _stream: object) -> None:
        """The CPU is never behind."""

    def synchronize(self) -> None:
        FakeEvent.waits += 1


@pytest.fixture(autouse=True)
def cpu_as_a_card(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch.cpu, "Event", FakeEvent)
    monkeypatch.setattr(FakeEvent, "waits", 0)


@pytest.mark.parametrize("key", ["hex8_3p", "square8_2p"])
def test_it_answers_as_the_net_does_and_waits_once(key):
    net, positions = random_net(key), random_positions(key, 9, 40)
    card = GpuNet(net, CPU, torch.float32)
    assert card.computed_on == ""
    logits, win = card(PositionEncoder(Board.of(net.key.board_type)).encode(positions))
    expected = NetEvaluator(net).evaluate(positions)
    np.testing.assert_allclose(logits, expected.logits, atol=1e-5, rtol=1e-5)
    np.testing.assert_allclose(np.sort(win, 1), np.sort(expected.values, 1), atol=1e-5)
    assert FakeEvent.waits == 1
    assert card.computed_on == "cpu"


class SmallCard(GpuNet):
    """A GPU with memory for three positions."""

    def __init__(self, net: Net, device: torch.device, dtype: torch.dtype, *, compiled: bool = False) -> None:
        assert device == CARD
        super().__init__(net, CPU, dtype, compiled=compiled)

    def __call__(self, arrays):
        if len(arrays["counts"]) > 3:
            raise torch.OutOfMemoryError("CUDA out of memory")
        answer = super().__call__(arrays)
        self.computed_on = "GPU-small"
        return answer


def test_an_evaluator_uses_what_stands_for_the_card_and_halves_batches_that_do_not_fit(monkeypatch):
    monkeypatch.setattr(gpu_net, "GpuNet", SmallCard)
    monkeypatch.setattr("ringrift_core.nn.net_evaluator.BATCH_MIN", 2)
    net, positions = random_net("hex8_2p"), random_positions("hex8_2p", 11, 40)
    small = NetEvaluator(net, CARD, batch=8)
    expected, found = NetEvaluator(net, batch=2).evaluate(positions), small.evaluate(positions)
    np.testing.assert_allclose(found.logits, expected.logits, atol=1e-5, rtol=1e-5)
    np.testing.assert_allclose(found.values, expected.values, atol=1e-5)
    assert (small.batch, small.computed_on, small.traffic.positions) == (2, "GPU-small", 11)
    monkeypatch.setattr("ringrift_core.nn.net_evaluator.BATCH_MIN", 4)
    with pytest.raises(torch.OutOfMemoryError):
        NetEvaluator(net, CARD, batch=8).evaluate(positions)
