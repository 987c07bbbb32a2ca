"""Observes a DDP run from outside: its listening sockets, and whether its steps are those of one process."""

import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

import psutil
import torch

from ringrift_core.training.run_files.run_folder import RUN_FILE, STATE_FILE, WINDOW_FILE, read_saved_step
from ringrift_core.training.run_files.train_state import read_train_state
from tests.support.builders.training_shards import train
from tests.support.system.waiting import wait_until

TRUSTED = "198.51.100.0/24"  # of tests/hosts
UNTRUSTED = "203.0.113.7"
ERROR_MAX = 1e-3  # mean difference of the weights, as a share of their mean change


def add_untrusted_interface(net, name):
    """The host's name resolves to the new interface, so gloo would choose it."""
    for command in ("link add eth0 type veth peer eth1", f"address add {UNTRUSTED}/24 dev eth0", "link set eth0 up"):
        subprocess.run(["ip", "-n", f"{net}.{name}", *command.split()], check=True)
    Path(f"/etc/netns/{net}.{name}/hosts").write_text(f"127.0.0.1 localhost\n{UNTRUSTED} {name}\n")


def restore_segmentation_offload(net, name):
    """tests/hosts turns it off to drop single packets; the simulated wire then takes a seventh of the ranks' time."""
    subprocess.run(["ip", "-n", f"{net}.{name}", "link", "set", "wan", "gso_max_segs", "65535"], check=True)


def listening_addresses(net, name, except_pid=0):
    command = ["ip", "netns", "exec", f"{net}.{name}", "ss", "-Hlntup"]
    lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
    return {line.split()[4].rpartition(":")[0] for line in lines if f"pid={except_pid}," not in line}


def training_processes(folder):
    """The job processes, launchers and ranks whose spec is below a folder."""
    processes = []
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            words = process.cmdline()
            if "ringrift_core.jobs" in words and Path(words[-1]).is_relative_to(folder):
                processes.append(process)
    return processes


def await_saves(run, count=1):
    for _ in range(count):
        step = read_saved_step(run)
        wait_until(lambda step=step: read_saved_step(run) > step, f"a state after step {step}", poll_s=0.05)


def record_steps(run, copy, advance=None):
    """Copy a working run, and return a later state of it; `advance` lets a held run make a step."""
    copy.mkdir()
    if advance is None:
        await_saves(run)
    for name in (RUN_FILE, WINDOW_FILE, STATE_FILE):
        shutil.copy(run / name, copy)
    step = read_train_state(copy / STATE_FILE).trainer["step"]
    if advance is not None:
        advance()
    wait_until(lambda: read_saved_step(run) > step, "the next state", poll_s=0.02)
    return read_train_state(run / STATE_FILE)


def compare_with_one_process(spec, copy, later):
    """Repeat the recorded steps in this process.

    The run must save every step: training amplifies rounding errors, also within one process, to 2 % in 20 steps.
    """
    start = read_train_state(copy / STATE_FILE).trainer
    steps = later.trainer["step"] - start["step"]
    train(spec.model_copy(update={"out": copy, "group": None, "rounds": None, "registry": None}), stop_at=steps)
    alone = read_train_state(copy / STATE_FILE)
    error, change = (
        torch.cat([(state["net"][name] - weights).abs().flatten() for name, weights in alone.trainer["net"].items()])
        for state in (later.trainer, start)
    )
    result = {"steps": steps, "error_mean": float(error.mean()), "change_mean": float(change.mean())}
    assert alone.cursor == later.cursor
    assert error.mean() < ERROR_MAX * change.mean(), result
    return result
