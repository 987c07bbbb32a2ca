"""`ringrift train` as real processes: kill -9, Ctrl-C, two ranks, and what a stranger types."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import numpy as np
import psutil
import pytest
import torch

from ringrift_core.commands.net import create_net_file
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.training.run_files.train_state import read_train_state
from ringrift_core.training.trainer import parameter_groups
from tests.e2e.programs.held_training import HELD, Hold
from tests.support.builders.training_shards import KEY, games, shard, spec, train
from tests.support.system.cli_runner import run_cli
from tests.support.system.waiting import DEADLINE_S, wait_until
from tests.unit.nn.positions import encoded, random_positions

RINGRIFT = Path(sys.executable).parent / "ringrift"
STEPS = 100
HELD_STEPS = 30
KILLS = 2
RANKS_DIFFER_MAX = 1e-5  # in the first steps; rounding errors grow, so runs that are compared are held early
JOB_ON_GPUS = """
import sys
from ringrift_core.jobs import __main__ as jobs
from ringrift_core.jobs import torchrun
from tests.e2e.programs.held_training import install_holds
install_holds()
gpus = int(sys.argv.pop())
torchrun.count_visible_gpus = lambda: gpus
sys.exit(jobs.main())
"""
NOISE = 1e-8  # gradients below it, the epsilon of Adam, are rounding errors


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games(count=40, seed=3))
    return folder


@pytest.fixture(autouse=True)
def hold(tmp_path, monkeypatch):
    """No run gets past this step before its test stops it, however fast the host is."""
    return Hold(tmp_path, monkeypatch, 6)


def ringrift(*arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run([RINGRIFT, *arguments], capture_output=True, text=True, check=False, timeout=240, cwd=cwd)


def weights(out: Path) -> dict[str, torch.Tensor]:
    form = torch.load(out / "candidate.pth", weights_only=True)
    found: dict[str, torch.Tensor] = form["state_dict"]
    return found


def assert_same_run(one: Path, other: Path) -> None:
    """The candidates and the last states, moments included, are equal to the bit."""
    mine, yours = weights(one), weights(other)
    assert all(torch.equal(mine[name], yours[name]) for name in mine)
    states = [read_train_state(out / "state.pt") for out in (one, other)]
    assert states[0].cursor == states[1].cursor
    moments = [state.trainer["optimiser"]["state"] for state in states]
    assert all(torch.equal(moments[0][i][name], moments[1][i][name]) for i in moments[0] for name in moments[0][i])


def journal(run: Path) -> list[dict[str, object]]:
    """The journal of a run, without what depends on the time."""
    rows = [json.loads(line) for line in (run / "train.jsonl").read_text().splitlines()]
    return [{name: value for name, value in row.items() if name not in {"at", "rows_per_s"}} for row in rows]


def killed_once(asked: TrainingSpec, path: Path, wait_s: float) -> None:
    """A job that is killed so long after its first saved state."""
    path.write_text(asked.model_dump_json())
    command = [sys.executable, *HELD, "ringrift_core.jobs", str(path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as job:
        assert job.stdout is not None
        while '"saved"' not in (line := job.stdout.readline()):
            assert line, "the job ended by itself"
        time.sleep(wait_s)
        job.kill()


def test_kill_9_at_any_instant_and_going_on_gives_the_same_run_to_the_bit(tmp_path: Path, data: Path, hold):
    straight = spec(data, tmp_path / "straight", steps=HELD_STEPS, save_every=5)
    train(straight)
    killed = spec(data, tmp_path / "killed", steps=HELD_STEPS, save_every=5)
    rng, steps = np.random.default_rng(2), [0]
    for _ in range(KILLS):
        hold.move_to(steps[-1] + 12)  # two saves at most
        killed_once(killed, tmp_path / "spec.json", 0.1 * rng.random())
        steps.append(read_train_state(killed.out / "state.pt").trainer["step"])
    assert steps == sorted(set(steps)), "each life made some steps"
    assert steps[-1] < HELD_STEPS, "the last kill came too late to be one"
    train(killed)
    assert_same_run(straight.out, killed.out)
    assert journal(straight.out) == journal(killed.out)


def started(data: Path, out: Path, *options: str) -> "subprocess.Popen[str]":
    """A run in a process group of its own, as a shell starts it; in fp32, since `auto` depends on timing."""
    command = [sys.executable, *HELD, "ringrift", "train", str(data), "--out", str(out)]
    command += ["--size", "nano", "--seed", "3", "--batch", "16"]
    return subprocess.Popen(
        [*command, "--max-age-hours", "0", "--threads", "1", "--precision", "fp32", "--json", *options],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def interrupted(data: Path, out: Path, *options: str) -> dict[str, object]:
    """The report of a run that gets Ctrl-C, with all its processes, after its first state."""
    with started(data, out, *options) as run:
        wait_until((out / "state.pt").exists, lambda: run.poll() is None or run.communicate(), poll_s=0.02, process=run)
        os.killpg(run.pid, signal.SIGINT)
        stdout, stderr = run.communicate(timeout=120)
    assert run.returncode == 130, stderr
    assert "Traceback" not in stderr
    report: dict[str, object] = json.loads(stdout)
    return report


def test_ctrl_c_saves_and_the_same_command_goes_on(tmp_path: Path, data: Path):
    asked = spec(data, tmp_path / "stopped", steps=20, save_every=5, ema=0.999)
    report = interrupted(data, asked.out, "--steps", "20", "--save-every", "5")
    assert report["event"] == "stopped"
    assert report["step"] == read_train_state(asked.out / "state.pt").trainer["step"] < 20
    train(asked)  # has the settings that the command had: the run goes on
    straight = spec(data, tmp_path / "straight", steps=20)
    train(straight)
    assert_same_run(straight.out, asked.out)


def differences(one: dict[str, Any], other: dict[str, Any]) -> torch.Tensor:
    """How far the weights of two states are apart, one number for each whose gradient is no rounding error.

    Adam makes whole steps of gradients that are rounding errors, so weights on which no loss depends differ freely.
    """
    mine, yours = one["net"], other["net"]
    net = Net(ConfigKey.parse(KEY), "nano" if len(mine["stem.globals.bias"]) == 32 else "micro", version=2)
    names = {weight: name for name, weight in net.named_parameters()}
    order = [names[weight] for group in parameter_groups(net, 0) for weight in group["params"]]
    states = [one["optimiser"]["state"][number] for number in range(len(order))]
    squares = [state.get("exp_avg_sq", 0 * state["exp_avg"]) for state in states]  # Muon has none
    noise = torch.cat([((square > 0) & (square < NOISE**2)).flatten() for square in squares])
    apart = torch.cat([(mine[name] - yours[name]).abs().flatten() for name in order])
    assert noise.float().mean() < 0.02  # about 1 % in a run of only eight steps
    return apart[~noise]


def test_two_ranks_make_the_net_of_one_process_and_ctrl_c_stops_both(tmp_path: Path, data: Path):
    """Five steps at least by two ranks, then Ctrl-C, the rest by one process."""
    ranks = spec(data, tmp_path / "ranks", steps=40, precision="fp32")
    options = ("--steps", "40", "--save-every", "5", "--precision", "fp32", "--processes", "2")
    report = interrupted(data, ranks.out, *options)
    assert isinstance(report["step"], int)
    straight = spec(data, tmp_path / "straight", steps=40, precision="fp32")
    train(straight, stop_at=report["step"])
    first, one, two = tmp_path / "first", straight.out, ranks.out
    train(spec(data, first, steps=40, precision="fp32"), stop_at=1)
    states = [read_train_state(out / "state.pt").trainer for out in (one, two, first)]
    assert states[0]["step"] == states[1]["step"] >= 5
    assert differences(states[0], states[1]).max() <= RANKS_DIFFER_MAX
    assert differences(states[0], states[2]).mean() > 10 * RANKS_DIFFER_MAX, "nets that do not move show nothing"
    train(ranks)  # one process goes on where two were
    assert (ranks.out / "candidate.pth").exists()


def test_two_ranks_enlarge_a_parent_as_one_process_does(tmp_path: Path, data: Path):
    parent = tmp_path / "parent.pth"
    create_net_file(parent, KEY, "nano", 1)
    straight = spec(data, tmp_path / "straight", parent=parent, size="micro", steps=2, learning_rate=1e-5)
    train(straight)
    options = ("--parent", str(parent), "--size", "micro", "--steps", "2", "--learning-rate", "1e-5")
    with started(data, tmp_path / "ranks", *options, "--precision", "fp32", "--processes", "2") as run:
        _, stderr = run.communicate(timeout=120)
    assert run.returncode == 0, stderr
    inputs = encoded(random_positions(KEY, 4, 40))
    nets = [load_checkpoint(out / "candidate.pth").net for out in (straight.out, tmp_path / "ranks")]
    assert {net.arch.name for net in nets} == {"micro"}
    torch.testing.assert_close(nets[1](inputs).logits, nets[0](inputs).logits, atol=1e-4, rtol=0)


def job_on(gpus: int, asked: TrainingSpec) -> "subprocess.Popen[str]":
    """A job as a node starts it, on a machine with so many GPUs; they compute on the CPU."""
    path = asked.out.with_suffix(".json")
    path.write_text(asked.model_dump_json())
    return subprocess.Popen(
        [sys.executable, "-c", JOB_ON_GPUS, str(path), str(gpus)],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def first_saved(run: "subprocess.Popen[str]", ranks: int) -> list[psutil.Process]:
    """Wait for the first saved state; returns all processes of the run, which has this number of ranks."""
    assert run.stdout is not None
    while '"saved"' not in (line := run.stdout.readline()):
        assert line, run.communicate()
    started = [*(job := psutil.Process(run.pid)).children(recursive=True), job]
    jobs = [it for it in started if it.cmdline()[3:5] == ["ringrift_core.jobs", run.args[3]]]  # type: ignore[index]
    assert len(jobs) == (ranks if ranks > 1 else 0)
    sockets = [connection for process in started for connection in process.net_connections()]
    addresses = {connection.laddr.ip for connection in sockets if connection.status == psutil.CONN_LISTEN}
    assert addresses == ({"127.0.0.1"} if ranks > 1 else set())
    return started


def is_alive(process: psutil.Process) -> bool:
    """An orphan that has ended stays a zombie where the first process of the machine reaps none."""
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def assert_ended(processes: list[psutil.Process]) -> None:
    wait_until(lambda: not any(map(is_alive, processes)), lambda: [*filter(is_alive, processes)])


def test_a_job_trains_on_all_its_gpus_and_goes_on_with_another_number(tmp_path: Path, data: Path, hold):
    """Each time it gets the signal of a node to its group. The last one trains in one process."""
    asked = spec(data, tmp_path / "run", steps=STEPS, batch=12, save_every=1, device="auto")
    steps = [0]
    for gpus in (2, 3, 1):
        hold.move_to(steps[-1] + 2)
        with job_on(gpus, asked) as run:
            processes = first_saved(run, gpus)
            os.killpg(run.pid, signal.SIGTERM)
            stdout, stderr = run.communicate(timeout=120)
        assert run.returncode == 0, stderr
        assert "Traceback" not in stderr
        assert json.loads(stdout.splitlines()[-1])["event"] == "stopped"
        assert_ended(processes)
        steps.append(read_train_state(asked.out / "state.pt").trainer["step"])
    assert steps == sorted(set(steps)), "each made some steps"
    straight = spec(data, tmp_path / "straight", steps=STEPS, batch=12, device="auto")
    train(straight, stop_at=steps[-1])
    one, other = (read_train_state(it.out / "state.pt") for it in (asked, straight))
    assert one.cursor == other.cursor
    assert differences(one.trainer, other.trainer).max() <= RANKS_DIFFER_MAX


@pytest.mark.parametrize("victim", ["the job", "a rank"])
def test_nothing_is_left_of_a_job_on_several_gpus_that_is_killed(tmp_path: Path, data: Path, victim: str):
    asked = spec(data, tmp_path / "run", steps=STEPS, save_every=1, device="auto")
    with job_on(2, asked) as run:
        processes = first_saved(run, 2)
        ranks = [it for it in processes if it.cmdline()[3:4] == ["ringrift_core.jobs"]]
        (psutil.Process(run.pid) if victim == "the job" else ranks[1]).kill()
        _, stderr = run.communicate(timeout=DEADLINE_S)  # ranks hold these pipes too
    assert_ended(processes)
    assert run.returncode == (-signal.SIGKILL if victim == "the job" else 1)
    assert victim == "the job" or "SIGKILL" in stderr


def test_what_rank_0_refuses_ends_all_ranks_with_its_one_line(tmp_path: Path, data: Path):
    """The others wait at a barrier then. In a folder with a foreign `config.py`, which no rank imports."""
    (tmp_path / "config.py").write_text("raise ImportError('the foreign config.py was imported')\n")
    done = ringrift(
        *("train", str(data), "--size", "nano", "--batch", "16", "--out", "run", "--processes", "2"), cwd=tmp_path
    )
    assert done.returncode == 2
    assert done.stderr.startswith("error: the newest shard of hex8_2p is ")
    assert done.stderr.rstrip().endswith("play new games, or use --max-age-hours 0 to train on old ones")
    assert len(done.stderr.splitlines()) == 1
    assert not (tmp_path / "run").exists()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "specify either the folders to read"),
        (["nowhere", "--size", "nano"], "error: nowhere: cannot be listed: No such file or directory"),
        (["data"], "error: choose either a parent to continue from or a size for a new net"),
        (["data", "--size", "nano", "--batch", "1"], "Invalid value for '--batch'"),
        (["data", "--size", "nano", "--learning-rate", "nan"], "error: learning_rate: Input should be"),
    ],
)
def test_what_a_stranger_types_is_answered_in_one_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: list[str], message: str
):
    (tmp_path / "data").mkdir()
    monkeypatch.chdir(tmp_path)
    done = run_cli("train", *arguments)
    assert done.returncode == 2
    assert message in " ".join(done.stderr.split()), done.stderr
    assert not (tmp_path / "runs").exists()
