"""A training in which two sizes compete: who is chosen, what is kept, and that no step is lost."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from ringrift_core.config.environment import GPU_LEASES
from ringrift_core.evaluation.matches.size_comparison import EqualTimeResult
from ringrift_core.jobs import contest
from ringrift_core.jobs.runtime.gpu_priority import GpuPriorityLease
from ringrift_core.jobs.runtime.lifecycle import JobStopped
from ringrift_core.jobs.spec import LargerRivalNetSpec, TrainingSpec
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from tests.support.builders.training_shards import games, shard, spec, train

# The results of the matches are given, so larger nets would only cost time.
SMALLER = "1x8"
LARGER = "2x16"


@pytest.fixture(scope="module")
def parent(tmp_path_factory: pytest.TempPathFactory) -> TrainingSpec:
    """The training of the smaller net, and the folder of its data."""
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games(count=40, seed=3), evaluations=4321)
    asked = spec(folder, tmp_path_factory.mktemp("parent"), size=SMALLER)
    train(asked)
    return asked


@pytest.fixture
def compete(parent: TrainingSpec, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[Any]]:
    """Run a contest that ends as foretold; the reports. `behind`: the net that was kept is weaker than the parent."""

    def run(number: int, share: float, stopped=lambda: False, behind=lambda: False, **changes: Any) -> list[Any]:
        monkeypatch.setattr(contest, "is_weaker_at_equal_sims", lambda *_: behind())
        monkeypatch.setattr(contest, "play_equal_time", lambda *_: EqualTimeResult(share, (12, 64), 400))
        rival = LargerRivalNetSpec(size=LARGER, kept=tmp_path / "rivals" / "hex8_2p.pth")
        asked = parent.model_copy(
            update={
                "parent": parent.out / "candidate.pth", "size": None, "out": tmp_path / str(number),
                "registry": tmp_path / "models", "rival": rival, **changes,
            }
        )  # fmt: skip
        reports: list[Any] = []
        contest.run_net_size_contest(asked, rival, reports.append, stopped)
        return reports

    return run


def test_the_larger_net_is_kept_until_it_wins_by_a_margin(compete, parent, tmp_path):
    kept = tmp_path / "rivals" / "hex8_2p.pth"
    first = compete(1, share=0.545)
    assert load_checkpoint(Path(first[-1]["candidate"])).net.arch.name == SMALLER
    assert load_checkpoint(kept).net.arch.name == LARGER
    before = load_checkpoint(kept).head
    second = compete(2, share=0.55)
    made = load_checkpoint(Path(second[-1]["candidate"]))
    assert (made.net.arch.name, kept.exists()) == (LARGER, False)
    assert made.head.train["samples_total"] > before.train["samples_total"]
    assert (tmp_path / "models" / "versions" / f"{made.sha256}.pth").exists()


def test_a_kept_net_that_has_fallen_behind_gives_way_to_the_enlarged_parent(compete, parent, tmp_path):
    compete(1, share=0.1)
    reports = compete(2, share=0.1, behind=lambda: True)
    made = load_checkpoint(tmp_path / "rivals" / "hex8_2p.pth")
    assert (made.net.arch.name, made.head.parent) == (LARGER, load_checkpoint(parent.out / "candidate.pth").sha256)
    assert {"event": "behind"} in reports


def test_a_kept_net_stays_once_its_training_has_begun(compete, tmp_path):
    compete(1, share=0.1)
    kept = load_checkpoint(tmp_path / "rivals" / "hex8_2p.pth")
    assert compete(2, share=0.55, stopped=(tmp_path / "2" / "larger").exists)[-1]["event"] == "stopped"
    done = compete(2, share=0.55, behind=lambda: True)[-1]
    assert load_checkpoint(Path(done["candidate"])).head.parent == kept.sha256


def test_a_contest_can_be_stopped_while_the_kept_net_is_tested(compete, tmp_path):
    def interrupted() -> bool:
        raise JobStopped

    compete(1, share=0.1)
    assert compete(2, share=0.1, stopped=lambda: True, behind=interrupted)[-1]["event"] == "stopped"
    assert (tmp_path / "rivals" / "hex8_2p.pth").exists()
    assert {"event": "behind"} in compete(2, share=0.1, behind=lambda: True)


def test_the_reports_are_those_of_a_single_run(compete):
    reports = compete(1, share=0.1)
    steps = [it["step"] for it in reports if it["event"] == "saved"]
    assert steps == sorted(steps)
    assert {it["steps"] for it in reports if it["event"] == "saved"} == {12}
    assert [it["event"] for it in reports].count("done") == 1
    assert {"event": "contest", "games": 400, "share": 0.1, "larger_sims": 12, "smaller_sims": 64} in reports


def test_both_nets_learn_from_the_same_games_while_new_ones_arrive(compete, parent, tmp_path):
    arriving = tmp_path / "arriving"
    arriving.mkdir()

    def selfplay() -> bool:
        if not any(arriving.iterdir()):
            shard(arriving, games(count=40, seed=4), hour=1)
        return False

    reports = compete(1, share=0.1, stopped=selfplay, data=(*parent.data, arriving))
    first, second = (it["sha256"] for it in reports if it["event"] == "window")
    assert any(arriving.iterdir())
    assert first == second


def test_a_contest_that_was_stopped_goes_on(compete):
    calls = iter(range(1000))
    stopped = compete(1, share=0.55, stopped=lambda: next(calls) > 8)
    assert stopped[-1]["event"] == "stopped"
    assert compete(1, share=0.55)[-1]["event"] == "done"


def test_a_damaged_net_that_was_kept_is_replaced(compete, tmp_path):
    kept = tmp_path / "rivals" / "hex8_2p.pth"
    kept.parent.mkdir()
    kept.write_bytes(b"no net")
    compete(1, share=0.1)
    assert load_checkpoint(kept).net.arch.name == LARGER


def test_the_matches_keep_the_priority_of_the_run(monkeypatch, tmp_path):
    monkeypatch.setenv(GPU_LEASES, str(tmp_path))
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "GPU-0")
    monkeypatch.setattr("ringrift_core.jobs.runtime.gpu_priority.LEASE_MIN_S", 30.0)
    contest._lease_renewing_callback(lambda: False)()
    assert GpuPriorityLease().is_held()
