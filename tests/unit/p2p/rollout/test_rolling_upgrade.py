"""The order of a rollout, and what happens when a machine fails; tests/soak/rollout.py has real machines."""

import asyncio
from dataclasses import dataclass, field

import pytest

from p2p.rollout.release import ReleaseArchive
from p2p.rollout.rolling_upgrade import roll_back_all, roll_out
from ringrift_core.errors import RingriftError


@dataclass
class Recorder:
    """A machine that notes its steps in a list of all machines."""

    name: str
    steps: list[str]
    fails: str = ""  # the step that fails
    is_new: bool = False
    is_leader: str = "c"
    told: list[str] = field(default_factory=list)

    def _do(self, step: str) -> None:
        self.steps.append(f"{step} {self.name}")
        if step == self.fails:
            raise RingriftError(f"{self.name}: no {step}")

    async def install(self) -> bool:
        self._do("install")
        return self.is_new

    async def query_leader(self) -> str:
        return self.is_leader

    async def start_release(self, coordinator: str) -> None:
        self.told.append(coordinator)
        self._do("start")

    async def roll_back(self) -> None:
        self._do("back")


def rolled_out(machines: list[Recorder], group: int = 2) -> tuple[bool, str]:
    said: list[str] = []
    done = asyncio.run(roll_out(machines, lambda name: f"{name}:8770", group, said.append))
    return done, "\n".join(said)


def test_one_machine_is_first_and_the_leader_last():
    steps: list[str] = []
    machines = [Recorder(name, steps) for name in "abcde"]
    done, said = rolled_out(machines)
    assert done
    assert "starting it on b, d\n" in said
    assert [it for it in steps if it.startswith("start")] == [f"start {name}" for name in "abdec"]
    assert {it.told[0] for it in machines} == {"a:8770"}


def test_nothing_changes_when_a_machine_cannot_be_prepared():
    steps: list[str] = []
    done, said = rolled_out([Recorder("a", steps), Recorder("b", steps, fails="install")])
    assert not done
    assert "b: no install\nnothing was changed" in said
    assert not any(it.startswith(("start", "back")) for it in steps)


@pytest.mark.parametrize(("broken", "changed"), [("a", "a"), ("d", "abd")])
def test_a_fault_ends_the_rollout_and_takes_it_back(broken, changed):
    steps: list[str] = []
    done, said = rolled_out([Recorder(name, steps, fails="start" if name == broken else "") for name in "abcde"])
    assert not done
    assert f"{broken}: no start" in said
    for step in ("start", "back"):
        assert sorted(it[-1] for it in steps if it.startswith(step)) == list(changed)


def test_the_first_of_new_machines_founds_a_cluster_which_the_others_join():
    steps: list[str] = []
    machines = [Recorder(name, steps, is_new=True) for name in "ab"]
    assert rolled_out(machines)[0]
    assert [it.told for it in machines] == [[""], ["a:8770"]]


def test_a_release_leaves_out_the_tokens_of_compose(tmp_path):
    (tmp_path / "deploy/compose").mkdir(parents=True)
    release = ReleaseArchive.from_checkout(tmp_path)
    (tmp_path / "deploy/compose/.env").write_text("RINGRIFT_ADMIN_TOKEN=secret")
    assert ReleaseArchive.from_checkout(tmp_path) == release


def test_a_rollout_reports_its_beginning_and_its_end():
    first, *_, last = rolled_out([Recorder("a", []), Recorder("b", [])])[1].splitlines()
    assert first.startswith("installing on 2 machines")
    assert last == "all 2 machines are running this release"


@pytest.mark.parametrize(("fails", "ending"), [("", "the previous release again"), ("back", "a: no back")])
def test_a_rollback_says_whether_it_has_worked(fails, ending):
    lines = []
    assert asyncio.run(roll_back_all([Recorder("a", [], fails)], lines.append)) is (not fails)
    assert lines[0] == "rolling back on a"
    assert lines[1].endswith(ending)
