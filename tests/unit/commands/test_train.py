"""`ringrift train` and `ringrift bench train` in this process: what they print, which seed a run that goes on has."""

import json
import platform
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from p2p.cli.main import app
from ringrift_core.commands import train as command
from ringrift_core.commands.bench import train
from ringrift_core.commands.bench import train as bench
from ringrift_core.commands.bench.train import PrecisionThreadsSpeed, doubling_counts, tuning_report
from ringrift_core.commands.train import default_threads, format_progress, format_summary, run_train_command
from ringrift_core.errors import PreconditionError, RulesError, StorageError
from ringrift_core.nn.autotune.speed_measurement import TunedSettings
from ringrift_core.nn.instructions import detect_cpu_instruction_sets
from ringrift_core.training.run_files.run_folder import COMMAND_LOCK_FILE, lock_run_folder
from tests.support.builders.training_shards import KEY, build_window, games, shard, spec


class FakeWorkers:
    """In place of processes: gives the reports that it was told to give."""

    reports: tuple[dict[str, Any], ...] = ()
    signalled = 0

    def __init__(self, specs: list[Any], arguments: list[str]) -> None:
        self.signal = self.signalled
        FakeWorkers.last = (specs, arguments)

    last: tuple[list[Any], list[str]]

    def run(self, on_report: Any) -> None:
        for report in self.reports:
            on_report(0, report)


WINDOW = {
    "event": "window",
    "sha256": "ab" * 32,
    "shards": 2,
    "rows": 90,
    "rows_total": 100,
    "spent_draws": 350,
    "refused": [{"file": "x.npz", "reason": "damaged"}],
}
DONE = {
    "event": "done",
    "step": 6,
    "steps": 6,
    "candidate": "c.pth",
    "sha256": "cd" * 32,
    "validation": {"policy": 1.5},
}
STOPPED = {"event": "stopped", "step": 3, "steps": 6}


@pytest.fixture
def workers(monkeypatch: pytest.MonkeyPatch) -> type[FakeWorkers]:
    monkeypatch.setattr(command, "WorkerProcesses", FakeWorkers)
    monkeypatch.setattr(FakeWorkers, "reports", (WINDOW, DONE))
    monkeypatch.setattr(FakeWorkers, "signalled", 0)
    return FakeWorkers


def asked(tmp_path: Path, **changes: Any) -> dict[str, Any]:
    given = {"game": KEY, "data": (tmp_path,), "out": tmp_path / "run", "size": "nano", "threads": 1}
    return {**given, **changes}


def test_the_shards_of_a_node_are_found_in_the_folder_of_their_game(tmp_path, workers, capsys):
    (tmp_path / KEY).mkdir()
    (tmp_path / "square8_4p").mkdir()
    run_train_command(asked(tmp_path), seed=1, processes=1, as_json=True)
    ((given,), _) = FakeWorkers.last
    assert given.data == (tmp_path, tmp_path / KEY)


def test_the_result_is_one_json_object(tmp_path, workers, capsys):
    assert run_train_command(asked(tmp_path), seed=7, processes=1, as_json=True) == 0
    found = capsys.readouterr()
    result = json.loads(found.out)
    assert (result["game"], result["seed"], result["out"]) == (KEY, 7, str(tmp_path / "run"))
    assert (result["candidate"], result["validation"], result["window"]["rows"]) == ("c.pth", {"policy": 1.5}, 90)
    assert "left out x.npz: damaged" in found.err


def test_a_stopped_run_ends_with_the_signal_and_says_how_to_go_on(tmp_path, workers, monkeypatch, capsys):
    monkeypatch.setattr(FakeWorkers, "reports", (WINDOW, STOPPED))
    monkeypatch.setattr(FakeWorkers, "signalled", 2)
    assert run_train_command(asked(tmp_path), seed=7, processes=1, as_json=False) == 130
    assert capsys.readouterr().out == f"{KEY}: stopped at step 3 of 6; run the same command to continue\n"


def test_a_run_that_goes_on_has_the_seed_that_it_began_with(tmp_path, workers, capsys):
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / "run.json").write_text('{"spec": {"seed": 1234}}')
    run_train_command(asked(tmp_path), seed=None, processes=1, as_json=False)
    assert workers.last[0][0].seed == 1234
    run_train_command(asked(tmp_path), seed=5, processes=1, as_json=False)
    assert workers.last[0][0].seed == 5
    (tmp_path / "run" / "run.json").write_text("{")
    with pytest.raises(StorageError, match="choose another folder"):
        run_train_command(asked(tmp_path), seed=None, processes=1, as_json=False)


@pytest.mark.parametrize(("options", "expected"), [([], 0.3), (["--root-share", "0"], 0)])
def test_a_run_keeps_its_root_share_unless_one_is_given(tmp_path, workers, options, expected):
    (tmp_path / "run.json").write_text('{"spec": {"seed": 1, "root_share": 0.3}}')
    words = ["train", str(tmp_path), "--game", KEY, "--size", "nano", "--out", str(tmp_path), *options]
    assert CliRunner().invoke(app, words).exit_code == 0
    assert workers.last[0][0].root_share == expected


def begin_run(tmp_path: Path, *, is_finished: bool) -> dict[str, Any]:
    """Leave the files of a run on one shard, and return its options."""
    shard(tmp_path / "data", games(count=4))
    (tmp_path / "run").mkdir()
    (tmp_path / "run/run.json").write_text('{"spec": {"seed": 1}}')
    (tmp_path / "run/window.json").write_bytes(build_window(tmp_path / "data").to_json())
    if is_finished:
        (tmp_path / "run/candidate.pth").touch()
    return asked(tmp_path, data=(tmp_path / "data",))


def test_a_finished_run_says_so_and_is_refused_for_more_games(tmp_path, workers, capsys):
    options = begin_run(tmp_path, is_finished=True)
    workers.reports = (WINDOW, {"event": "resumed", "step": 6, "steps": 6}, DONE)
    assert run_train_command(dict(options), seed=None, processes=1, as_json=False) == 0
    assert "nothing was trained" in capsys.readouterr().out
    shard(tmp_path / "data", games(count=4, seed=2))
    with pytest.raises(PreconditionError, match=r"already finished, and games were added.*another --out"):
        run_train_command(options, seed=None, processes=1, as_json=False)


@pytest.mark.parametrize("is_finished", [False, True])
def test_a_run_never_stands_in_for_one_on_other_data(tmp_path, workers, is_finished):
    options = begin_run(tmp_path, is_finished=is_finished) | {"data": (tmp_path,)}
    with pytest.raises(PreconditionError, match="lack 1 of its 1 shards"):
        run_train_command(options, seed=None, processes=1, as_json=False)


def test_a_resumed_run_says_where_it_continues_and_what_it_leaves_out(tmp_path, workers, capsys):
    options = begin_run(tmp_path, is_finished=False)
    shard(tmp_path / "data", games(count=4, seed=2))
    workers.reports = (WINDOW, {"event": "resumed", "step": 3, "steps": 6}, DONE)
    run_train_command(options, seed=None, processes=1, as_json=True)
    output = capsys.readouterr()
    assert json.loads(output.out).items() >= {"resumed_at": 3, "already_finished": False}.items()
    assert all(text in " ".join(output.err.split()) for text in ("at step 3 of 6", "leaves them out"))


@pytest.mark.parametrize(("steps", "is_told"), [(5, True), (18, False)])
def test_a_run_says_when_used_games_shorten_it(tmp_path, workers, capsys, steps, is_told):
    workers.reports = (WINDOW, {"event": "device", "step": 0, "steps": steps}, DONE)
    run_train_command(asked(tmp_path, batch=10), seed=1, processes=1, as_json=True)
    assert ("steps instead of 18" in capsys.readouterr().err) == is_told


def test_a_second_command_leaves_the_linked_shards_of_the_first_alone(tmp_path, workers):
    shard(tmp_path / "node/data/shards" / KEY, games(count=4))
    link = tmp_path / "run/shard-snapshot/link"
    link.parent.mkdir(parents=True)
    link.touch()
    with lock_run_folder(tmp_path / "run", COMMAND_LOCK_FILE):
        words = f"train --data-dir {tmp_path}/node --game {KEY} --size nano --out {tmp_path}/run"
        result = CliRunner().invoke(app, words.split())
    assert "another process is training" in f"{result.stderr} {result.exception}"
    assert list(link.parent.iterdir()) == [link]


def test_a_new_run_draws_a_seed(tmp_path, workers, capsys):
    seeds = set()
    for _ in range(3):
        run_train_command(asked(tmp_path), seed=None, processes=1, as_json=False)
        seeds.add(workers.last[0][0].seed)
    assert len(seeds) == 3
    assert all(0 <= seed < 1 << 48 for seed in seeds)


@pytest.mark.parametrize(
    ("changes", "processes", "message"),
    [
        ({"learning_rate": 0.0}, 1, "learning_rate: Input should be greater than 0"),
        ({"size": None}, 1, "choose either a parent to continue from or a size for a new net"),
        ({"batch": 33}, 2, "a batch of 33 cannot be divided among 2 processes"),
        ({"max_age_hours": float("inf")}, 1, "max_age_hours"),
        ({"max_age_hours": float("nan")}, 1, "max_age_hours"),
        ({"learning_rate": float("nan")}, 1, "learning_rate"),
        ({"precision": "fp8"}, 1, "precision"),
    ],
)
def test_bad_numbers_are_refused_before_anything_starts(tmp_path, workers, changes, processes, message):
    with pytest.raises(RulesError, match=message):
        run_train_command(asked(tmp_path, **changes), seed=1, processes=processes, as_json=False)


def test_several_processes_are_asked_of_the_job_with_the_threads_of_all(tmp_path, workers, capsys):
    run_train_command(asked(tmp_path, threads=2), seed=1, processes=4, as_json=False)
    assert workers.last[1] == ["-m", "ringrift_core.jobs", "--processes=4"]
    assert workers.last[0][0].threads == 8
    run_train_command(asked(tmp_path), seed=1, processes=1, as_json=False)
    assert workers.last[1] == ["-m", "ringrift_core.jobs"]


def test_the_line_of_a_run_under_way(tmp_path):
    run = spec(tmp_path, tmp_path)
    reports: dict[str, dict[str, Any]] = {}
    assert str(format_progress(run, reports)) == "hex8_2p: checking the shards"
    reports["window"] = WINDOW
    assert str(format_progress(run, reports)) == "hex8_2p: 90 of 100 rows, starting"
    reports["progress"] = {"step": 3, "steps": 6, "policy": 1.23456, "value": 0.5, "samples_per_s": 99.6}
    line = "hex8_2p: 90 of 100 rows, step 3 of 6, policy 1.235, value 0.500, 100 samples/s"
    assert str(format_progress(run, reports)) == line


def test_the_summary_names_the_candidate_and_its_losses():
    result = {"game": KEY, "seed": 3, **DONE}
    assert format_summary(result) == (
        f"{KEY}: c.pth, sha256 {'cd' * 32}\n6 steps, seed 3; on validation games: policy 1.5000"
    )
    assert format_summary({**result, "validation": {}}).endswith("6 steps, seed 3")
    assert format_summary({"game": KEY}) == f"{KEY}: stopped; run the same command to continue"


def test_threads_are_shared_among_processes():
    assert default_threads(1) >= 1
    assert default_threads(10**6) == 1


def test_the_benchmark_compares_with_a_bare_loop_and_says_which_way_is_fastest(tmp_path, monkeypatch):
    monkeypatch.setattr(bench, "tune_training_settings", lambda *_asked: TunedSettings("bf16", 16, 1.0))
    monkeypatch.setattr(train, "measure_samples_per_s", lambda trainer, *_rest: 1.0 + trainer.step_number)
    monkeypatch.setattr(bench, "usable_cores", lambda: 1)
    monkeypatch.setattr(bench, "detect_cpu_instruction_sets", lambda: {"torch": "AVX2"})
    shard(tmp_path, games(count=16))
    report = bench.bench_train(KEY, tmp_path, ["nano"], batch=16, steps=1, runs=2)
    results = report["results"]
    assert isinstance(results, list)
    (figures,) = results
    assert figures["trainer_per_s"] > 0 < figures["bare_per_s"]
    assert figures["share"] > 0
    assert figures["training_per_s"] == 2, "one step comes before the timing"
    assert [(way["precision"], way["threads"]) for way in figures["ways"]] == [("fp32", 1), ("bf16", 1)]
    assert figures["choice"] == {"precision": "bf16", "threads": 1}
    assert 0 < figures["choice_share"] <= 1
    text = bench.format_train_report(report)
    assert "hex8_2p nano: trainer" in text
    assert "torch uses AVX2" in text


def test_the_share_of_a_choice_is_that_of_the_fastest_way():
    ways = [
        PrecisionThreadsSpeed("fp32", 1, 100.0),
        PrecisionThreadsSpeed("bf16", 1, 10.0),
        PrecisionThreadsSpeed("fp32", 2, 160.0),
    ]
    found = tuning_report(ways, TunedSettings("fp32", 256, 99.0, 1))
    assert (found["choice"], found["choice_share"]) == ({"precision": "fp32", "threads": 1}, 0.625)
    assert (found["precision_share"], tuning_report(ways, TunedSettings("bf16", 256, 9.0))["precision_share"]) == (
        1.0,
        0.1,
    )


def test_threads_are_doubled_up_to_all_cores():
    assert [list(doubling_counts(most)) for most in (1, 2, 6, 8)] == [[1], [1, 2], [1, 2, 4, 6], [1, 2, 4, 8]]


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the variables name instructions of x86")
def test_narrowed_instructions_are_seen(monkeypatch):
    monkeypatch.setenv("ONEDNN_MAX_CPU_ISA", "SSE41")
    # Newer versions of oneDNN have no code for SSE 4.1, and fall back to plain x86-64.
    assert detect_cpu_instruction_sets()["oneDNN"] in {"Intel SSE4.1", "Intel 64"}
