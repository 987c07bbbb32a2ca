"""A training that enlarges its parent loses nothing against one that does not, and is ahead of one that begins anew."""

from pathlib import Path

import torch

from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import SelfplaySpec
from tests.support.builders.training_shards import KEY, spec, train

NOISE = 0.01  # of a loss, from seed to seed


def test_an_enlarged_net_ends_with_a_loss_at_least_as_low(tmp_path: Path):
    """On games by the heuristic, with the same batches."""
    torch.set_num_threads(1)
    data = tmp_path / "data"
    asked = SelfplaySpec(game=KEY, model="heuristic", out=data, seed=1, games=120, sims=0, device="cpu")
    run_selfplay(asked, lambda _report: None, lambda: False)

    def loss(name: str, steps: int, **beginning: object) -> float:
        found = train(spec(data, tmp_path / name, steps=steps, batch=32, save_every=1000, passes=100.0, **beginning))
        return float(found[-1]["validation"]["total"])

    loss("parent", 300, size="2x16")
    parent = tmp_path / "parent" / "candidate.pth"
    continued = loss("continued", 80, parent=parent, learning_rate=1e-3)
    enlarged = loss("enlarged", 80, parent=parent, size="nano", learning_rate=1e-3)
    assert enlarged < continued + NOISE
    assert enlarged < loss("new", 80, size="nano") - NOISE
