"""When a loop ends, with which code, what it says of its end; and a node beside other code."""

import asyncio
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

import p2p.client
from managers.events.records import ActivityLine
from managers.report.status_records import NodeStatus
from managers.state.commands import Promote
from managers.state.reducers.counters import count_promotions
from p2p.node.http_server import log_outcome
from p2p.node.running import run_embedded_node
from p2p.node.shutdown_signals import ShutdownState, preemption_signals
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, digest, rollback, single_node


class FakeDisplay:
    def __init__(self) -> None:
        self.said: list[str] = []

    def show_outcome(self, outcome: ActivityLine) -> None: ...

    def show_status(self, status: NodeStatus) -> None: ...

    def show_message(self, text: str) -> None:
        self.said.append(text)


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 0), (signal.SIGHUP, 0)])
def test_the_first_signal_asks_for_the_end_and_the_second_one_hurries(number: signal.Signals, code: int):
    async def run() -> None:
        stop, screen, hurried = ShutdownState(), FakeDisplay(), []
        stop.kill_now = lambda: hurried.append(True)
        stop.handle_signal(number, screen)
        assert (stop.requested.is_set(), stop.exit_code, hurried) == (True, code, [])
        stop.handle_signal(signal.SIGTERM, screen)
        assert (stop.exit_code, hurried) == (code, [True])
        assert screen.said == [
            "stopping: jobs are returning to the queue; send the signal again to stop immediately",
            "stopping immediately",
        ]

    asyncio.run(run())


@pytest.mark.parametrize(
    ("number", "spot", "expected"),
    [
        (signal.SIGTERM, True, True),
        (signal.SIGTERM, False, False),
        (signal.SIGINT, True, False),
        (signal.SIGUSR1, False, True),
    ],
)
def test_some_signals_announce_that_the_machine_is_taken_away(number: signal.Signals, spot: bool, expected: bool):
    async def run() -> None:
        stop = ShutdownState()
        assert not stop.is_preempted(spot=True)
        stop.handle_signal(number, FakeDisplay())
        assert stop.is_preempted(spot=spot) is expected
        assert not stop.at_once.is_set()
        stop.handle_signal(signal.SIGTERM, FakeDisplay())
        assert stop.at_once.is_set()

    asyncio.run(run())
    assert preemption_signals({"SLURM_JOB_ID": "17"}) == (signal.SIGUSR1,)
    assert preemption_signals({"RUNPOD_POD_ID": "x"}) == ()


def test_champions_are_counted_however_they_became_it_and_also_when_they_were_taken_back():
    loop = single_node()
    assert count_promotions(loop.state.learner(GAME)) == 0
    loop.add_champion(digest(1), elo=1400)
    loop.add_champion(digest(2), elo=1400)
    loop.do(rollback(expected=digest(2), to=digest(1)))
    loop.train_and_gate(digest(3), "failed", elo=1400)
    loop.do(Promote(game=GAME, candidate=digest(3), expected=digest(1), how="manual", reason="a person"))
    assert count_promotions(loop.state.learner(GAME)) == 3


def test_the_log_names_the_event_its_subject_and_troubles_as_errors(caplog: pytest.LogCaptureFixture):
    caplog.set_level("INFO")
    log_outcome(ActivityLine(at=1, event="job_failed", game=GAME, job="gauntlet-1", weight="trouble", text="boom"))
    log_outcome(ActivityLine(at=1, event="halted", weight="outcome", text="by admin"))
    assert [(it.levelname, it.getMessage()) for it in caplog.records] == [
        ("ERROR", f"job_failed game={GAME} job=gauntlet-1: boom"),
        ("INFO", "halted: by admin"),
    ]


def test_a_node_beside_other_code_is_asked_through_its_socket_and_opens_no_port(tmp_path: Path):
    settings = Settings(node=NodeSettings(data_dir=tmp_path, node_id="here", cores=1, disable_local_tasks=True))

    async def run() -> None:
        async with run_embedded_node(settings) as node:
            assert p2p.client.get_router() is node.router
            status = await asyncio.to_thread(p2p.client.status)
            assert (status["node_id"], status["self"]["addresses"]) == ("here", [])
            assert (await p2p.client.sync("games")).success
            loops = await asyncio.to_thread(p2p.client.get_loop_manager().get_all_loop_status)
            assert "JobReaperLoop" in loops

    asyncio.run(run())


def test_a_status_is_new_for_whoever_asks_though_nobody_has_asked_for_a_while(tmp_path: Path):
    settings = Settings(node=NodeSettings(data_dir=tmp_path, node_id="here", cores=1, disable_local_tasks=True))

    def age_s() -> float:
        asked = time.time()
        return asked - p2p.client.status()["at"]

    async def run() -> None:
        async with run_embedded_node(settings):
            await asyncio.sleep(2.0)
            ages = [await asyncio.to_thread(age_s) for _ in range(3)]  # a busy machine may give the latest at first
            assert min(ages) <= 1.0

    asyncio.run(run())


HANG_UP = """
import asyncio, os, signal, subprocess, sys, types
from p2p.node.shutdown_signals import ShutdownState, handle_stop_signals
async def main():
    with handle_stop_signals(stop := ShutdownState(), types.SimpleNamespace(show_message=print)):
        stop.reload = (reloaded := asyncio.Event()).set
        child = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
        if sys.argv[1] in {"closed terminal", "nohup"}:
            os.close(master)
        os.killpg(0, signal.SIGHUP)
        async with asyncio.timeout(30):
            await reloaded.wait()
        child.communicate()
        assert child.returncode == 0
        os._exit(10 + stop.requested.is_set())
os.setsid()
signal.signal(signal.SIGHUP, signal.SIG_IGN if sys.argv[1] == "nohup" else signal.SIG_DFL)
if sys.argv[1] == "guard":
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
if sys.argv[1] != "service":
    master, terminal = os.openpty()
    os.open(os.ttyname(terminal), os.O_RDWR)
asyncio.run(main())
"""


@pytest.mark.parametrize("place", ["closed terminal", "open terminal", "nohup", "service", "guard"])
def test_sighup_reloads_and_stops_only_a_process_whose_terminal_has_closed(place: str):
    stops = place == "closed terminal"
    assert subprocess.run([sys.executable, "-c", HANG_UP, place], check=False).returncode == 10 + stops
