"""When a selfplay job writes, reports and changes its net. Its games are given, and a tick takes half a second."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock, patch

import numpy as np
import pytest

from ringrift_core.errors import StorageError
from ringrift_core.jobs import selfplay
from ringrift_core.jobs.runtime import net_reloader, recording, shard_writer
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.selfplay.game_loop import SelfplayCounts
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.unfinished_files import list_unfinished, split_manifest_and_arrays
from tests.support.builders.played_games import to_records
from tests.support.builders.training_shards import KEY, games
from tests.support.system.inline_executor import InlineExecutor
from tests.support.system.module_clock import ModuleClock

CELLS = 61  # of the board of KEY


def load_fake_net(model, *_, **__):
    name = Path(model).name
    if name == "damaged":
        raise StorageError("not a net")
    digest = HEURISTIC_V1_DIGEST if name == "heuristic" else name * 64
    return NamedEvaluator(name, digest, SimpleNamespace(computed_on=f"device {name}"), batch=8)


class ScriptedJob:
    """Stands in for a job's Selfplay. By time, `finishing` counts ending games and `nets` names new nets."""

    def __init__(self, folder, monkeypatch):
        self.folder = folder
        self.clock = ModuleClock(monkeypatch, selfplay, net_reloader, shard_writer)
        self.finishing = {}
        self.nets = {}
        self.in_play = []
        self.resumed = []
        self.loads = []
        self.reports = []
        self.tally = SelfplayCounts()
        self.search = SimpleNamespace(counters=SimpleNamespace(evaluated=0, cached=0, forced=0))
        self.link = folder / "model"
        self.link.symlink_to("a")
        monkeypatch.setattr(selfplay, "Selfplay", self.start)
        monkeypatch.setattr(selfplay, "load_evaluator", load_fake_net)
        monkeypatch.setattr(net_reloader, "load_next_net", self.load_next_net)
        monkeypatch.setattr(shard_writer, "ThreadPoolExecutor", InlineExecutor)

    def run(self, seconds, **changes):
        fields = {"model": str(self.link), "slots": 4, "unfinished": self.folder / "unfinished", **changes}
        spec = SelfplaySpec(game=KEY, out=self.folder / "out", seed=1, **fields)
        selfplay.run_selfplay(spec, self.emit, lambda: self.clock.elapsed_s >= seconds)

    def emit(self, report):
        self.reports.append((self.clock.elapsed_s, report))

    def reported(self, event, field):
        return [(time, report[field]) for time, report in self.reports if report["event"] == event]

    def manifests(self):
        return [read_manifest(self.folder / "out" / name) for _, name in self.reported("shard", "name")]

    def load_next_net(self, _current, model, *_):
        self.loads.append(self.clock.elapsed_s)
        return load_fake_net(model)

    def start(self, _key, evaluators, _settings, *, slots, **_):
        self.evaluators = evaluators
        self.playing_max = slots
        self.free_slots = slots
        return self

    def play_records(self, _numbers):
        self.first_playing_max = self.playing_max
        supply = iter(games())
        while True:
            self.clock.sleep(0.5)
            self.search.counters.evaluated += 10
            if net := self.nets.get(self.clock.elapsed_s):
                self.link.unlink()
                self.link.symlink_to(net)
            finished = [
                replace(next(supply), players=(0, 0)) for _ in range(self.finishing.get(self.clock.elapsed_s, 0))
            ]
            yield to_records(finished) if finished else None

    def change(self, evaluators):
        self.evaluators = evaluators

    def resume(self, unfinished):
        numbers = unfinished.numbers[: self.free_slots].tolist()
        self.resumed += numbers
        self.free_slots -= len(numbers)

    def unfinished(self, slots):
        columns = ShardColumns.from_games([replace(game, players=(0, 0)) for game in games()])
        return SimpleNamespace(columns=columns.select_games(np.isin(columns.numbers, self.in_play[slots])))

    def leave(self, *numbers, **changes):
        """Run a job that resumes nothing, and stops with these games in play."""
        self.in_play = list(numbers)
        with patch.object(selfplay, "claim_unfinished", return_value=None):
            self.run(0, **changes)
        self.in_play = []

    def left(self):
        """The numbers of the games in each file of unfinished games."""
        files = [split_manifest_and_arrays(path.read_bytes()) for path in list_unfinished(self.folder / "unfinished")]
        return sorted(ShardColumns.from_npz(arrays, manifest).numbers.tolist() for manifest, arrays in files)


@pytest.fixture
def job(tmp_path, monkeypatch):
    return ScriptedJob(tmp_path, monkeypatch)


def test_the_first_shard_comes_at_once_later_ones_by_age_and_the_last_at_the_stop(job):
    job.finishing = {0.5: 1, 2: 1, 3: 1, 7: 1}
    job.run(8, shard_seconds=5)
    assert job.reported("shard", "games") == [(1, 1), (6, 2), (8, 1)]
    assert [manifest.header.evaluations for manifest in job.manifests()] == [20, 100, 40]
    assert job.reported("progress", "written_games") == list(enumerate([1, 1, 1, 1, 1, 3, 3, 3], start=1))
    assert job.reported("done", "written_bytes") == [(8, sum(manifest.blob.size_bytes for manifest in job.manifests()))]


def test_a_deterministic_job_cuts_its_shards_only_by_size(job, monkeypatch):
    monkeypatch.setattr(shard_writer, "GAMES_PER_SHARD", 2)
    job.finishing = {1: 3, 3: 1}
    job.run(4, model="a", deterministic=True, shard_seconds=0)
    assert job.reported("shard", "games") == [(1, 2), (3, 2)]


def test_spooled_games_are_reported_when_they_are_packed(job, monkeypatch):
    monkeypatch.setattr(shard_writer, "PACK_S", float("inf"))  # measured on the real clock
    job.finishing = {1: 1, 2: 1, 3: 1}
    job.run(4, spool=job.folder / "spool", shard_seconds=0)
    assert job.reported("shard", "games") == [(1.5, 1), (4, 2)]
    assert list_shard_paths(job.folder / "spool") == []


def test_a_new_net_takes_over_the_games_shards_and_recordings(job, monkeypatch):
    recorder = SimpleNamespace(close=lambda: job.emit({"event": "closed", "net": recorder.players[0].name}))
    monkeypatch.setattr(recording, "GameRecorder", lambda *_: recorder)
    job.finishing = {1: 1, 1.5: 1, 3: 1}
    job.nets = {2: "b"}
    job.run(4, record={"folder": job.folder, "bytes_max": 1})
    assert [manifest.header.players[0].name for manifest in job.manifests()] == ["a", "a", "b"]
    assert job.reported("net", "model") == [(2, "b" * 64)]
    assert job.reported("device", "device") == [(0.5, "device a"), (2, "device b")]
    assert job.evaluators[0].computed_on == "device b"
    assert job.reported("closed", "net") == [(4, "b")]


def test_a_damaged_net_is_logged_once_and_retried_without_delaying_the_next(job, monkeypatch, caplog):
    monkeypatch.setattr(net_reloader, "RETRY_S", 3)
    job.nets = {1: "damaged", 5: "b", 6: "damaged"}
    job.run(7)
    assert job.loads == [1, 4, 5, 6]
    assert [message.split(", so ")[1] for message in caplog.messages] == [
        "a keeps playing: not a net",
        "b keeps playing: not a net",
    ]


@pytest.mark.parametrize("changes", [{"deterministic": True}, {"unfinished": None}])
def test_a_job_whose_games_no_other_net_may_continue_ignores_the_link(job, monkeypatch, changes):
    monkeypatch.setattr(selfplay, "load_evaluator", lambda *_, **__: load_fake_net("a"))
    job.nets = {1: "b"}
    job.run(2, **changes)
    assert job.loads == []


@pytest.mark.parametrize(("model", "resumed"), [("b", [2, 5]), ("heuristic", [])])
def test_the_next_job_resumes_the_games_that_a_net_has_begun(job, model, resumed):
    job.in_play = [2, 5]
    job.run(0, model=model)
    job.in_play = []
    job.run(0)
    assert job.resumed == resumed


def test_unfinished_games_without_a_slot_stay_for_another_job(job):
    job.leave(1, 2, 3, 4)
    job.run(0, slots=3)
    assert (job.resumed, job.left()) == ([1, 2, 3], [[4]])
    job.run(0)
    assert (job.resumed, job.left()) == ([1, 2, 3, 4], [])


def test_a_job_resumes_as_many_files_as_it_needs(job):
    for first in (1, 3, 5):
        job.leave(first, first + 1)
    job.run(0, slots=4)
    (left,) = job.left()
    assert len(left) == 2
    assert sorted(job.resumed + left) == [1, 2, 3, 4, 5, 6]


@pytest.mark.parametrize(
    ("limit", "for_two_games"),
    [("UNFINISHED_FILE_SIZE", 2 * CELLS**2), ("SAMPLES_MAX", 2 * CELLS * selfplay.UNFINISHED_SAMPLES_PER_CELL)],
)
@pytest.mark.parametrize("threads", [1, 3])
def test_unfinished_games_that_exceed_one_file_are_saved_in_several(job, monkeypatch, limit, for_two_games, threads):
    monkeypatch.setattr(selfplay, limit, for_two_games)
    job.leave(1, 2, 3, 4, 5, slots=8, threads=threads)
    assert job.left() == [[1, 2], [3, 4], [5]]


def test_unfinished_games_that_do_not_replay_are_dropped_and_the_next_file_is_tried(job, caplog):
    job.leave(1, 2)
    job.leave(3, 4)
    job.resume = Mock(side_effect=[StorageError("illegal decision"), None])
    job.run(0, slots=2)
    assert caplog.messages == ["dropping unfinished games: illegal decision"]
    assert (job.resume.call_count, job.left()) == (2, [])


def test_unfinished_games_that_cannot_be_saved_do_not_fail_the_job(job, caplog):
    (job.folder / "unfinished").touch()
    job.in_play = [1]
    job.run(0)
    assert "the unfinished games are lost" in caplog.text


@pytest.mark.parametrize(
    ("changes", "first", "later"),
    [
        ({}, 2, 5),
        ({"slots": 3}, 3, 3),
        ({"deterministic": True}, 8, 8),
        ({"model": "heuristic"}, 8, 8),
        ({"model": "heuristic", "games": 6}, 6, 6),
    ],
)
def test_the_games_in_play_are_tuned_only_for_a_net_with_a_free_choice(job, monkeypatch, changes, first, later):
    tuner = SimpleNamespace(count=2, recompute_limit=lambda *_: 5)
    monkeypatch.setattr(selfplay, "make_concurrency_tuner", lambda *_: tuner)
    job.run(1, **{"model": "a", "slots": None, **changes})
    assert job.first_playing_max == first
    assert job.reported("progress", "slots") == [(1, later)]


@pytest.mark.parametrize(("on_gpu", "effort"), [(False, 1.0), (True, 0.1)])
def test_the_device_of_the_net_sets_the_effort_of_the_solver(job, monkeypatch, on_gpu, effort):
    monkeypatch.setattr(NamedEvaluator, "on_gpu", on_gpu)
    monkeypatch.setattr(selfplay, "create_runner", Mock(return_value=Mock(status=range(4))))
    job.finishing = {0.5: 1}
    job.run(1, search_version=2)
    assert [manifest.header.search["search"]["solver_effort"] for manifest in job.manifests()] == [effort]
