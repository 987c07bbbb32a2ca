"""`ringrift selfplay` in this process: what it makes of the reports of its workers."""

import json
import signal
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from ringrift_core.commands import selfplay
from ringrift_core.commands.net import create_net_file
from ringrift_core.commands.selfplay import SUMMED_FIELDS, WorkerReportAggregator
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path


def test_signs_of_life_and_shards_do_not_take_the_place_of_counts():
    totals = WorkerReportAggregator()
    progress: dict[str, Any] = {"event": "progress", "batch_fill": 1.0, **dict.fromkeys(SUMMED_FIELDS, 3)}
    for report in (progress, {"event": "alive", "beats": 9}, {"event": "shard", "name": "0.npz", "games": 256}):
        totals.record_report(0, report)
    assert totals.combined_report()["games"] == 3


def test_rates_are_the_sums_of_all_workers_per_elapsed_time(monkeypatch):
    monkeypatch.setattr(selfplay, "perf_counter", lambda: 160.0)
    totals = WorkerReportAggregator(started=100.0)
    counts = dict.fromkeys(SUMMED_FIELDS, 0) | {"games": 5, "decisions": 100, "distinct": 700, "judged": 900}
    totals.record_report(0, {"event": "done", "batch_fill": 0.9, **counts})
    totals.record_report(1, {"event": "done", "batch_fill": 0.5, **counts})
    expected = {"seconds": 60, "games_per_hour": 600, "judged_per_s": 30, "distinct_per_decision": 7, "batch_fill": 0.5}
    assert totals.combined_report().items() >= expected.items()


@pytest.fixture
def workers(monkeypatch):
    """Workers on three cores and one GPU that report their games as done at once."""
    workers = SimpleNamespace(signal=0)

    def create(specs, gpus):
        workers.specs = specs
        workers.gpus = gpus
        return workers

    def run(on_report):
        for number, spec in enumerate(workers.specs):
            on_report(number, {"event": "device", "device": "cpu"})
            on_report(number, {"event": "done", "batch_fill": 1.0, **dict.fromkeys(SUMMED_FIELDS, spec.games)})

    workers.run = run
    monkeypatch.setattr(selfplay, "WorkerProcesses", create)
    monkeypatch.setattr(selfplay, "usable_cores", lambda: 3)
    monkeypatch.setattr(selfplay, "worker_gpus", lambda _device: ("0",))
    return workers


def run_command(out, *, processes=None, as_json=True, opponent="random=0.25", **options):
    options = {"game": "hex8_2p", "model": "heuristic", "out": out} | options
    return selfplay.run_selfplay_command(options, seed=9, opponents=[opponent], processes=processes, as_json=as_json)


@pytest.mark.parametrize(
    ("options", "shares"),
    [
        ({"games": 7}, [3, 2, 2]),
        ({"games": 2}, [1, 1]),
        ({"games": 7, "processes": 2}, [4, 3]),
        ({"games": 7, "deterministic": True}, [7]),
    ],
)
def test_the_games_are_divided_among_the_processes_and_reported_together(workers, tmp_path, capsys, options, shares):
    assert run_command(tmp_path / "shards", **options) == 0
    assert [spec.games for spec in workers.specs] == shares
    assert workers.specs[0].opponents[0].share == 0.25
    assert workers.specs[0].drain
    assert workers.gpus == (), "the heuristic needs no GPU"
    assert (tmp_path / "shards").is_dir()
    report = json.loads(capsys.readouterr().out)
    assert (report["games"], report["seed"], report["devices"]) == (options["games"], 9, ["cpu"])


@pytest.mark.parametrize(
    ("gpus", "options", "threads"),
    [
        ("ab", {}, [4, 4]),
        ("ab", {"processes": 3}, [3, 3, 3]),
        ("ab", {"games": 1}, [9]),
        ("ab", {"deterministic": True}, [1]),
        ("", {"processes": 2}, [1, 1]),
    ],
)
def test_processes_on_gpus_divide_the_cores(workers, tmp_path, monkeypatch, gpus, options, threads):
    monkeypatch.setattr(selfplay, "NET_FREE_DIGESTS", ())  # the heuristic stands in for a net
    monkeypatch.setattr(selfplay, "apply_recipe_search", lambda spec, _key: spec)
    monkeypatch.setattr(selfplay, "usable_cores", lambda: 9)
    monkeypatch.setattr(selfplay, "worker_gpus", lambda _device: tuple(gpus))
    assert run_command(tmp_path, **options) == 0
    assert [spec.threads for spec in workers.specs] == threads


def test_an_interrupted_run_prints_its_summary_and_exits_like_the_signal(workers, tmp_path, capsys):
    workers.signal = signal.SIGINT
    assert run_command(tmp_path, games=4, as_json=False) == 130
    summary = capsys.readouterr().out
    assert summary.startswith("hex8_2p: 4 games")
    assert summary.endswith("nets computed on cpu\n")


@pytest.mark.usefixtures("workers")
@pytest.mark.parametrize("opponent", ["random", "random=2"])
def test_an_opponent_needs_a_valid_share(tmp_path, opponent):
    with pytest.raises(InvalidArgumentError, match="use MODEL=SHARE"):
        run_command(tmp_path, games=1, opponent=opponent)


@pytest.mark.parametrize(
    ("model", "options", "search"),
    [
        ("expert", {"sims": None, "search_version": None}, (2, 64, 1.0)),
        ("adapted", {}, (2, 64, 1.0)),
        ("untrained", {}, (1, 16, 1.0)),
        ("heuristic", {}, (1, 16, 1.0)),
        ("expert", {"sims": 32}, (2, 32, 0.3)),
        ("expert", {"search_version": 1, "full_share": 0.5}, (1, 64, 0.5)),
    ],
)
def test_a_net_gets_the_search_of_its_stage_unless_the_user_sets_one(workers, tmp_path, model, options, search):
    if model in {"adapted", "untrained"}:
        start = expert_net_path(ConfigKey("hex8", 3)) if model == "adapted" else None
        model = str(tmp_path / "net.pth")
        create_net_file(Path(model), "hex8_2p", None, 1, start)
    run_command(tmp_path, model=model, deterministic=True, **options)
    (spec,) = workers.specs
    assert (spec.search_version, spec.sims, spec.playout_cap[1]) == search
