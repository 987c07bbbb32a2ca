"""What people ask for: a net is judged and promoted as every candidate is, or forced; they are told what came of it."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from managers.deciders.learning.promotion_controller import FETCH_S, PromotionController
from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.log.local_consensus import LocalConsensus
from managers.promotion.manual_promotion import REQUESTS_MAX, ManualPromotion
from managers.promotion.records import PromotionRequest, PromotionResult, PromotionTicket, TicketStatus
from managers.promotion.request_tickets import list_tickets, ticket_number
from managers.promotion.results import build_dry_run_job, manual_gauntlet_options, plan_gauntlet
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import (
    AddNet,
    Cancel,
    CommandPayload,
    HaltAll,
    Promote,
    QueueGauntlet,
    RollBack,
)
from managers.state.ports import BusyError
from managers.state.proposer import Proposer
from managers.state.records.learners import Learner
from managers.state.records.tasks import GauntletOptions
from managers.state.state_machine import StateMachine
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import PromotionSettings
from ringrift_core.errors import RingriftError, RulesError, StorageError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.checkpoint_import import AdmittedNet
from tests.support.builders.cluster_state import GAME, NETS, START, StateBuilder, add_net_command
from tests.support.builders.settings import build_settings
from tests.support.system.threadless_loop import loop_time, threadless
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.jobs.test_job_manager import State
from tests.unit.managers.stored_gauntlets import RATED_ELO, STRONG, WEAK, Consensus, GauntletState, umpire

A, B, C, *_ = NETS
WHERE = ("hex8", 2)


class Intake:
    """Nets whose paths are their digests."""

    rules = Game.RULES_DIGEST
    broken = ""

    async def revalidate(self, sha256: str, _key: ConfigKey) -> None:
        if sha256 == self.broken:
            raise StorageError("its outputs overflow")

    async def locate_and_convert(self, model_path: str, _key: ConfigKey) -> tuple[Path, str]:
        if model_path not in NETS:
            raise StorageError(f"{model_path}: this file does not exist")
        return Path(model_path), model_path

    async def register(self, model_path: str, _key: ConfigKey) -> AdmittedNet:
        return AdmittedNet(
            sha256=model_path, size_bytes=1, arch="nano", version=1, parent=None, evaluations=0, samples_total=0,
            rules_digest=self.rules,
        )  # fmt: skip


@dataclass
class Installer:
    """Installs every champion at once, unless it is told not to."""

    is_computing: bool = True
    failure: str | None = None

    def describe_failure(self, _game: str, _sha256: str) -> str | None:
        return self.failure

    def path_if_installed(self, game: str, _sha256: str) -> str | None:
        return f"models/canonical_{game}.pth" if self.is_computing else None


@dataclass
class Desk:
    """A node that leads and has no jobs of its own."""

    settings: Settings
    consensus: Consensus
    world: GauntletState = field(default_factory=GauntletState)
    intake: Intake = field(default_factory=Intake)
    installer: Installer = field(default_factory=Installer)
    now: float = START

    def __post_init__(self) -> None:
        self.proposer = Proposer(self.consensus, "people", lambda: START)
        self.controller = PromotionController(LiveSettings(self.settings), self.world.read)
        self.promotion = ManualPromotion(
            self.consensus, self.proposer, self.intake, self.installer, self.controller, lambda: self.now
        )

    async def promote(self) -> None:
        """Promote what has passed, for ever."""
        while True:
            await self.do(*self.controller.decide(self.consensus.state, self.now).commands)
            await self.consensus.changed(self.consensus.version, 0.05)

    @property
    def learner(self) -> Learner:
        return self.consensus.state.learner(GAME)

    async def do(self, *bodies: CommandPayload) -> None:
        for body in bodies:
            answer = await self.proposer.propose(body)
            assert answer.accepted, answer.reason

    async def champions(self, *nets: str) -> None:
        for sha256 in nets:
            await self.do(AddNet(game=GAME, sha256=sha256, size_bytes=1, version=1, parent=None))
            expected = self.learner.champion
            await self.do(Promote(game=GAME, candidate=sha256, expected=expected, how="manual", reason="test"))

    async def evaluate(self, net: str, games: int | None = None) -> PromotionResult:
        return await self.promotion.evaluate_and_promote(net, *WHERE, games)


def asked(
    ask: Callable[[Desk], Awaitable[object]],
    *,
    blocks: tuple[int, ...] | None = STRONG,
    before: tuple[CommandPayload, ...] = (),
    champions: tuple[str, ...] = (),
    **promotion: object,
) -> tuple[Desk, Any]:
    """Ask a node in which an umpire plays gauntlets with the given success (None: nobody plays)."""
    settings = Settings(promotion=PromotionSettings.model_validate(promotion))

    async def main() -> tuple[Desk, object]:
        async with asyncio.timeout(DEADLINE_S), LocalConsensus(StateMachine(), None) as consensus:
            desk = Desk(settings, consensus)
            await desk.champions(*champions)
            work = [asyncio.create_task(desk.promotion.run(lambda: None)), asyncio.create_task(desk.promote())]
            if blocks is not None:
                work.append(asyncio.create_task(umpire(consensus, desk.world, blocks, before=before)))
            try:
                return desk, await ask(desk)
            finally:
                for task in work:
                    task.cancel()
                await asyncio.wait(work)

    return asyncio.run(main())


def result_of(net: str, games: int | None = None, **more: object) -> PromotionResult:
    """What comes of evaluate_and_promote."""
    _, found = asked(lambda desk: desk.evaluate(net, games), **more)  # type: ignore[arg-type]
    assert isinstance(found, PromotionResult)
    return found


# ---- evaluate_and_promote ----


def test_a_net_that_passes_is_promoted_and_the_result_says_against_whom():
    result = result_of(B, champions=(A,))
    assert (result.promoted, result.passed, result.sha256, result.replaces) == (True, True, B, A)
    assert result.failure_reason is None
    assert set(result.win_rates) == {"random", "heuristic", "champion"}
    assert result.win_rates["champion"] == pytest.approx(0.95)
    assert result.canonical_path == f"models/canonical_{GAME}.pth"
    assert result.gauntlet is not None
    assert result.how == "gate"


def test_a_request_waits_for_the_rating_unless_it_is_forced():
    async def ask(desk):
        return await desk.evaluate(A), await desk.promotion.force(B, *WHERE, "a test")

    _, (passed, forced) = asked(ask)
    assert (passed.elo, passed.vs_bundled.share) == (RATED_ELO, 0.38)
    assert (forced.promoted, forced.elo) == (True, None)


def test_a_net_that_fails_is_not_promoted_and_the_reason_is_that_of_the_gauntlet():
    desk, result = asked(lambda desk: desk.evaluate(B), blocks=WEAK, champions=(A,))
    assert (result.promoted, result.passed, result.canonical_path) == (False, False, None)
    assert result.failure_reason is not None
    assert "games against random" in result.failure_reason
    assert set(result.win_rates) == {"random"}
    assert desk.learner.champion == A


def test_a_person_promotes_what_passes_also_without_auto_promote():
    assert result_of(A, auto_promote=False).promoted


def test_the_games_asked_for_are_the_least_of_the_gauntlet():
    desk, _ = asked(lambda desk: desk.evaluate(A, 77))
    (job,) = desk.consensus.state.jobs.finished_for_game(GAME, "gauntlet")
    assert job.task.kind == "gauntlet"
    assert (job.task.form.games, job.task.form.asked, job.priority) == (77, True, 90)


def test_a_net_that_has_passed_already_is_promoted_without_another_gauntlet():
    async def ask(desk: Desk) -> PromotionResult:
        await desk.do(AddNet(game=GAME, sha256=A, size_bytes=1, version=1, parent=None))
        await desk.do(QueueGauntlet(game=GAME, candidate=A, seed=1, form=GauntletOptions()))
        while desk.learner.nets[A].gauntlet is None:
            await desk.consensus.changed(desk.consensus.version, 5.0)
        return await desk.evaluate(A)

    desk, result = asked(ask, auto_promote=False)
    assert result.promoted
    assert set(result.win_rates) == {"random", "heuristic"}
    assert len(list(desk.consensus.state.jobs.finished_for_game(GAME, "gauntlet"))) == 1


def test_a_gauntlet_that_the_net_waits_for_is_waited_for_and_not_queued_twice():
    async def ask(desk: Desk) -> object:
        return await asyncio.gather(desk.evaluate(A), desk.evaluate(A))

    desk, results = asked(ask)
    assert [result.promoted for result in results] == [True, True]
    assert len(list(desk.consensus.state.jobs.finished_for_game(GAME, "gauntlet"))) == 1


def test_the_champion_itself_is_refused():
    result = result_of(A, champions=(A,))
    assert result.failure_reason == f"{A[:16]} is already champion"


def test_a_blocked_net_is_refused_with_its_reason():
    async def ask(desk: Desk) -> PromotionResult:
        await desk.do(RollBack(game=GAME, expected=B, to=A, trigger="manual", reason="it was weak"))
        return await desk.evaluate(B)

    _, result = asked(ask, champions=(A, B))
    assert result.failure_reason == f"{B[:16]} is blocked (it was weak); only a forced promotion can make it champion"


def test_a_halted_node_plays_no_gauntlet_and_says_so():
    async def ask(desk: Desk) -> PromotionResult:
        await desk.do(HaltAll(by="ada", reason="a break"))
        return await desk.evaluate(A)

    _, result = asked(ask, blocks=None)
    assert result.failure_reason == "cannot start a gauntlet because ada halted all jobs: resume them first"


def test_a_cancelled_gauntlet_is_the_failure_reason():
    async def ask(desk: Desk) -> PromotionResult:
        asking = asyncio.create_task(desk.evaluate(A))
        while not desk.consensus.state.jobs.active:
            await desk.consensus.changed(desk.consensus.version, 5.0)
        (name,) = desk.consensus.state.jobs.active
        await desk.do(Cancel(job=name, reason="nobody wants it"))
        return await asking

    _, result = asked(ask, blocks=None)
    assert (result.promoted, str(result.failure_reason).split(" ", 1)[1]) == (False, "cancelled: nobody wants it")


def test_when_the_champion_changes_meanwhile_the_net_is_not_promoted():
    added = AddNet(game=GAME, sha256=C, size_bytes=1, version=1, parent=None)
    faster = Promote(game=GAME, candidate=C, expected=A, how="manual", reason="faster")
    desk, result = asked(lambda desk: desk.evaluate(B), before=(added, faster), champions=(A,))
    assert not result.promoted
    assert "the champion changed during the gauntlet" in str(result.failure_reason)
    assert desk.learner.champion == C


def test_a_stored_gauntlet_that_cannot_be_read_for_a_minute_promotes_nobody():
    async def ask(desk: Desk) -> PromotionResult:
        desk.controller._read_result = GauntletState().read
        asking = asyncio.create_task(desk.evaluate(A))
        while not desk.controller._missing_since:
            await desk.consensus.changed(desk.consensus.version, 0.05)
        desk.now += FETCH_S
        return await asking

    desk, result = asked(ask)
    assert str(result.failure_reason).startswith("the gauntlet result cannot be read: there is no gauntlet")
    assert desk.learner.champion is None


def test_ringrift_skip_gauntlet_promotes_without_games_but_never_a_blocked_net():
    result = result_of(B, blocks=None, champions=(A,), skip_gauntlet=True)
    assert (result.promoted, result.passed, result.how, result.win_rates) == (True, False, "manual", {})

    async def ask(desk: Desk) -> PromotionResult:
        await desk.do(RollBack(game=GAME, expected=B, to=A, trigger="manual", reason="weak"))
        return await desk.evaluate(B)

    _, refused = asked(ask, blocks=None, champions=(A, B), skip_gauntlet=True)
    assert not refused.promoted


def test_wrong_wishes_are_errors():
    for ask, error in [
        (lambda desk: desk.promotion.evaluate_and_promote(A, "hex9", 2), RulesError),
        (lambda desk: desk.promotion.evaluate_and_promote(A, "hex8", 5), RulesError),
        (lambda desk: desk.promotion.evaluate_and_promote(A, "hex8", 2, 0), RulesError),
        (lambda desk: desk.promotion.force(A, "hex8", 2, "  "), RulesError),
        (lambda desk: desk.promotion.evaluate_and_promote("nowhere.pth", "hex8", 2), StorageError),
    ]:
        with pytest.raises(error):
            asked(ask, blocks=None)


# ---- force ----


def force(net: str, **more: object) -> tuple[Desk, PromotionResult]:
    desk, result = asked(lambda desk: desk.promotion.force(net, *WHERE, "I know it"), blocks=None, **more)  # type: ignore[arg-type]
    return desk, result


def test_a_forced_promotion_plays_nothing_and_keeps_its_reason():
    desk, result = force(B, champions=(A,))
    assert (result.promoted, result.how, result.passed, result.replaces) == (True, "manual", False, A)
    reign = desk.learner.current_reign
    assert reign is not None
    assert (reign.kind, reign.reason) == ("manual", "I know it")
    assert not desk.consensus.state.jobs.active


def test_force_promotes_a_blocked_net_and_ends_the_block():
    async def ask(desk: Desk) -> PromotionResult:
        await desk.do(RollBack(game=GAME, expected=B, to=A, trigger="manual", reason="weak"))
        return await desk.promotion.force(B, *WHERE, "it was not")

    desk, result = asked(ask, blocks=None, champions=(A, B))
    assert result.promoted
    assert desk.learner.blocked == {}


def test_force_does_not_promote_a_net_of_other_rules():
    async def ask(desk: Desk) -> PromotionResult:
        desk.intake.rules = "0" * 64
        return await desk.promotion.force(A, *WHERE, "why not")

    desk, result = asked(ask, blocks=None)
    assert not result.promoted
    assert "made for rules 0000000000000000" in str(result.failure_reason)
    assert desk.learner.champion is None


def test_the_champion_is_not_forced_again():
    _, result = force(A, champions=(A,))
    assert (result.promoted, result.failure_reason) == (False, f"{A[:16]} is already champion")


# ---- last_evaluation, plans ----


def test_last_evaluation_is_the_latest_verdict_whoever_asked_for_it():
    async def ask(desk: Desk) -> object:
        before = desk.promotion.last_evaluation
        await desk.evaluate(A)
        return before

    desk, before = asked(ask)
    assert before is None
    last = desk.promotion.last_evaluation
    assert last is not None
    assert (last.sha256, last.promoted, last.passed) == (A, True, True)


def test_a_plan_is_the_gauntlet_that_would_be_queued():
    desk, _ = asked(lambda desk: desk.evaluate(C, 60), champions=(A, B))
    (job,) = desk.consensus.state.jobs.finished_for_game(GAME, "gauntlet")
    world = GauntletState()
    world.force_promote(A, B)
    plan = plan_gauntlet(world.learner(), desk.settings, 60, desk.consensus.state.search_version)
    assert build_dry_run_job(plan, C, 1).task.model_copy(update={"seed": 0}) == job.task.model_copy(update={"seed": 0})


def test_more_games_than_the_settings_allow_at_most_raise_that_too():
    settings = Settings.model_validate({"evaluation": {"games": 10, "games_max": 20}})
    assert (manual_gauntlet_options(settings, None).games, manual_gauntlet_options(settings, None).games_max) == (
        10,
        20,
    )
    assert (manual_gauntlet_options(settings, 60).games, manual_gauntlet_options(settings, 60).games_max) == (60, 60)


# ---- tickets ----


def request(net: str, **more: object) -> PromotionRequest:
    return PromotionRequest.model_validate({"model_path": net, "board_type": "hex8", "num_players": 2, **more})


def test_a_ticket_names_its_net_and_is_found_by_its_number():
    async def ask(desk: Desk) -> object:
        ticket = await desk.promotion.submit(request(A, gauntlet_games=60))
        return (
            ticket,
            desk.promotion.find_ticket(ticket.number),
            list_tickets(desk.consensus.state, 10, desk.promotion.accepted_tickets(10)),
        )

    _, (ticket, found, everything) = asked(ask, blocks=None)
    assert ticket == found
    assert everything == (found,)
    assert (ticket.request.model_path, ticket.progress) == (A, TicketStatus.WORKING)
    assert (ticket.number, ticket.number > 10**9) == (ticket_number(A), True), "earlier leaders look up shorter numbers"


def test_a_request_that_is_submitted_again_is_joined():
    async def ask(desk: Desk) -> object:
        first = await desk.promotion.submit(request(A))
        for _ in range(REQUESTS_MAX):
            assert await desk.promotion.submit(request(A)) == first
        return first

    desk, _ = asked(ask, blocks=None)
    assert len(desk.consensus.state.jobs.active) == 1


async def held_up(desk: Desk, net: str) -> tuple[asyncio.Event, "asyncio.Task[PromotionTicket]"]:
    """Submit a net whose file is not read before the event is set."""
    read, goes_on = desk.intake.register, asyncio.Event()

    async def admit(model_path: str, key: ConfigKey) -> AdmittedNet:
        if model_path == net:
            await goes_on.wait()
        return await read(model_path, key)

    desk.intake.register = admit  # type: ignore[method-assign]
    asking = asyncio.create_task(desk.promotion.submit(request(net)))
    while desk.promotion.find_ticket(ticket_number(net)) is None:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0)
    return goes_on, asking


def test_a_forced_request_does_not_wait_for_a_net_that_is_being_read():
    async def ask(desk: Desk) -> object:
        _, slow = await held_up(desk, A)
        fast = await desk.promotion.submit(request(B, force=True, reason="now"))
        slow.cancel()
        return fast, desk.promotion.find_ticket(ticket_number(A))

    _, (fast, waiting) = asked(ask, blocks=None)
    assert fast.result.promoted
    assert waiting.progress is TicketStatus.WAITING


def test_a_request_that_an_earlier_leader_was_reading_is_left_to_the_present_one():
    async def ask(desk: Desk) -> None:
        goes_on, asking = await held_up(desk, A)
        desk.proposer._leadership = SimpleNamespace(epoch=2)
        goes_on.set()
        await asking

    desk, _ = asked(ask, blocks=None)
    assert desk.learner.nets == {}


def test_a_forced_request_takes_the_place_of_one_for_the_same_net():
    async def ask(desk: Desk) -> PromotionTicket:
        goes_on, _slow = await held_up(desk, A)
        forced = asyncio.create_task(desk.promotion.submit(request(A, force=True, reason="now")))
        while desk.promotion.find_ticket(ticket_number(A)).request.reason != "now":  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0)
        goes_on.set()
        return await forced

    desk, ticket = asked(ask, blocks=None)
    assert (ticket.result.promoted, ticket.result.how, desk.learner.judged) == (True, "manual", 0)


def test_a_net_that_cannot_be_read_is_the_error_of_its_request_until_another_node_leads():
    async def ask(desk: Desk) -> object:
        async def admit(*_: object) -> AdmittedNet:
            raise StorageError("it is damaged")

        desk.intake.register = admit  # type: ignore[method-assign]
        ticket = await desk.promotion.submit(request(A))
        desk.proposer._leadership = SimpleNamespace(epoch=2)
        return ticket, desk.promotion.find_ticket(ticket.number)

    _, (ticket, later) = asked(ask, blocks=None)
    assert (ticket.progress, ticket.result, ticket.error, later) == (TicketStatus.DONE, None, "it is damaged", None)


def test_a_broken_net_that_an_earlier_release_admitted_cannot_be_forced():
    async def ask(desk: Desk) -> PromotionTicket:
        await desk.do(AddNet(game=GAME, sha256=A, size_bytes=1, version=1, parent=None))
        desk.intake.broken = A
        return await desk.promotion.submit(request(A, force=True, reason="now"))

    desk, ticket = asked(ask, blocks=None)
    assert (ticket.error, desk.learner.champion) == ("its outputs overflow", None)


def test_too_many_requests_are_refused():
    async def ask(desk: Desk) -> None:
        nets = [f"{number:x}" * 64 for number in range(REQUESTS_MAX + 1)]
        desk.intake.locate_and_convert = lambda path, _key: asyncio.sleep(0, (Path(path), path))  # type: ignore[method-assign]
        for net in nets[:-1]:
            await desk.promotion.submit(request(net))
        with pytest.raises(BusyError, match="already waiting"):
            await desk.promotion.submit(request(nets[-1]))

    asked(ask, blocks=None)


def test_a_promotion_is_done_when_its_file_is_installed_or_does_not_come_in_time():
    async def ask(desk: Desk) -> object:
        desk.installer.is_computing = False
        early = await desk.promotion.submit(request(B, force=True, reason="now"))
        desk.now += 7.0
        return early, desk.promotion.find_ticket(early.number)

    _, (early, late) = asked(ask, blocks=None, distribution_timeout_seconds=7.0)
    assert (early.progress, early.result) == (TicketStatus.WORKING, None)
    assert (late.result.promoted, late.result.canonical_path) == (True, None)
    assert "not installed yet" in late.result.remark


def test_a_promotion_that_cannot_be_installed_fails_at_once():
    async def ask(desk: Desk) -> object:
        desk.installer.is_computing = False
        desk.installer.failure = "the disk is full"
        return await desk.promotion.submit(request(B, force=True, reason="now"))

    _, ticket = asked(ask, blocks=None)
    assert ticket.progress is TicketStatus.DONE
    assert (ticket.result.promoted, ticket.result.succeeded) == (True, False)
    assert ticket.result.failure_reason == "the disk is full"


@pytest.mark.parametrize(("parent", "sims"), [(A, 16), (C, 64)])
def test_of_submitted_nets_only_adapted_champions_are_tested_with_the_plans_short_search(parent, sims):
    cluster = StateBuilder("a")
    cluster.join(cores=1)
    cluster.force_promote(A)
    key = ConfigKey.parse("hexagonal_2p")
    cluster.do(AddNet(game=str(key), sha256="d" * 64, size_bytes=1, version=1, parent=None))
    cluster.do(build_bundled_promotion(cluster.learner(str(key)), "d" * 64))
    desk = Desk(build_settings(GAME, str(key)), cluster)
    net = asyncio.run(desk.intake.register(B, key)).model_copy(update={"parent": parent})
    command = desk.promotion._build_command(PromotionRequest.from_key(key, B), net)
    assert command.form.sims == sims


def start_desk(cluster, **promotion):
    """A desk over a built state, which runs until the test's loop closes."""
    desk = Desk(build_settings(promotion=promotion), State(cluster))
    desk.task = asyncio.create_task(desk.promotion.run(lambda: None))
    return desk


@pytest.mark.parametrize(
    ("rating", "is_late", "progress"),
    [
        ("queued", False, "working"),
        ("queued", True, "done"),
        ("running", True, "working"),
        ("failed", False, "done"),
        ("halted", False, "done"),
    ],
)
def test_a_promotion_waits_for_its_rating_only_while_that_can_be_expected(rating, is_late, progress):
    cluster = StateBuilder()
    cluster.add_champion(A)
    desk = Desk(Settings(), cluster, now=START + 1e5 * is_late)
    (job,) = cluster.apply_decision(RatingScheduler(desk.settings).decide(cluster.state, START, {A}))
    if rating == "running":
        cluster.start_job(job.id)
    elif rating == "failed":
        cluster.fail_job(job.id)
    elif rating == "halted":
        cluster.do(HaltAll(by="ada", reason=""))
    assert desk.promotion.find_ticket(ticket_number(A)).progress == progress


@pytest.mark.parametrize(("games", "is_outdated", "gauntlets"), [(None, False, 0), (60, False, 1), (None, True, 1)])
@threadless
async def test_a_refused_net_that_has_passed_plays_again_only_on_request_or_if_its_result_is_outdated(
    games, is_outdated, gauntlets
):
    cluster = GauntletState()
    result = cluster.examined(A)
    desk = start_desk(cluster)
    desk.controller.refused[result] = "unreadable"
    desk.controller.outdated = {result} if is_outdated else set()
    assert desk.promotion.find_ticket(ticket_number(A)).result.failure_reason == "unreadable"

    ticket = await desk.promotion.submit(request(A, gauntlet_games=games))
    assert (ticket.progress, len(cluster.state.jobs.active), loop_time()) == ("working", gauntlets, 0)


@threadless
async def test_a_known_net_is_validated_again_only_if_it_would_skip_its_gauntlet():
    cluster = StateBuilder()
    cluster.do(add_net_command(A))
    skipping = start_desk(cluster, skip_gauntlet=True)
    skipping.intake.broken = A
    assert skipping.promotion.find_ticket(ticket_number(A)) is None
    with pytest.raises(RingriftError, match="overflow"):
        await skipping.evaluate(A)

    desk = start_desk(cluster)
    desk.intake.broken = A
    assert (await desk.promotion.submit(request(A))).progress == "working"
    desk.intake.broken = B
    assert (await desk.promotion.force(B, *WHERE, "just validated")).promoted
    assert "already champion" in (await desk.promotion.force(B, *WHERE, "again")).failure_reason


@threadless
async def test_the_bundled_net_is_added_and_promoted_without_a_gauntlet():
    desk = start_desk(StateBuilder())
    await desk.promotion.promote_bundled_net(desk.learner, await desk.intake.register(A, None))
    assert (desk.learner.champion, desk.learner.current_reign.kind) == (A, "bundled")
