"""A node reports GPUs that idle under its jobs: the shipped jobs on the devices of programs/fake_gpu_job.py."""

import asyncio
from pathlib import Path

import pytest

from tests.e2e.jobs.test_gpu_jobs import node_with_net, two_gpus
from tests.support.system.waiting import until

__all__ = ["two_gpus"]  # a fixture: their driver says that they never compute


def test_idle_gpus_and_fallbacks_of_jobs_are_conditions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("managers.machine.gpu_problems.PERIOD_S", 3.0)
    monkeypatch.setenv("RINGRIFT_PLANTED", "fallback")

    async def run() -> None:
        async with node_with_net(tmp_path, 2) as (pipeline, _):

            def found() -> list[str]:
                resources = pipeline.node.machine.resources
                lacks = () if resources is None else resources.conditions
                return [it.message for it in lacks if it.type == "GpuDegraded" and it.message.startswith("2 GPUs")]

            (text,) = await until(found)
            assert text.startswith("2 GPUs were busy for only 0 % of the last 5 minutes; use a larger net")
            assert text in {it.message for it in pipeline.node.report.machine.conditions}
            active = pipeline.node.conditions.refresh()
            assert [condition.detail for condition in active if condition.type == "GpuFallback"] == ["no compiler"]

    asyncio.run(run())
