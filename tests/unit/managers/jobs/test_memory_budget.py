"""A job may use what its cores have of the machine's memory, or what the settings say."""

import pytest

from managers.jobs import memory_budget as under_test
from managers.jobs.memory_budget import GPU_SELFPLAY_BYTES, PLANNED_SHARE, gpu_selfplay_budget, job_memory_budget
from managers.machine.resource_monitor import SLURM_CORE_BYTES
from ringrift_core.system.resources import UsableMemory
from ringrift_core.units import GIB
from tests.support.builders.cluster_state import GAME
from tests.support.builders.settings import build_settings


@pytest.mark.parametrize(
    ("kind", "cores", "limit", "allowed_gib", "planned_gib"),
    [
        ("selfplay", 1, "auto", 8, 8),
        ("training", 4, "auto", 32, 32),
        ("selfplay", 1, 2, 2, 2),
        ("selfplay", 1, 20, 20, 8),
    ],
)
def test_on_a_large_machine(monkeypatch, kind, cores, limit, allowed_gib, planned_gib):
    monkeypatch.setattr(under_test, "usable_memory", lambda: UsableMemory(128 * GIB, 100 * GIB))
    monkeypatch.setattr(under_test, "usable_cores", lambda: 16)
    share = job_memory_budget(kind, cores, build_settings(GAME, jobs={"memory_gb_max": {kind: limit}}))
    assert (share.bytes_max, share.planned_bytes) == (allowed_gib * GIB, PLANNED_SHARE * planned_gib * GIB)


@pytest.mark.parametrize(("kind", "allowed_gib"), [("selfplay", 4), ("training", 8)])
def test_on_a_small_machine_a_job_is_not_stopped_for_a_moment_beyond_its_share(monkeypatch, kind, allowed_gib):
    monkeypatch.setattr(under_test, "usable_memory", lambda: UsableMemory(8 * GIB, 4 * GIB))
    monkeypatch.setattr(under_test, "usable_cores", lambda: 8)
    share = job_memory_budget(kind, 1, build_settings(GAME))
    assert (share.bytes_max, share.planned_bytes) == (allowed_gib * GIB, PLANNED_SHARE * GIB)


def test_through_slurm_the_memory_of_this_machine_does_not_matter(monkeypatch):
    monkeypatch.setattr(under_test, "usable_memory", lambda: UsableMemory(GIB, GIB))
    share = job_memory_budget("selfplay", 2, build_settings(GAME, execution_backend="slurm"))
    assert share.planned_bytes == PLANNED_SHARE * 2 * SLURM_CORE_BYTES


@pytest.mark.parametrize(
    ("host_gib", "gpus", "limit", "allowed_gib", "planned_gib"),
    [(64, 1, "auto", 32, 24), (64, 2, "auto", 16, 12), (35, 1, 8, 8, 6), (4, 1, "auto", 4, GPU_SELFPLAY_BYTES / GIB)],
)
def test_the_selfplay_of_a_gpu_gets_half_of_its_part_of_the_memory(
    monkeypatch, host_gib, gpus, limit, allowed_gib, planned_gib
):
    monkeypatch.setattr(under_test, "usable_memory", lambda: UsableMemory(host_gib * GIB, host_gib * GIB))
    budget = gpu_selfplay_budget(gpus, build_settings(jobs={"memory_gb_max": {"selfplay": limit}}))
    assert (budget.bytes_max, budget.planned_bytes) == (allowed_gib * GIB, planned_gib * GIB)
