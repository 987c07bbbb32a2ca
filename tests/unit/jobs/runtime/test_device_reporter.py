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
from ringrift_core.jobs.runtime import device_reporter
from ringrift_core.jobs.runtime.device_reporter import COMPILE_AFTER_S, COMPILE_EVERY_S, DeviceReporter
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import CanarySpec, GauntletPartSpec, GauntletSpec, SelfplaySpec
from ringrift_core.nn.autotune import compilation
from ringrift_core.nn.formats.checkpoint import save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.factory import NamedEvaluator
from tests.support.system.module_clock import ModuleClock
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


class CompilableEvaluator(NetEvaluator):
    computed_on = "GPU-1"
    may_compile = True

    def __init__(self):
        pass


@pytest.mark.parametrize(
    ("may_compile", "is_stopped", "expected"),
    [(True, False, [COMPILE_AFTER_S, COMPILE_AFTER_S + COMPILE_EVERY_S]), (True, True, []), (False, False, [])],
)
def test_a_job_that_continues_tries_to_compile_late_and_then_seldom(monkeypatch, may_compile, is_stopped, expected):
    clock = ModuleClock(monkeypatch, device_reporter)
    attempts = []
    monkeypatch.setattr(compilation, "compile_if_faster", lambda *_: attempts.append(clock.elapsed_s))
    net = NamedEvaluator("net", "0" * 64, CompilableEvaluator(), 64)
    reporter = DeviceReporter(lambda: is_stopped, lambda _: None, [None, net], may_compile=may_compile)
    for seconds in (COMPILE_AFTER_S - 1, 1, COMPILE_EVERY_S - 1, 1):
        clock.advance(seconds)
        assert reporter() == is_stopped
    assert attempts == expected
