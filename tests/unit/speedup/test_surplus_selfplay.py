"""The benchmark of surplus selfplay varies the selfplay, and keeps the training the same."""

from argparse import Namespace
from pathlib import Path

from benchmarks import surplus_selfplay
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_manifest

START = Path(surplus_selfplay.__file__).parent / "nets/surplus-start.pth"


def test_a_generation_plays_the_requested_samples_and_trains_the_fixed_steps(tmp_path, monkeypatch):
    monkeypatch.setattr(surplus_selfplay, "STEPS", 2)
    options = Namespace(folder=tmp_path, samples=2000, sims=2, full_share=None, search=1, seed=1)
    net = surplus_selfplay.run_generation(options, START, 1)

    assert sum(read_manifest(path).counts.samples for path in list_shard_paths(tmp_path / "shards")) >= 2000
    assert load_checkpoint(net).head.train["steps"] == 2
