"""A forked process behaves like a fresh one, which is the control of each test."""

import os
import signal
import subprocess
import sys

import psutil
import pytest

from tests.forkserver.client import ROOT
from tests.forkserver.plugin import FORKED, FRESH
from tests.tiers.cost_table import file_of
from tests.tiers.cpu_meter import process_tree_cpu_seconds

IS_FORK = "print('torch' in sys.modules)"
UNFORKABLE = {"PYTHONHASHSEED": "77"}


@pytest.fixture(autouse=True)
def fork_server(pytestconfig):
    if not pytestconfig.pluginmanager.has_plugin("forkserver"):
        pytest.skip("no fork server: it needs Linux, and --fresh-processes turns it off")


def command(code):
    return [sys.executable, "-c", f"import ringrift_core, atexit, os, subprocess, sys, time\n{code}", "an argument"]


def run(code, variables=None, **options):
    environment = os.environ | (variables or {})
    done = subprocess.run(command(code), env=environment, capture_output=True, text=True, check=False, **options)
    return done.returncode, done.stdout, done.stderr.splitlines()[-1:]


@pytest.mark.parametrize("code", [IS_FORK, f"subprocess.run({command(IS_FORK)})"], ids=["child", "grandchild"])
def test_processes_are_forks_unless_their_imports_would_differ(code):
    assert run(code) == (0, "True\n", [])
    assert run(code, UNFORKABLE) == (0, "False\n", [])


@pytest.mark.parametrize(
    "code",
    [
        "print(sys.argv, __name__, input(), os.getcwd(), os.getppid(), os.getpgrp(), os.umask(0), os.nice(0))",
        "atexit.register(print, 'last'); sys.exit(3)",
        "sys.exit('a message')",
        "raise ValueError('a bug')",
        "raise KeyboardInterrupt",
    ],
)
def test_a_fork_starts_and_ends_like_a_fresh_process(tmp_path, code):
    options = {"cwd": tmp_path, "input": "typed", "umask": 0o27}
    assert run(code, **options) == run(code, UNFORKABLE, **options)


def test_a_fork_is_recognized_and_killed_like_a_fresh_process():
    words = command("input()")
    with psutil.Popen(words, env=os.environ | {"MARK": "1"}, stdin=subprocess.PIPE, start_new_session=True) as child:
        assert child.cmdline() == words
        assert child.environ()["MARK"] == "1"
        assert child.children() == []
        os.killpg(child.pid, signal.SIGKILL)
    assert child.returncode == -signal.SIGKILL


def test_forks_share_no_random_values():
    code = """import numpy, random, torch
from p2p.membership.addresses.clone_check import OWN_NONCE_PREFIX
print(OWN_NONCE_PREFIX, random.random(), numpy.random.rand(), torch.initial_seed())"""
    assert len({*run(code)[1].split(), *run(code)[1].split()}) == 8


def test_the_meter_counts_forks_of_forks():
    before = process_tree_cpu_seconds()
    run(f"subprocess.run({command('while time.process_time() < 0.5: pass')})")
    assert process_tree_cpu_seconds() - before > 0.45


def test_the_listed_tests_exist():
    assert [prefix for prefix in (*FORKED, *FRESH) if not (ROOT / file_of(prefix)).exists()] == []
