"""`ringrift selfplay` as real processes: reports, nets, errors, kill -9, Ctrl-C."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pytest

from ringrift_core.jobs.runtime.shard_writer import QUEUE_MAX
from ringrift_core.selfplay.shard_check import check_folder
from ringrift_core.selfplay.shard_files import list_shard_paths
from tests.support.system.cli_runner import run_cli
from tests.support.system.waiting import wait_until

RINGRIFT = Path(sys.executable).parent / "ringrift"
KILLS = 4


def ringrift(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([RINGRIFT, *arguments], capture_output=True, text=True, check=False, timeout=240)


def test_games_of_a_net_from_two_processes(tmp_path: Path):
    net, out = str(tmp_path / "net.pth"), tmp_path / "shards"
    assert run_cli("net", "new", net, "--game", "square8_2p").returncode == 0
    done = ringrift(
        "selfplay", "--game", "square8_2p", "--games", "3", "--model", net, "--sims", "1", "--out", str(out),
        "--seed", "1", "--processes", "2", "--deterministic", "--json",
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout)
    names = sorted(path.name for path in list_shard_paths(out))
    again = ringrift(*[str(tmp_path / "again") if word == str(out) else word for word in done.args[1:]])
    assert again.returncode == 0
    assert sorted(path.name for path in list_shard_paths(tmp_path / "again")) == names  # named by their bytes
    check = check_folder(out, 0.0)
    assert [verdict.fault for verdict in check.verdicts] == [None, None]
    counted = [verdict.manifest.counts for verdict in check.verdicts if verdict.manifest is not None]
    assert sum(counts.games for counts in counted) == report["games"] == report["written_games"] == 3
    assert sum(counts.samples for counts in counted) == report["samples"]
    assert report["forced"] == 0


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--model", "nowhere.pth"], "nowhere.pth: this file does not exist"),
        (["--model", "clever"], "unknown player 'clever'"),
        (["--full-share", "0"], "full_share: Input should be greater than 0"),
        (["--opponent", "heuristic"], "use MODEL=SHARE for an opponent"),
        (["--game", "go"], "unknown game 'go'"),
        (["--out", "/proc/nowhere"], "cannot be written"),
        (["--device", "abacus"], "device: Input should be"),
    ],
)
def test_bad_input_is_refused_before_anything_starts(tmp_path: Path, arguments, message):
    done = run_cli("selfplay", "--games", 1, "--out", tmp_path / "x", *arguments)
    assert done.returncode == 2
    assert message in " ".join(done.stderr.split())


def start_job(folder: Path, seed: int) -> "subprocess.Popen[str]":
    form = {"game": "hex8_2p", "model": "random", "sims": 0, "slots": 64, "out": str(folder), "seed": seed}
    path = folder.with_name(f"spec-{seed}.json")
    path.write_text(json.dumps(form))
    command = [sys.executable, "-m", "ringrift_core.jobs", str(path)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)


def test_kill_9_loses_the_games_in_flight_and_the_unwritten_ones_only(tmp_path: Path):
    """At seeded instants; the shards named on standard output are the acknowledged ones."""
    rng = np.random.default_rng(8)
    folder = tmp_path / "shards"
    acknowledged: list[str] = []
    for seed in range(KILLS):
        job = start_job(folder, seed)
        assert job.stdout is not None
        first = job.stdout.readline()
        while seed % 2 == 0 and '"shard"' not in first.splitlines()[-1]:
            first += job.stdout.readline()
        time.sleep(rng.random())
        os.kill(job.pid, signal.SIGKILL)
        reports = [
            json.loads(line) for line in (first + job.communicate()[0]).splitlines(keepends=True) if line.endswith("\n")
        ]
        acknowledged += [report["name"] for report in reports if report["event"] == "shard"]
        written_games = 0
        for report in reports:
            if report["event"] == "shard":
                assert report["games"] <= 256
                written_games += report["games"]
            elif report["event"] == "progress":
                assert report["written_games"] == written_games
                assert report["games"] - written_games < 256 * (1 + QUEUE_MAX), "the next shard, and the queued ones"
    verdicts = check_folder(folder, 0.0).verdicts
    sound = [verdict.path.name for verdict in verdicts if verdict.fault is None]
    assert acknowledged
    assert set(acknowledged) <= set(sound)
    assert all(verdict.manifest is None for verdict in verdicts if verdict.fault is not None)  # never acknowledged


@contextmanager
def endless(out: Path) -> "Iterator[subprocess.Popen[str]]":
    """A run without end, once it has written its first shard; killed at the end whatever happens."""
    command = [str(RINGRIFT), "selfplay", "--games", "0", "--model", "random", "--sims", "0", "--processes", "1"]
    with subprocess.Popen(
        [*command, "--out", str(out), "--json"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as run:
        try:
            wait_until(lambda: out.is_dir() and bool(list_shard_paths(out)))
            yield run
        finally:
            run.kill()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_the_run_and_what_is_finished_is_written(tmp_path: Path, number):
    out = tmp_path / "shards"
    with endless(out) as run:
        run.send_signal(number)
        stdout, stderr = run.communicate(timeout=120)
        assert run.returncode == 128 + number, stderr
    assert "finishing the games in progress" in stderr
    report = json.loads(stdout)
    assert report["games"] == report["written_games"] > 0
    assert [verdict.fault for verdict in check_folder(out, 0.0).verdicts] == [None] * report["shards"]


def test_workers_end_when_their_parent_is_killed(tmp_path: Path):
    """Their reports are read by nobody any more, so they write what is finished and end."""
    out = tmp_path / "shards"
    with endless(out) as run:
        children = Path(f"/proc/{run.pid}/task/{run.pid}/children")
        if not children.exists():
            pytest.skip("this system does not list a process's children under /proc")
        (worker,) = (Path(f"/proc/{number}") for number in children.read_text().split())
        run.kill()
        run.wait()
        wait_until(lambda: not worker.exists() or "zombie" in (worker / "status").read_text())
    assert {verdict.fault for verdict in check_folder(out, 0.0).verdicts} == {None}
