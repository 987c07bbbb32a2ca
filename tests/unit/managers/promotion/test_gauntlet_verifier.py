"""What machines of others hand in is checked before it makes a champion, and what one's own have played is not."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import patch

import pytest

from managers.audit.time_budget import BURST_S, DUTY
from managers.audit.trust import Quarantine
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.promotion_controller import PromotionController
from managers.machine.node_folder import NodeFolder
from managers.promotion import gauntlet_verifier
from managers.promotion.gauntlet_verifier import MISSING_S, RETRY_S, GauntletVerifier, update_unrated_matches
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Assign, Complete, QueueGauntlet, RequeueJob
from managers.state.ports import ExitCause
from managers.state.records.jobs import JobTable
from managers.state.records.tasks import GauntletOutcome, GauntletPartOutcome
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import read_gauntlet, write_gauntlet
from ringrift_core.evaluation.matches.match_file import list_rated_files, read_rating_exclusions
from ringrift_core.storage import make_folder
from tests.support.builders.cluster_state import GAME, A, StateBuilder, canary, canary_outcome
from tests.support.builders.settings import build_settings
from tests.support.system.threadless_loop import settle, threadless
from tests.support.system.waiting import until
from tests.unit.managers.jobs.test_job_manager import FakeLauncher
from tests.unit.managers.split_gauntlet_state import SplitGauntletState
from tests.unit.managers.stored_gauntlets import STRONG, WEAK, played, told

GUEST = "guest.12345678"
FAULT = "9 of 100 decisions differ from what the named players would choose"


class Desk:
    """A leader whose cluster has a verdict that `judge` has handed in."""

    def __init__(self, root: Path, judge: str = "a", helper: str = "", blocks: tuple[int, ...] = STRONG) -> None:
        self.cluster = cluster = SplitGauntletState("b", GUEST)
        self.folder, self.launcher, self.quarantine = NodeFolder(root), FakeLauncher(), Quarantine()
        job = cluster.gauntlet()
        if judge != "a":
            cluster.do(RequeueJob(job=job.id, fence=cluster.fence, reason="test"))
            cluster.fence = cluster.do(Assign(job=job.id, node=judge, session=1)).seq
        if helper:
            part = cluster.part()
            outcome = GauntletPartOutcome(sha256="d" * 64, games=64)
            cluster.do(Complete(job=part, fence=cluster.start_job(part, helper), outcome=outcome))
        result = played(cluster.task, blocks)
        self.path = write_gauntlet(self.folder.results(GAME), result)
        self.outcome: GauntletOutcome = told(result, self.path.stem)
        cluster.do(Complete(job=job.id, fence=cluster.fence, outcome=self.outcome))
        self.withdrawn: dict[str, float] = {}
        self.evidence = GauntletVerifier(
            self.folder, self.launcher, cluster, self.quarantine, lambda: cluster.now, lambda: self.withdrawn
        )
        self.controller = PromotionController(
            LiveSettings(build_settings()), self.evidence.read_result, self.evidence.find_promotion_blocker
        )

    def bring_files(self) -> None:
        """The matches and the candidate have come."""
        for row in read_gauntlet(self.path).rows:
            (self.folder.results(GAME) / f"{row.match}.json").write_text("{}")
        make_folder(self.folder.net(A).parent)
        self.folder.net(A).write_bytes(b"")

    @property
    def rated(self) -> int:
        """How many matches count for the ratings."""
        return len(list_rated_files(self.folder.results(GAME)))

    @property
    def decided(self) -> str:
        """What is promoted, or why nothing is."""
        decision = self.controller.decide(self.cluster.state, self.cluster.now)
        return decision.waits[0].message if decision.waits else decision.commands[0].kind

    def run(self, story: Callable[[], Awaitable[None]]) -> None:
        async def live() -> None:
            service = asyncio.create_task(self.evidence.service.run(lambda: None))
            await story()
            assert not service.done(), service
            service.cancel()

        asyncio.run(live())


@pytest.fixture(autouse=True)
def quick_looks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gauntlet_verifier, "POLL_S", 0.01)


def test_what_ones_own_machines_have_played_is_believed_without_a_process(tmp_path: Path):
    desk = Desk(tmp_path, helper="b")
    assert desk.decided == "promote"


@pytest.mark.parametrize(("judge", "helper"), [(GUEST, ""), ("a", GUEST)])
def test_what_others_have_played_promotes_only_after_a_check(tmp_path: Path, judge: str, helper: str):
    desk = Desk(tmp_path, judge, helper)

    async def story() -> None:
        assert "verifying the gauntlet games" in desk.decided
        await asyncio.sleep(0.1)
        assert not desk.launcher.children, "its files are not here yet"
        desk.bring_files()
        await until(lambda: bool(desk.launcher.children))
        (child,) = desk.launcher.children
        blocks = json.loads(child.order.spec)["blocks"]
        assert blocks == ([[row, 0, 1 << 30] for row in range(4)] if judge == GUEST else [[0, 25, 57]])
        assert "verifying the gauntlet games" in desk.decided
        child.emit({"event": "done", "fault": "", "decisions": 100})
        child.end()
        await until(lambda: desk.decided == "promote")
        assert not desk.quarantine.active_entries(desk.cluster.now)

    desk.run(story)


@pytest.mark.parametrize(("judge", "helper"), [(GUEST, ""), ("a", GUEST)])
def test_who_lies_is_named_and_the_net_is_judged_again(tmp_path: Path, judge: str, helper: str):
    desk = Desk(tmp_path, judge, helper)
    again = FeedbackLoopController(build_settings(evaluation={"time_share": 1}), desk.evidence.is_refuted)

    async def story() -> None:
        desk.bring_files()
        assert "verifying the gauntlet games" in desk.decided
        assert not again.decide(desk.cluster.state, desk.cluster.now).commands
        await until(lambda: bool(desk.launcher.children))
        faults = [FAULT, "" if judge == GUEST else FAULT]  # the second check finds out who it was
        for number, fault in enumerate(faults):
            await until(lambda number=number: len(desk.launcher.children) > number)
            desk.launcher.children[number].emit({"event": "done", "fault": fault})
            desk.launcher.children[number].end()
        await until(lambda: FAULT in desk.decided)
        assert list(desk.quarantine.active_entries(desk.cluster.now)) == [GUEST]
        (body,) = again.decide(desk.cluster.state, desk.cluster.now).commands
        assert isinstance(body, QueueGauntlet)
        assert body.candidate == A

    desk.run(story)


def test_a_net_that_others_let_fail_falsely_is_judged_again(tmp_path: Path):
    desk = Desk(tmp_path, GUEST, blocks=WEAK)
    again = FeedbackLoopController(build_settings(evaluation={"time_share": 1}), desk.evidence.is_refuted)

    async def story() -> None:
        desk.bring_files()
        assert not again.decide(desk.cluster.state, desk.cluster.now).commands
        for number in range(2):
            await until(lambda number=number: len(desk.launcher.children) > number)
            assert json.loads(desk.launcher.children[number].order.spec)["verdict"] == "failed"
            desk.launcher.children[number].emit({"event": "done", "fault": FAULT})
            desk.launcher.children[number].end()
        await until(lambda: bool(again.decide(desk.cluster.state, desk.cluster.now).commands))
        assert list(desk.quarantine.active_entries(desk.cluster.now)) == [GUEST]

    desk.run(story)


def test_a_check_that_cannot_be_made_is_tried_again_and_blames_nobody(tmp_path: Path):
    desk = Desk(tmp_path, GUEST)
    desk.launcher.full = True

    async def story() -> None:
        desk.bring_files()
        assert "verifying the gauntlet games" in desk.decided
        await until(lambda: desk.cluster.now + RETRY_S in desk.evidence._requested_at.values())
        desk.launcher.full = False
        assert "verifying the gauntlet games" in desk.decided
        desk.cluster.advance(RETRY_S)
        await until(lambda: bool(desk.launcher.children))
        assert not desk.quarantine.active_entries(desk.cluster.now)

    desk.run(story)


def test_games_that_no_node_has_count_as_never_played(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    # If the clock jumps during a poll, the jump is charged to the time budget, and must not exhaust it.
    monkeypatch.setattr("managers.audit.time_budget.BURST_S", 2 * MISSING_S)
    desk = Desk(tmp_path, GUEST)

    async def story() -> None:
        assert "verifying the gauntlet games" in desk.decided
        await until(lambda: bool(desk.evidence._requested_at))
        desk.cluster.advance(MISSING_S + 1)
        await until(lambda: "its games are only on nodes that are not responding" in desk.decided)

    desk.run(story)


def test_matches_of_a_withdrawn_guest_leave_the_ratings_until_it_is_restored(tmp_path: Path):
    desk = Desk(tmp_path, GUEST)
    desk.bring_files()

    async def story() -> None:
        assert desk.rated == 3
        desk.withdrawn[GUEST] = desk.cluster.now
        await until(lambda: desk.rated == 0)
        desk.withdrawn.clear()
        await until(lambda: desk.rated == 3)

    desk.run(story)


def test_matches_of_a_refuted_gauntlet_leave_the_ratings_for_good(tmp_path: Path):
    desk = Desk(tmp_path, GUEST)
    desk.bring_files()

    async def story() -> None:
        assert "verifying the gauntlet games" in desk.decided
        for number in range(2):  # the check, and who is to blame
            await until(lambda number=number: len(desk.launcher.children) > number)
            desk.launcher.children[number].emit({"event": "done", "fault": FAULT, "decisions": 100})
            desk.launcher.children[number].end()
        await until(lambda: desk.rated == 0)

    desk.run(story)
    update_unrated_matches(desk.folder, desk.cluster.state, (), ())  # as after a restart
    assert desk.rated == 0


def test_a_net_that_downloads_slowly_is_awaited_and_blames_nobody(tmp_path: Path):
    desk = Desk(tmp_path, GUEST)
    desk.bring_files()
    desk.folder.net(A).unlink()

    async def story() -> None:
        assert "verifying" in desk.decided
        await until(lambda: bool(desk.evidence._requested_at))
        desk.cluster.advance(MISSING_S + 1)
        await asyncio.sleep(0.1)
        assert "verifying" in desk.decided
        assert not desk.quarantine.active_entries(desk.cluster.now)

    desk.run(story)


def pass_newer_net(desk: Desk, net: str) -> str:
    """The guest reports that another net has passed; returns the stem of the result."""
    cluster = desk.cluster
    cluster.advance(1)
    job = cluster.job(cluster.add_candidate(net))
    result = played(job.task, STRONG)
    desk.path = write_gauntlet(desk.folder.results(GAME), result)
    cluster.do(Complete(job=job.id, fence=cluster.start_job(job.id, GUEST), outcome=told(result, desk.path.stem)))
    desk.bring_files()
    desk.folder.net(net).write_bytes(b"")
    assert "verifying" in desk.decided
    return desk.path.stem


def test_a_slow_check_promotes_although_newer_nets_have_passed_and_then_waits_for_its_budget(tmp_path: Path):
    desk = Desk(tmp_path, GUEST)
    desk.bring_files()
    children = desk.launcher.children

    async def story() -> None:
        assert "verifying" in desk.decided
        await until(lambda: bool(children))
        *_, newest = (pass_newer_net(desk, letter * 64) for letter in "ef")
        desk.cluster.advance(3 * BURST_S)
        children[0].emit({"event": "done", "fault": ""})
        children[0].end()
        await until(lambda: desk.decided == "promote")
        await asyncio.sleep(0.1)
        assert len(children) == 1
        desk.cluster.advance(3 * BURST_S / DUTY)
        await until(lambda: len(children) == 2)
        assert json.loads(children[1].order.spec)["result"] == newest

    desk.run(story)


def test_a_failed_exclusion_of_matches_is_retried_after_a_pause(tmp_path: Path):
    desk = Desk(tmp_path, GUEST)
    desk.bring_files()
    desk.withdrawn[GUEST] = desk.cluster.now
    with patch.object(gauntlet_verifier, "write_rating_exclusions", side_effect=StorageError("the disk is full")):
        asyncio.run(desk.evidence._refresh_unrated_matches())
    asyncio.run(desk.evidence._refresh_unrated_matches())
    assert desk.rated
    desk.cluster.advance(RETRY_S)
    asyncio.run(desk.evidence._refresh_unrated_matches())
    assert not desk.rated


@threadless
async def test_a_check_that_dies_verifies_nothing_and_leaves_nothing_behind(tmp_path, caplog):
    desk = Desk(tmp_path, GUEST)
    desk.bring_files()
    assert "verifying" in desk.decided
    service = asyncio.create_task(desk.evidence.service.run(lambda: None))
    await settle()
    (child,) = desk.launcher.children
    child.order.folder.mkdir(parents=True)
    child.end(ExitCause.KILLED, "no memory")
    await asyncio.sleep(0.05)
    service.cancel()

    assert "verifying" in desk.decided
    assert "cannot be checked yet: no memory" in caplog.text
    assert (len(desk.launcher.children), child.stops, child.order.folder.exists()) == (1, 1, False)
    assert desk.rated == 3


@threadless
async def test_a_gauntlet_against_a_former_champion_is_not_checked(tmp_path):
    desk = Desk(tmp_path, GUEST)
    desk.bring_files()
    assert "verifying" in desk.decided
    desk.cluster.force_promote("b" * 64)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(desk.evidence.service.run(lambda: None), 0.05)
    assert not desk.launcher.children


@pytest.mark.parametrize("other_member", ["b", GUEST])
def test_a_forgotten_gauntlet_is_trusted_only_in_a_cluster_without_guests(tmp_path, other_member):
    cluster = StateBuilder("a")
    cluster.join(other_member)
    cluster.train_and_gate(A)
    cluster.state = cluster.state.model_copy(update={"jobs": JobTable()})
    NodeFolder(tmp_path).net(A).mkdir(parents=True)
    verifier = GauntletVerifier(NodeFolder(tmp_path), FakeLauncher(), cluster, Quarantine())
    blocker = verifier.find_promotion_blocker(cluster.learner(), cluster.learner().nets[A])
    assert (blocker is not None and blocker.is_final) == (other_member == GUEST)


def test_only_the_canaries_of_withdrawn_guests_leave_the_ratings_even_once_the_job_is_forgotten(tmp_path):
    cluster = StateBuilder(GUEST)
    cluster.force_promote(A)
    cluster.complete(cluster.enqueue(canary(A)), canary_outcome())
    folder = NodeFolder(tmp_path)
    update_unrated_matches(folder, cluster.state, {"guest.00000002"}, ())
    assert read_rating_exclusions(folder.results(GAME)) == {}
    for state in (cluster.state, cluster.state.model_copy(update={"jobs": JobTable()})):
        update_unrated_matches(folder, state, {GUEST}, ())
        assert read_rating_exclusions(folder.results(GAME)) == {"c" * 16: GUEST}
