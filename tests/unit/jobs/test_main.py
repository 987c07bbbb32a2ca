"""Which code runs for a spec file, and at which priority."""

import json
import signal
import sys
from types import SimpleNamespace

import pytest

from ringrift_core.config.environment import SPARE_CORES
from ringrift_core.jobs import __main__ as job_main
from ringrift_core.jobs import (
    canary,
    experiment_trial,
    gauntlet,
    gauntlet_part,
    rating,
    training,
    training_helper,
    verification,
)
from ringrift_core.jobs.ddp import helper, host
from ringrift_core.jobs.runtime.lifecycle import JobControl
from ringrift_core.kernel_cache import KernelSet
from ringrift_core.system.cpu_priority import NICE

COMMON = {"game": "hex8_2p", "seed": 1, "out": "out"}
SELFPLAY = {**COMMON, "model": "heuristic"}
GAUNTLET = {**COMMON, "kind": "gauntlet", "candidate": "net.pth", "work": "work"}
PART = {"kind": "part", "gauntlet": GAUNTLET, "row": 0, "first": 0, "last": 1, "out": "out"}
EVIDENCE = {"kind": "evidence", "gauntlet": GAUNTLET, "result": "0" * 16, "verdict": "passed", "blocks": []}
CANARY = {**COMMON, "kind": "canary", "model": "net.pth", "opponents": ["random"], "games": 2}
RATING = {**COMMON, "kind": "rating", "model": "net.pth", "work": "work"}
TRIAL = {"kind": "trial", "game": "hex8_2p", "players": ["random", "random"], "seed": 1, "blocks": 1}
TRAINING = {**COMMON, "kind": "training", "data": ["data"], "size": "nano", "device": "cpu"}
HOST = {**TRAINING, "group": {"network": "127.0.0.0/8", "folder": "job"}}
HELPER = {**TRAINING, "group": {**HOST["group"], "helper": "helper-1"}}
RUNNERS = {
    "run_selfplay": job_main,
    "run_local_ranks": job_main,
    "run_gauntlet": gauntlet,
    "run_gauntlet_part": gauntlet_part,
    "verify_guest_gauntlet": verification,
    "run_canary_matches": canary,
    "run_rating": rating,
    "run_trial": experiment_trial,
    "run_ddp_helper_rank": training_helper,
    "run_diloco_helper": training_helper,
    "run_training": training,
    "DdpHelperSupervisor": helper,
    "DdpHostSupervisor": host,
}


@pytest.fixture
def start_job(tmp_path, monkeypatch):
    """Calls `main` without changing this process. Returns the name of the runner and what surrounded it."""
    job = SimpleNamespace(handlers={}, kernels=None)

    def replace_runner(name, module):
        def run(*arguments):
            job.runner = name
            job.stopped = arguments[-1]
            return SimpleNamespace(run=lambda: 0) if name.endswith("Supervisor") else 0

        monkeypatch.setattr(module, name, run)

    def ensure_compiled(kernels, write, _should_stop):
        job.kernels = kernels
        write("kernels: a warning")

    def start(fields, *options):
        path = tmp_path / "job.json"
        path.write_text(json.dumps(fields))
        monkeypatch.setattr(sys, "argv", ["job", str(path), *options])
        assert job_main.main() == 0
        return job

    for name, module in RUNNERS.items():
        replace_runner(name, module)
    signals = SimpleNamespace(SIGTERM=signal.SIGTERM, SIGINT=signal.SIGINT, signal=job.handlers.__setitem__)
    monkeypatch.setattr(job_main, "signal", signals)
    monkeypatch.setattr(job_main, "exit_with_parent", lambda handler: job.handlers.update(orphaned=handler))
    monkeypatch.setattr(job_main, "lower_priority", lambda nice: setattr(job, "nice", nice))
    monkeypatch.setattr(job_main, "ensure_compiled", ensure_compiled)
    monkeypatch.setattr(job_main, "can_cache", lambda: False)
    return start


@pytest.mark.parametrize(
    ("fields", "runner"),
    [
        (SELFPLAY, "run_selfplay"),
        (GAUNTLET, "run_gauntlet"),
        (PART, "run_gauntlet_part"),
        (EVIDENCE, "verify_guest_gauntlet"),
        (CANARY, "run_canary_matches"),
        (RATING, "run_rating"),
        (TRIAL, "run_trial"),
        (TRAINING, "run_training"),
        ({**TRAINING, "helps": "rounds"}, "run_diloco_helper"),
        (HOST, "DdpHostSupervisor"),
        (HELPER, "DdpHelperSupervisor"),
    ],
)
def test_each_kind_of_spec_reaches_its_runner(start_job, fields, runner):
    job = start_job(fields)
    assert (job.runner, type(job.stopped)) == (runner, JobControl)
    assert job.nice == NICE


@pytest.mark.parametrize(("fields", "runner"), [(HOST, "run_training"), (HELPER, "run_ddp_helper_rank")])
def test_a_rank_trains_instead_of_supervising(start_job, monkeypatch, fields, runner):
    monkeypatch.setenv("TORCHELASTIC_RUN_ID", "1")
    assert start_job(fields).runner == runner


def test_a_match_on_spare_cores_gives_way_to_other_jobs(start_job, monkeypatch):
    monkeypatch.setenv(SPARE_CORES, "4")
    assert start_job(RATING).nice > NICE


def test_several_processes_are_started_through_torchrun(start_job):
    assert start_job(TRAINING, "--processes=2").runner == "run_local_ranks"


@pytest.mark.parametrize("cause", [signal.SIGTERM, signal.SIGINT, "orphaned"])
def test_a_signal_or_the_end_of_the_parent_requests_a_stop(start_job, cause):
    job = start_job(SELFPLAY)
    job.handlers[cause]()
    assert job.stopped()


@pytest.mark.parametrize(
    ("fields", "kernels"),
    [
        (SELFPLAY, KernelSet.FIRST),
        ({**SELFPLAY, "opponents": [{"model": "net.pth", "share": 0.5}]}, KernelSet.ALL),
        (GAUNTLET, KernelSet.ALL),
    ],
)
def test_only_selfplay_without_nets_starts_before_all_kernels_are_compiled(start_job, fields, kernels):
    assert start_job(fields).kernels == kernels


@pytest.mark.parametrize("is_cached", [True, False])
def test_a_job_with_no_compiler_to_wait_for_only_logs_its_warnings(start_job, monkeypatch, capsys, is_cached):
    monkeypatch.setattr(job_main, "can_cache", lambda: is_cached)
    monkeypatch.setattr(job_main, "is_compiled", lambda _: is_cached)
    start_job(SELFPLAY)
    assert capsys.readouterr() == ("", "kernels: a warning\n")
