"""When a running node stops or restarts."""

import asyncio
import signal
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.node import running
from p2p.node.data_folder import FOLDER_CHECK_S
from p2p.node.display import NullDisplay
from p2p.node.running import (
    NodeRunOptions,
    StoppedBeforeJoinError,
    await_unless_stopped,
    infer_setting_sources,
    make_job_killer,
    serve_until_stopped,
)
from p2p.node.shutdown_signals import ShutdownState
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, KEY, OTHER_GAME, START, A, B, C, StateBuilder
from tests.support.builders.settings import build_settings
from tests.support.nodes.scripted_parts import call_later
from tests.support.system.threadless_loop import loop_time, threadless


class FakeLocalNode(StateBuilder):
    games = (GAME,)
    version = 0
    name = "a"

    def __init__(self, folder):
        super().__init__()
        self.folder = NodeFolder(folder)
        self.settings = SimpleNamespace(node=SimpleNamespace(spot=False), paused_games=())
        self.consensus = self
        self.installed = {}
        self.installer = SimpleNamespace(registry=SimpleNamespace(production=self.installed.get))

    async def changed(self, _version, _timeout_s):
        await asyncio.sleep(1)

    async def write(self, command):
        self.advance(loop_time())
        self.do(command)

    def install(self, net):
        self.installed[KEY] = SimpleNamespace(sha256=net)


class FakeServer:
    display = NullDisplay()
    has_handed_over = False

    def __init__(self, folder):
        wait_forever = asyncio.Event().wait
        self.board = self
        self.node = SimpleNamespace(
            local=FakeLocalNode(folder),
            pipeline=SimpleNamespace(supervisor=SimpleNamespace(ended=wait_forever)),
            lifecycle=SimpleNamespace(raise_when_removed=wait_forever, hand_over_on_preemption=self.hand_over),
            addresses=SimpleNamespace(moved=asyncio.Event()),
        )

    def serving(self, *_, **__):
        return nullcontext()

    async def hand_over(self, _at_once):
        self.has_handed_over = True

    async def refresh(self, *_):
        self.status = SimpleNamespace(at=loop_time())


@pytest.fixture
def server(tmp_path):
    server = FakeServer(tmp_path)
    key = server.node.local.folder.key
    key.parent.mkdir(parents=True, exist_ok=True)
    key.touch()
    return server


@pytest.mark.parametrize(("minutes", "left"), [(None, None), (5, 3.5), (1, 0)])
def test_a_restart_gets_only_the_remaining_time(minutes, left):
    assert NodeRunOptions(minutes=minutes).after(90).minutes == left


@threadless
async def test_a_timed_run_requests_the_final_tests_when_a_tenth_is_left(server):
    server.node.local.join("a")
    await serve_until_stopped(server, NodeRunOptions(minutes=10), ShutdownState())
    assert server.node.local.state.final_tests_at == pytest.approx(START + 540, abs=5)


@threadless
async def test_a_node_stops_when_its_time_is_up_and_restarts_when_it_has_moved(server):
    tasks_before = asyncio.all_tasks()
    assert not await serve_until_stopped(server, NodeRunOptions(minutes=2), ShutdownState())
    assert loop_time() == 120
    assert asyncio.all_tasks() == tasks_before
    server.node.addresses.moved.set()
    assert await serve_until_stopped(server, NodeRunOptions(), ShutdownState())


@pytest.mark.parametrize("spot", [True, False])
@threadless
async def test_sigterm_makes_only_a_spot_machine_hand_over_its_work(server, spot):
    server.node.local.settings.node.spot = spot
    stop = ShutdownState()
    stop.handle_signal(signal.SIGTERM, server.display)
    assert not await serve_until_stopped(server, NodeRunOptions(), stop)
    assert server.has_handed_over == spot


@threadless
async def test_a_companion_may_finish_its_work_after_a_signal(server):
    stop = ShutdownState()
    stop.handle_signal(signal.SIGINT, server.display)
    await serve_until_stopped(server, NodeRunOptions(companion=lambda *_: asyncio.sleep(7)), stop)
    assert loop_time() == 7


@threadless
async def test_a_node_fails_once_both_its_key_and_its_database_are_gone(server):
    folder = server.node.local.folder
    folder.node_state.parent.mkdir(parents=True, exist_ok=True)
    call_later(0.5 * FOLDER_CHECK_S, folder.key.rename, folder.node_state)
    call_later(1.5 * FOLDER_CHECK_S, folder.node_state.unlink)
    with pytest.raises(StorageError, match="renamed, moved or removed"):
        await serve_until_stopped(server, NodeRunOptions(), ShutdownState())
    assert loop_time() == 2 * FOLDER_CHECK_S


@pytest.mark.parametrize(("games", "paused"), [((GAME, OTHER_GAME), (OTHER_GAME,)), ((GAME,), (GAME,))])
@threadless
async def test_a_run_for_champions_ends_when_the_latest_is_rated_and_installed(server, monkeypatch, games, paused):
    def rate_within_five_seconds(first):
        return SimpleNamespace(is_over=lambda status: status.at >= first.at + 5)

    monkeypatch.setattr(running, "RatingWait", rate_within_five_seconds)
    local = server.node.local
    local.games = games
    local.settings.paused_games = paused
    local.force_promote(A)
    call_later(5.5, local.force_promote, B)
    call_later(7.5, local.install, B)
    call_later(11.5, local.force_promote, C)  # while B is being rated
    call_later(15.5, local.install, C)
    assert not await serve_until_stopped(server, NodeRunOptions(champions=2), ShutdownState())
    assert loop_time() == 16


@threadless
async def test_a_signal_cancels_the_wait_for_a_cluster():
    tasks_before = asyncio.all_tasks()
    stop = ShutdownState()
    assert await await_unless_stopped(asyncio.sleep(1, "joined"), stop) == "joined"
    call_later(1, stop.requested.set)
    with pytest.raises(StoppedBeforeJoinError):
        await await_unless_stopped(asyncio.sleep(100), stop)
    assert loop_time() == 2
    assert asyncio.all_tasks() == tasks_before


@threadless
async def test_the_job_killer_gives_running_processes_no_grace():
    graces_s = asyncio.Queue()
    jobs = {"waiting": SimpleNamespace(child=None), "busy": SimpleNamespace(child=SimpleNamespace(stop=graces_s.put))}
    kill_all = make_job_killer(SimpleNamespace(jobs=SimpleNamespace(running=jobs)))
    kill_all()
    assert await graces_s.get() == 0


def test_only_changed_settings_are_attributed_to_the_user():
    sources = infer_setting_sources(build_settings(node={"spot": True}))
    assert (sources["node.spot"], sources["node.port"]) == ("said", "default")
