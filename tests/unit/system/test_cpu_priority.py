"""Computing children yield to their node, also where Linux shares the CPU between sessions first."""

import asyncio
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from managers.jobs.local.process_group import JOB_MARK_VAR, ProcessGroup
from managers.serving.socket_process import open_socket_process
from ringrift_core.system import cpu_priority
from ringrift_core.system.cpu_priority import AUTOGROUP

LOWER = (
    "from ringrift_core.system.cpu_priority import *\n"
    "lower_priority(19); print(os.nice(0), AUTOGROUP.read_text().split()[-1])"
)


def test_a_job_leads_a_process_group_in_the_session_of_its_node():
    group = ProcessGroup(["sleep", "60"], {**os.environ, JOB_MARK_VAR: "priority-test"})
    ids = os.getpgid(group.pid), os.getsid(group.pid)
    group.signal(9)
    group.wait()
    group.close()
    assert ids == (group.pid, os.getsid(0))


def test_so_does_a_process_that_computes_moves():
    async def run() -> None:
        async with open_socket_process(["cat"], {}, None, 5) as child:
            assert (os.getpgid(child.pid), os.getsid(child.pid)) == (child.pid, os.getsid(0))

    asyncio.run(run())


@pytest.mark.skipif(not AUTOGROUP.exists() or not AUTOGROUP.read_text(), reason="no autogroups")
@pytest.mark.parametrize("leads", [True, False])
def test_only_the_leader_of_a_session_lowers_its_priority(leads):
    before = AUTOGROUP.read_text().split()[-1]
    printed = subprocess.check_output([sys.executable, "-c", LOWER], start_new_session=leads, text=True, timeout=60)
    assert printed.split() == ["19", "19" if leads else before]


@pytest.mark.parametrize(
    ("before", "session", "after", "attempts"), [(3, 7, 10, ["10", "wait", "10"]), (15, 1, 15, [])]
)
def test_the_priority_never_rises_and_a_busy_autogroup_is_tried_again(monkeypatch, before, session, after, attempts):
    increments = [before]
    steps = []

    def nice(increment):
        increments.append(increment)
        return sum(increments)

    def write_text(text, encoding):
        steps.append(text)
        if "wait" not in steps:
            raise BlockingIOError

    monkeypatch.setattr(cpu_priority, "os", SimpleNamespace(nice=nice, getpid=lambda: 7, getsid=lambda _: session))
    monkeypatch.setattr(cpu_priority, "time", SimpleNamespace(sleep=lambda _: steps.append("wait")))
    monkeypatch.setattr(cpu_priority, "AUTOGROUP", SimpleNamespace(write_text=write_text))
    cpu_priority.lower_priority(10)
    assert (sum(increments), steps) == (after, attempts)
