"""What a contest keeps, deletes and registers. Training and matches are scripted, and a net is a line of text."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.size_comparison import EqualTimeResult
from ringrift_core.jobs import contest
from ringrift_core.storage import UnreadableError, read_bounded
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE, RUN_FILE, WINDOW_FILE
from tests.support.builders.training_shards import spec
from tests.support.system.io_errors import unreadable


def load_text_net(path):
    words = read_bounded(path, 100).decode().split()
    if not words:
        raise StorageError("damaged")
    return SimpleNamespace(net=SimpleNamespace(arch=SimpleNamespace(name=words[0])))


class ScriptedContest:
    """A run makes the net "SIZE from PARENT". The job is stopped from the stage `stop_in` on."""

    def __init__(self, folder, monkeypatch):
        self.folder = folder
        self.kept = folder / "rivals" / "net.pth"
        self.share = 0.5
        self.is_rival_weaker = False
        self.stop_in = None
        self.rank = Rank()
        self.stages = []
        self.reports = []
        self.registered = []
        (folder / "parent.pth").write_text("champion")
        registry = SimpleNamespace(register=lambda path, _now: self.registered.append(path.read_text()))
        monkeypatch.setattr(contest, "ModelRegistry", lambda _: registry)
        monkeypatch.setattr(contest, "join_process_group", lambda _: nullcontext(self.rank))
        monkeypatch.setattr(contest, "train_on_rank", self.train)
        monkeypatch.setattr(contest, "read_window", Path.read_text)
        monkeypatch.setattr(contest, "load_checkpoint", load_text_net)
        monkeypatch.setattr(contest, "load_evaluator", lambda path, *_, **__: Path(path).read_text())
        monkeypatch.setattr(contest, "is_weaker_at_equal_sims", self.compare_rival)
        monkeypatch.setattr(contest, "play_equal_time", self.play)

    def keep(self, net):
        self.kept.parent.mkdir()
        self.kept.write_text(net)

    def run(self, **changes):
        fields = {"parent": self.folder / "parent.pth", "size": "nano", "registry": self.folder / "models", **changes}
        run = spec(self.folder, self.folder, rival={"size": "micro", "kept": self.kept}, **fields)
        contest.run_net_size_contest(run, run.rival, self.reports.append, lambda: self.stop_in in self.stages)

    def train(self, run, _rank, emit, stopped, window=None):
        assert run.registry is None, "only the winner is registered"
        self.stages.append(run.size)
        if stopped():
            emit({"event": "stopped"})
            return
        run.out.mkdir(exist_ok=True)
        (run.out / WINDOW_FILE).write_text(window or f"window of {run.size}")
        (run.out / CANDIDATE_FILE).write_text(f"{run.size} from {run.parent.read_text() if run.parent else 'scratch'}")
        emit({"event": "saved", "step": 3, "steps": 10})
        emit({"event": "done", "candidate": str(run.out / CANDIDATE_FILE)})

    def compare_rival(self, _key, _rival, parent, _seed, beat):
        assert parent == "champion"
        self.stages.append("rival test")
        beat()
        return self.is_rival_weaker

    def play(self, _key, larger, _smaller, games, _seed, beat, _stages):
        assert larger.startswith("micro")
        self.stages.append("match")
        beat()
        return EqualTimeResult(self.share, (12, 64), games)


@pytest.fixture
def job(tmp_path, monkeypatch):
    return ScriptedContest(tmp_path, monkeypatch)


def test_a_narrow_lead_keeps_the_larger_net_for_the_next_contest(job):
    job.share = 0.52
    job.run()
    assert job.registered == ["nano from champion"]
    assert job.kept.read_text() == "micro from champion"
    assert (job.folder / "larger" / WINDOW_FILE).read_text() == "window of nano"
    assert job.reports == [
        {"event": "saved", "step": 3, "steps": 20},
        {"event": "saved", "step": 13, "steps": 20},
        {"event": "contest", "games": contest.MATCH_GAMES_MAX, "share": 0.52, "larger_sims": 12, "smaller_sims": 64},
        {"event": "done", "candidate": str(job.folder / "parent" / CANDIDATE_FILE)},
    ]


@pytest.mark.parametrize(
    ("kept", "is_weaker", "winner"),
    [
        ("micro rival", False, "micro from micro rival"),
        ("micro rival", True, "micro from champion"),
        ("small rival", False, "micro from champion"),
        ("", False, "micro from champion"),
    ],
)
def test_the_larger_net_continues_from_a_usable_rival_and_a_clear_win_registers_it(job, kept, is_weaker, winner):
    job.keep(kept)
    job.is_rival_weaker = is_weaker
    job.share = 0.7
    job.run()
    assert job.registered == [winner]
    assert ({"event": "behind"} in job.reports) == is_weaker
    assert not job.kept.exists()


def test_a_rival_whose_run_has_begun_is_not_tested_again(job):
    job.keep("micro rival")
    (job.folder / "larger").mkdir()
    (job.folder / "larger" / RUN_FILE).touch()
    job.run()
    assert job.stages == ["nano", "micro", "match"]


def test_a_contest_needs_neither_a_parent_nor_a_registry(job):
    job.keep("micro rival")
    job.run(parent=None, registry=None)
    assert (job.stages, job.registered) == (["nano", "micro", "match"], [])


@pytest.mark.parametrize("stage", ["rival test", "nano", "micro", "match"])
def test_a_stop_is_reported_once_and_changes_no_net(job, stage):
    job.keep("micro rival")
    job.stop_in = stage
    job.run()
    assert [report for report in job.reports if report["event"] != "saved"] == [{"event": "stopped"}]
    assert (job.kept.read_text(), job.registered) == ("micro rival", [])


def test_only_the_first_rank_plays_matches(job):
    job.keep("micro rival")
    job.rank = Rank(1, 2)
    job.run()
    assert job.stages == ["nano", "micro"]


def test_an_unreadable_rival_is_not_overwritten(job):
    job.keep("micro rival")
    with unreadable(job.kept), pytest.raises(UnreadableError):
        job.run()
    assert job.kept.read_text() == "micro rival"
