"""Every job says where its nets have computed, as their answers say it."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.jobs.canary import run_canary_matches
from ringrift_core.jobs.ddp.process_group import select_rank_gpu
from ringrift_core.jobs.gauntlet import run_gauntlet
from ringrift_core.jobs.gauntlet_part import run_gauntlet_part
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import CanarySpec, GauntletPartSpec, GauntletSpec, SelfplaySpec
from ringrift_core.nn.formats.checkpoint import save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from tests.unit.nn.positions import random_net

GAME = "hex8_2p"
HEAD = CheckpointMetadata(version=1, trained_at="2026-01-31T12:00:00+00:00")


def jobs(net: Path, out: Path) -> dict[str, tuple[Callable[..., None], Any]]:
    """A job of each kind that plays, with as little to do as there can be."""
    easy: dict[str, Any] = {"game": GAME, "seed": 1, "deterministic": True}
    whole = GauntletSpec(
        **easy, kind="gauntlet", candidate=net, out=out, work=out / "work", sims=2, games=8, games_max=8
    )
    return {
        "selfplay": (run_selfplay, SelfplaySpec(**easy, model=str(net), out=out, games=2, sims=2)),
        "gauntlet": (run_gauntlet, whole),
        "part": (run_gauntlet_part, GauntletPartSpec(kind="part", gauntlet=whole, row=0, first=0, last=4, out=out)),
        "canary": (
            run_canary_matches,
            CanarySpec(**easy, kind="canary", model=net, opponents=("random",), out=out, games=2),
        ),
    }


@pytest.mark.parametrize("kind", ["selfplay", "gauntlet", "part", "canary"])
def test_a_job_reports_once_where_its_net_has_computed(tmp_path: Path, kind: str):
    save_checkpoint(tmp_path / "net.pth", random_net(GAME), HEAD)
    run, spec = jobs(tmp_path / "net.pth", tmp_path / "out")[kind]
    reports: list[dict[str, Any]] = []
    beats = iter(range(1000))
    run(spec, reports.append, lambda: next(beats) > 3)
    devices = [it for it in reports if it["event"] == "device"]
    assert devices == [{"event": "device", "device": "cpu"}]


def test_a_rank_without_a_gpu_of_its_own_is_refused():
    with pytest.raises(RulesError, match="process 2 of this machine has no GPU of its own: PyTorch sees 1"):
        select_rank_gpu(1, 1)
