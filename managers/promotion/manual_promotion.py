"""ManualPromotion: records users' promotion requests in the replicated state.

    result = await pipeline.promotion.evaluate_and_promote("models/my_model.pth", "hex8", 2, gauntlet_games=50)

Once recorded, the net gets a gauntlet like any candidate, and any later leader can finish the request. Only a request
that is not recorded yet, or was refused, is known to this leader alone.
"""

import asyncio
from collections.abc import Callable
from itertools import islice

from managers.deciders.decision import failure_streak
from managers.deciders.learning.promotion_controller import PromotionController, build_promotion_context, passed_nets
from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.promotion.installer import ModelInstaller
from managers.promotion.net_importer import NetImporter
from managers.promotion.records import PromotionRequest, PromotionResult, PromotionTicket, TicketStatus
from managers.promotion.request_log import RequestLog
from managers.promotion.request_tickets import build_ticket, find_ticket_net, ticket_number
from managers.promotion.results import last_evaluation, manual_gauntlet_options
from managers.runtime.service import Beat
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import AddNet, Promote, QueueGauntlet
from managers.state.ports import BusyError, Consensus
from managers.state.proposer import Proposer
from managers.state.records.base import truncate
from managers.state.records.learners import Learner, NetStatus, Reign
from managers.state.records.tasks import GauntletTask, is_dry_run_gauntlet
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.errors import InvalidArgumentError, RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import PromotionPolicy
from ringrift_core.registry.checkpoint_import import AdmittedNet

REQUESTS_MAX = 8  # that are not done
REFUSED_MAX = 100  # that are remembered
ACCEPT_S = 2.0  # for a request to reach the state before its ticket is returned; reading a net may take longer
POLL_S = 1.0  # between two polls of a ticket while the state does not change
NOT_INSTALLED = "the net is now champion, but its file is not installed yet: check the status of the node"
SKIPPED = "promotion.skip_gauntlet (RINGRIFT_SKIP_GAUNTLET) is set"


class ManualPromotion:
    """The methods of the documented PromotionController that people call; `run` is a service of the node."""

    def __init__(
        self,
        consensus: Consensus[ClusterState, CommandResult],
        proposer: Proposer,
        importer: NetImporter,
        installer: ModelInstaller,
        controller: PromotionController,
        clock: Callable[[], float],
    ) -> None:
        """`proposer` writes as the leader, `controller` promotes what has passed, `clock` gives unix seconds."""
        self._consensus = consensus
        self._proposer = proposer
        self._importer = importer
        self._installer = installer
        self._controller = controller
        self._clock = clock
        self._queue: asyncio.Queue[tuple[PromotionTicket, asyncio.Future[None]]] = asyncio.Queue()  # `submit` bounds it
        self._lock = asyncio.Lock()
        self._tickets: dict[int, PromotionTicket] = {}
        self._epoch: int | None = None  # in which the tickets were taken
        self.log = RequestLog()
        self._epoch_start = 0  # the last position in the log before this epoch

    @property
    def last_evaluation(self) -> PromotionResult | None:
        """The latest gauntlet that was played to its end, whether or not a person requested it."""
        return last_evaluation(self._consensus.state)

    async def evaluate_and_promote(
        self, model_path: str, board_type: str, num_players: int, gauntlet_games: int | None = None
    ) -> PromotionResult:
        """Play a net's gauntlet and promote it if it passes; `gauntlet_games` is the minimum against each opponent.

        A net that has passed against the current champion plays no other gauntlet, unless `gauntlet_games` is given.
        """
        if gauntlet_games is not None and gauntlet_games < 1:
            raise InvalidArgumentError("a gauntlet must play at least one game against each opponent")
        key = ConfigKey(board_type, num_players)
        return await self.submit_and_wait(PromotionRequest.from_key(key, model_path, gauntlet_games=gauntlet_games))

    async def force(self, model_path: str, board_type: str, num_players: int, reason: str) -> PromotionResult:
        """Promote a net without a gauntlet, even a blocked one; InvalidArgumentError without a reason."""
        key = ConfigKey(board_type, num_players)
        return await self.submit_and_wait(PromotionRequest.from_key(key, model_path, force=True, reason=reason))

    async def submit_and_wait(self, request: PromotionRequest) -> PromotionResult:
        """Submit a request and wait for its result; RingriftError if there is none."""
        ticket = await self.submit(request)
        while ticket.progress is not TicketStatus.DONE:
            await self._consensus.changed(self._consensus.version, POLL_S)
            ticket = self.find_ticket(ticket.number) or await self.submit(request)
        if ticket.result is None:
            raise RingriftError(ticket.error)
        return ticket.result

    async def submit(self, request: PromotionRequest) -> PromotionTicket:
        """Submit a request to promote a net; one that is open already is only joined.

        InvalidArgumentError if it is invalid, StorageError if the file is missing, BusyError if REQUESTS_MAX are open.
        """
        if request.force and not request.reason.strip():
            raise InvalidArgumentError("a forced promotion needs a reason")
        _, sha256 = await self._importer.locate_and_convert(request.model_path, request.config_key)
        ticket = PromotionTicket(number=ticket_number(sha256), request=request)
        self._controller.requested.add(sha256)
        known = self.find_ticket(ticket.number)
        if known is not None and known.progress is not TicketStatus.DONE and not request.force:
            return self._with_public_number(known, await self.log.add(known, None))
        if self._count_open_requests() >= REQUESTS_MAX:
            raise BusyError(f"{REQUESTS_MAX} promotion requests are already waiting; try again when one has finished")
        self._local_tickets[ticket.number] = ticket
        entered = asyncio.get_running_loop().create_future()
        self._queue.put_nowait((ticket, entered))
        position = await self.log.add(ticket, known)
        await asyncio.wait({entered}, timeout=ACCEPT_S)
        return self._with_public_number(self.find_ticket(ticket.number) or ticket, position)

    @property
    def _local_tickets(self) -> dict[int, PromotionTicket]:
        """The requests that the state does not have, by number."""
        self._drop_pre_election_tickets()
        return self._tickets

    def _drop_pre_election_tickets(self) -> None:
        """Drop the requests from before an election: another leader may have taken newer ones for their nets."""
        if self._epoch != self._proposer.epoch:
            self._tickets, self._epoch = {}, self._proposer.epoch
            self._epoch_start = 0 if self._is_single_node else self.log.last_position

    def find_ticket(self, number: int) -> PromotionTicket | None:
        """The request with this number, or at this position among those that this node has accepted.

        None if this leader knows none: then it can be submitted again.
        """
        self._drop_pre_election_tickets()
        logged = self.log.accepted.get(self.log.latest_positions(self._epoch_start).get(number, number))
        if logged is None:
            current = self._current_ticket(number)
            return None if current is None else self.log.with_original_model_path(current, number)
        current = logged if logged.progress is TicketStatus.DONE else self._current_ticket(logged.number)
        return None if current is None else current.model_copy(update={"number": number, "request": logged.request})

    def accepted_tickets(self, most: int) -> dict[int, PromotionTicket]:
        """This leader's latest request for each net, by `ticket_number`, newest first; waiting or refused ones too."""
        self._drop_pre_election_tickets()
        return {
            number: self._with_public_number(ticket, position)
            for number, position in islice(self.log.latest_positions(self._epoch_start).items(), most)
            if (ticket := self.find_ticket(number)) is not None
        }

    def _with_public_number(self, ticket: PromotionTicket, position: int) -> PromotionTicket:
        """A ticket under its position, as programs of 0.1 expect, unless an election or a restart could reuse that."""
        is_stable = self._is_single_node and position <= self.log.saved_position
        return ticket.model_copy(update={"number": position}) if is_stable else ticket

    @property
    def _is_single_node(self) -> bool:
        return len(self._consensus.state.members) <= 1

    def _current_ticket(self, number: int) -> PromotionTicket | None:
        state = self._consensus.state
        local = self._local_tickets.get(number)
        found = find_ticket_net(state, number) if local is None else None
        if found is None:
            return local
        learner, net = found
        ticket = build_ticket(state, learner, net)
        if net.status is NetStatus.UNJUDGED and net.aborted is None:
            return None  # the leader before this one was lost when it had only added the net
        if ticket.result is not None:
            return self._pending_until_installed(ticket, ticket.result, learner)
        if net.status is NetStatus.PASSED and (reason := self._controller.refused.get(net.gauntlet or "")) is not None:
            return _refused_ticket(ticket, net.sha256, reason)
        return ticket if net.status is NetStatus.CANDIDATE or self._controller.is_user_submitted(state, net) else None

    async def run(self, beat: Beat) -> None:
        """Work on all requests at the same time, so that a forced one does not wait until another's net is read."""
        beat()
        async with asyncio.TaskGroup() as work:
            while True:
                work.create_task(self._process_request(*await self._queue.get()))

    # ---- recording requests in the state ----

    async def _process_request(self, ticket: PromotionTicket, entered: asyncio.Future[None]) -> None:
        """Record a request in the state, where its ticket is found from then on; one that is refused is kept here."""
        refused = None
        try:
            net = await self._importer.register(ticket.request.model_path, ticket.request.config_key)
            if self._needs_net_revalidation(ticket.request, net.sha256):
                await self._importer.revalidate(net.sha256, ticket.request.config_key)
            async with self._lock:  # so that two requests for a net have one gauntlet
                is_wanted = self._local_tickets.get(ticket.number) is ticket  # an election or a forced request drops it
                reason = await self._propose_request(ticket.request, net) if is_wanted else ""
            if reason:
                refused = _refused_ticket(ticket, net.sha256, reason)
        except RingriftError as error:
            refused = ticket.model_copy(update={"progress": TicketStatus.DONE, "error": truncate(str(error))})
        finally:
            if self._local_tickets.get(ticket.number) is ticket:
                del self._local_tickets[ticket.number]
                self._local_tickets.update({} if refused is None else {ticket.number: refused})
            for number in tuple(self._local_tickets)[:-REFUSED_MAX]:
                del self._local_tickets[number]
            if not entered.done():
                entered.set_result(None)

    def _needs_net_revalidation(self, request: PromotionRequest, sha256: str) -> bool:
        """Whether a net skips its gauntlet that has never played, and that 0.3.0 may have admitted unchecked."""
        learner = self._consensus.state.learner(str(request.config_key))
        skips_gauntlet = request.force or self._controller.settings.promotion.skip_gauntlet
        is_untried = sha256 in learner.nets and sha256 != learner.champion and learner.rating(sha256) is None
        return skips_gauntlet and is_untried

    async def _propose_request(self, request: PromotionRequest, net: AdmittedNet) -> str:
        """Propose the command for a request; returns why it is refused, or ""."""
        command = self._build_command(request, net)
        if isinstance(command, str):
            return command
        if net.sha256 not in self._consensus.state.learner(command.game).nets:
            await self._proposer.propose(AddNet(game=command.game, **net.model_dump(exclude={"rules_digest"})))
        response = await self._proposer.propose(command)
        return "" if response.accepted else response.reason

    def _build_command(self, request: PromotionRequest, net: AdmittedNet) -> QueueGauntlet | Promote | str:
        """The command for a request; otherwise why it is refused, or "" if the state has all that it needs."""
        state = self._consensus.state
        settings = self._controller.settings
        game = str(request.config_key)
        short = net.sha256[:16]
        learner = state.learner(game)
        if not request.force and net.sha256 == learner.champion:
            return f"{short} is already champion"
        if not request.force and net.sha256 in learner.blocked:
            return f"{short} is blocked ({learner.blocked[net.sha256]}); only a forced promotion can make it champion"
        if request.force or settings.promotion.skip_gauntlet:
            reason = request.reason if request.force else SKIPPED
            present = build_promotion_context(learner)
            forced = PromotionPolicy().force(request.config_key, net.sha256, net.rules_digest, present, reason)
            if not forced.promoted:
                return forced.reason
            expected = forced.replaces
            return Promote(game=game, candidate=net.sha256, expected=expected, how="manual", reason=forced.reason)
        if state.halt is not None:
            return f"cannot start a gauntlet because {state.halt.by} halted all jobs: resume them first"
        passed = next((it for it in passed_nets(learner) if it.sha256 == net.sha256), None)
        if passed is not None and request.gauntlet_games is None and passed.gauntlet not in self._controller.outdated:
            self._controller.refused.pop(passed.gauntlet or "", None)  # perhaps it can be read now
            return ""
        playing = (it.task for it in state.jobs.active_for_game(game, "gauntlet") if not is_dry_run_gauntlet(it.task))
        if any(isinstance(task, GauntletTask) and task.candidate == net.sha256 for task in playing):
            return ""
        seed = derive_seed(f"{settings.seed}/gauntlet/{net.sha256}", state.seq)
        options = manual_gauntlet_options(settings, request.gauntlet_games)
        return QueueGauntlet(game=game, candidate=net.sha256, seed=seed, form=options)

    # ---- tickets ----

    def _count_open_requests(self) -> int:
        tasks = (job.task for job in self._consensus.state.jobs.active.values())
        playing = sum(isinstance(task, GauntletTask) and task.form.asked for task in tasks)
        return playing + sum(it.progress is not TicketStatus.DONE for it in self._local_tickets.values())

    def _pending_until_installed(
        self, ticket: PromotionTicket, result: PromotionResult, learner: Learner
    ) -> PromotionTicket:
        """A finished ticket; a promotion counts as done only once it is installed here and rated, or is overdue."""
        reign = learner.current_reign
        if not result.promoted or reign is None or reign.sha256 != result.sha256:
            return ticket
        path = self._installer.path_if_installed(learner.game, reign.sha256)
        timeout_s = self._controller.settings.promotion.distribution_timeout_seconds
        is_recent = self._clock() - reign.at < timeout_s
        if (path is None and is_recent) or self._is_rating_expected(learner, reign, is_recent=is_recent):
            return ticket.model_copy(update={"progress": TicketStatus.WORKING, "result": None})
        where = {"canonical_path": path, "remark": NOT_INSTALLED if path is None else ""}
        return ticket.model_copy(update={"result": result.model_copy(update=where)})

    def _is_rating_expected(self, learner: Learner, reign: Reign, *, is_recent: bool) -> bool:
        """Whether the first rating of a net that has passed is running or about to; a forced net is rated later."""
        state = self._consensus.state
        if reign.kind != "gate" or learner.rating(reign.sha256) is not None or state.halt is not None:
            return False
        if any(job.started_at is not None for job in state.jobs.active_for_game(learner.game, "rating")):
            return True
        has_failed = failure_streak(state, learner.game, "rating").count > 0
        return is_recent and not has_failed and RatingScheduler(self._controller.settings).needs_rating(state, learner)


def _refused_ticket(ticket: PromotionTicket, sha256: str, reason: str) -> PromotionTicket:
    result = PromotionResult(game=str(ticket.request.config_key), promoted=False, sha256=sha256, failure_reason=reason)
    return ticket.model_copy(update={"progress": TicketStatus.DONE, "result": result})
