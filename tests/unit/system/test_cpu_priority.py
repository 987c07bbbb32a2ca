"""Computing children yield to their node, also where Linux shares the CPU between sessions first."""

import asyncio
import os
import subprocess
import sys

import pytest

from managers.jobs.local.process_group import JOB_MARK_VAR, ProcessGroup
from managers.serving.socket_process import open_socket_process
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
