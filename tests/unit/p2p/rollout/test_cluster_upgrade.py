"""The order of a rollout, and what happens when a machine fails; tests/soak/rollout.py has real machines."""

import asyncio
from dataclasses import dataclass, field

import pytest

from p2p.rollout.cluster_upgrade import roll_out
from p2p.rollout.release import ReleaseArchive
from ringrift_core.errors import RingriftError


@dataclass
class Recorder:
    """A machine that notes its steps in a list of all machines."""

    name: str
    steps: list[str]
    fails: str = ""  # the step that fails
    is_new: bool = False
    told: list[str] = field(default_factory=list)

    def _do(self, step: str) -> None:
        self.steps.append(f"{step} {self.name}")
        if step == self.fails:
            raise RingriftError(f"{self.name}: no {step}")

    async def install(self) -> bool:
        self._do("install")
        return self.is_new

    async def start_release(self, coordinator: str) -> None:
        self.told.append(coordinator)
        self._do("start")

    async def end_rental(self) -> None:
        self._do("end")

    async def stop_other_release(self) -> None:
        self._do("stop")

    async def wait_until_healthy(self) -> None:
        self._do("wait")


def rolled_out(machines: list[Recorder], group: int = 2) -> tuple[bool, str]:
    said: list[str] = []
    done = asyncio.run(roll_out(machines, lambda name: f"{name}:8770", group, said.append))
    return done, "\n".join(said)


def test_a_release_leaves_out_the_tokens_of_compose(tmp_path):
    (tmp_path / "deploy/compose").mkdir(parents=True)
    release = ReleaseArchive.from_checkout(tmp_path)
    (tmp_path / "deploy/compose/.env").write_text("RINGRIFT_ADMIN_TOKEN=secret")
    assert ReleaseArchive.from_checkout(tmp_path) == release


def test_an_upgrade_takes_each_step_on_all_machines_before_the_next():
    steps = []
    assert rolled_out([Recorder(name, steps) for name in "abc"])[0]
    assert steps == [f"{step} {name}" for step in ("install", "end", "stop", "start", "wait") for name in "abc"]


@pytest.mark.parametrize("has_node", [False, True])
def test_new_machines_join_a_healthy_node_in_groups(has_node):
    steps = []
    machines = [Recorder(name, steps, is_new=name != "a" or not has_node) for name in "abcd"]
    assert rolled_out(machines)[0]
    assert ", ".join(steps[-8:]) == "start a, wait a, start b, start c, wait b, wait c, start d, wait d"
    assert [machine.told for machine in machines] == [[""], ["a:8770"], ["a:8770"], ["a:8770"]]


@pytest.mark.parametrize("step", ["install", "end", "stop", "start", "wait"])
def test_a_failure_stops_the_rollout_after_its_step(step):
    steps = []
    done, said = rolled_out([Recorder("a", steps, fails=step), Recorder("b", steps)])
    assert (done, steps[-1]) == (False, f"{step} b")
    assert f"a: no {step}" in said
