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
from managers.deciders.learning.recipe import current_plan
from managers.deciders.learning.starting_net import build_bundled_promotion, has_reigned_elsewhere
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
from managers.state.records.learners import SKIPPED_GAUNTLET, Learner, NetStatus, Reign
from managers.state.records.tasks import GauntletTask, is_dry_run_gauntlet
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.errors import InvalidArgumentError, RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import NEWEST_EXPERT
from ringrift_core.registry import PromotionPolicy
from ringrift_core.registry.checkpoint_import import AdmittedNet

REQUESTS_MAX = 8  # requests that may be open at the same time
REFUSED_MAX = 100  # refused requests that are remembered
ACCEPT_S = 2.0  # how long `submit` waits for a request to reach the state; reading a net may take longer
POLL_S = 1.0  # pause between two polls of a ticket while the state does not change
NOT_INSTALLED = "the net is now champion, but its file is not installed yet: check the status of the node"


class ManualPromotion:
    """Accepts users' promotion requests and reports their progress. `run` must be running as a service of the node."""

    def __init__(
        self,
        consensus: Consensus[ClusterState, CommandResult],
        proposer: Proposer,
        importer: NetImporter,
        installer: ModelInstaller,
        controller: PromotionController,
        clock: Callable[[], float],
    ) -> None:
        """Connect the collaborators.

        `proposer` writes as the leader, `controller` promotes nets that have passed, and `clock` returns Unix seconds.
        """
        self._consensus = consensus
        self._proposer = proposer
        self._importer = importer
        self._installer = installer
        self._controller = controller
        self._clock = clock
        self._queue: asyncio.Queue[tuple[PromotionTicket, asyncio.Future[None]]] = asyncio.Queue()  # `submit` bounds it
        self._lock = asyncio.Lock()
        self._tickets: dict[int, PromotionTicket] = {}
        self._epoch: int | None = None  # the epoch in which `_tickets` were accepted
        self.log = RequestLog()
        self._epoch_start = 0  # the last position in the log before this epoch

    @property
    def last_evaluation(self) -> PromotionResult | None:
        """The latest gauntlet that was played to its end, whether or not a person requested it."""
        return last_evaluation(self._consensus.state)

    async def evaluate_and_promote(
        self, model_path: str, board_type: str, num_players: int, gauntlet_games: int | None = None
    ) -> PromotionResult:
        """Play a net's gauntlet and promote it if it passes. `gauntlet_games` is the minimum against each opponent.

        A net that has passed against the current champion plays no other gauntlet, unless `gauntlet_games` is given.
        """
        if gauntlet_games is not None and gauntlet_games < 1:
            raise InvalidArgumentError("a gauntlet must play at least one game against each opponent")
        key = ConfigKey(board_type, num_players)
        return await self.submit_and_wait(PromotionRequest.from_key(key, model_path, gauntlet_games=gauntlet_games))

    async def force(self, model_path: str, board_type: str, num_players: int, reason: str) -> PromotionResult:
        """Promote a net without a gauntlet, even a blocked one. Raises InvalidArgumentError without a reason."""
        key = ConfigKey(board_type, num_players)
        return await self.submit_and_wait(PromotionRequest.from_key(key, model_path, force=True, reason=reason))

    async def promote_bundled_net(self, learner: Learner, net: AdmittedNet, name: str = NEWEST_EXPERT) -> None:
        """Make a registered bundled net champion. The state refuses that if the learner's champion has changed."""
        await self._add_net(learner.game, net)
        await self._proposer.propose(build_bundled_promotion(learner, net.sha256, name))

    async def submit_and_wait(self, request: PromotionRequest) -> PromotionResult:
        """Submit a request and wait for its result. Raises RingriftError if there is none."""
        ticket = await self.submit(request)
        while ticket.progress is not TicketStatus.DONE:
            await self._consensus.changed(self._consensus.version, POLL_S)
            ticket = self.find_ticket(ticket.number) or await self.submit(request)
        if ticket.result is None:
            raise RingriftError(ticket.error)
        return ticket.result

    async def submit(self, request: PromotionRequest) -> PromotionTicket:
        """Submit a request to promote a net, and return its ticket. An unforced request joins an open one for its net.

        Raises InvalidArgumentError if the request is invalid, StorageError if the file is missing, and BusyError if
        REQUESTS_MAX requests are open.
        """
        if request.force and not request.reason.strip():
            raise InvalidArgumentError("a forced promotion needs a reason")
        _, sha256 = await self._importer.locate_and_convert(request.model_path, request.config_key)
        ticket = PromotionTicket(number=ticket_number(sha256), request=request)
        self._controller.requested.add(sha256)

        earlier_ticket = self.find_ticket(ticket.number)
        if earlier_ticket is not None and earlier_ticket.progress is not TicketStatus.DONE and not request.force:
            position = await self.log.add(earlier_ticket, None)
            return self._with_public_number(earlier_ticket, position)
        if self._count_open_requests() >= REQUESTS_MAX:
            raise BusyError(f"{REQUESTS_MAX} promotion requests are already waiting; try again when one has finished")

        # Hand the request to `run`, and give it a moment to reach the state.
        self._local_tickets[ticket.number] = ticket
        completion = asyncio.get_running_loop().create_future()
        self._queue.put_nowait((ticket, completion))
        position = await self.log.add(ticket, earlier_ticket)
        await asyncio.wait({completion}, timeout=ACCEPT_S)
        return self._with_public_number(self.find_ticket(ticket.number) or ticket, position)

    @property
    def _local_tickets(self) -> dict[int, PromotionTicket]:
        """The requests that the state does not have, by number."""
        self._drop_pre_election_tickets()
        return self._tickets

    def _drop_pre_election_tickets(self) -> None:
        """Drop the requests from before an election: another leader may have taken newer ones for their nets."""
        if self._epoch != self._proposer.epoch:
            self._tickets = {}
            self._epoch = self._proposer.epoch
            self._epoch_start = 0 if self._is_single_node else self.log.last_position

    def find_ticket(self, number: int) -> PromotionTicket | None:
        """Find a request by its ticket number, or by its position among those that this node has accepted.

        Returns None if this leader does not know the request. It can then be submitted again.
        """
        self._drop_pre_election_tickets()

        # Translate a ticket number into its position in the log. Any other number is taken as a position.
        position = self.log.latest_positions(self._epoch_start).get(number, number)
        logged_ticket = self.log.accepted.get(position)
        if logged_ticket is None:
            ticket = self._current_ticket(number)
            return None if ticket is None else self.log.with_original_model_path(ticket, number)

        is_done = logged_ticket.progress is TicketStatus.DONE
        ticket = logged_ticket if is_done else self._current_ticket(logged_ticket.number)
        if ticket is None:
            return None
        return ticket.model_copy(update={"number": number, "request": logged_ticket.request})

    def accepted_tickets(self, most: int) -> dict[int, PromotionTicket]:
        """Return this leader's latest request for each of up to `most` nets, by ticket number, newest first.

        Waiting and refused requests are included.
        """
        self._drop_pre_election_tickets()
        tickets = {}
        for number, position in islice(self.log.latest_positions(self._epoch_start).items(), most):
            ticket = self.find_ticket(number)
            if ticket is not None:
                tickets[number] = self._with_public_number(ticket, position)
        return tickets

    def _with_public_number(self, ticket: PromotionTicket, position: int) -> PromotionTicket:
        """Renumber a ticket by its position, unless that number could be reused.

        An election could reuse it, and so could a restart if the position is not saved.
        """
        is_stable = self._is_single_node and position <= self.log.saved_position
        return ticket.model_copy(update={"number": position}) if is_stable else ticket

    @property
    def _is_single_node(self) -> bool:
        return len(self._consensus.state.members) <= 1

    def _current_ticket(self, number: int) -> PromotionTicket | None:
        """Return a ticket from this leader's memory, or else from the state. Returns None if neither has it."""
        state = self._consensus.state
        local_ticket = self._local_tickets.get(number)
        if local_ticket is not None:
            return local_ticket
        learner_and_net = find_ticket_net(state, number)
        if learner_and_net is None:
            return None

        learner, net = learner_and_net
        ticket = build_ticket(state, learner, net)
        if net.status is NetStatus.UNJUDGED and net.aborted is None:
            return None  # the net was added, but no leader has queued its gauntlet
        if ticket.result is not None:
            return self._pending_until_installed(ticket, ticket.result, learner)
        refusal = self._controller.refused.get(net.gauntlet or "")
        if net.status is NetStatus.PASSED and refusal is not None:
            return _refused_ticket(ticket, net.sha256, refusal)
        return ticket if net.status is NetStatus.CANDIDATE or self._controller.is_user_submitted(state, net) else None

    async def run(self, beat: Beat) -> None:
        """Work on all requests at the same time, so that a forced one does not wait until another's net is read."""
        beat()
        async with asyncio.TaskGroup() as group:
            while True:
                ticket, completion = await self._queue.get()
                group.create_task(self._process_request(ticket, completion))

    # ---- recording requests in the state ----

    async def _process_request(self, ticket: PromotionTicket, completion: asyncio.Future[None]) -> None:
        """Record a request in the state, where its ticket is found from then on. A refused request stays in memory."""
        refusal = None
        try:
            net = await self._importer.register(ticket.request.model_path, ticket.request.config_key)
            if self._needs_net_revalidation(ticket.request, net.sha256):
                await self._importer.revalidate(net.sha256, ticket.request.config_key)
            async with self._lock:  # so that two requests for a net have one gauntlet
                # An election or a later forced request may have dropped this ticket meanwhile.
                is_wanted = self._local_tickets.get(ticket.number) is ticket
                reason = await self._propose_request(ticket.request, net) if is_wanted else ""
            if reason:
                refusal = _refused_ticket(ticket, net.sha256, reason)
        except RingriftError as error:
            refusal = ticket.model_copy(update={"progress": TicketStatus.DONE, "error": truncate(str(error))})
        finally:
            if self._local_tickets.get(ticket.number) is ticket:
                del self._local_tickets[ticket.number]
                if refusal is not None:
                    self._local_tickets[ticket.number] = refusal
            for number in tuple(self._local_tickets)[:-REFUSED_MAX]:
                del self._local_tickets[number]
            if not completion.done():
                completion.set_result(None)

    def _needs_net_revalidation(self, request: PromotionRequest, sha256: str) -> bool:
        """Whether a known net would become champion without ever having played.

        Such a net is validated again, because its record does not prove that its file was ever checked.
        """
        learner = self._consensus.state.learner(str(request.config_key))
        skips_gauntlet = request.force or self._controller.settings.promotion.skip_gauntlet
        is_untried = sha256 in learner.nets and sha256 != learner.champion and learner.rating(sha256) is None
        return skips_gauntlet and is_untried

    async def _propose_request(self, request: PromotionRequest, net: AdmittedNet) -> str:
        """Propose the command for a request. Returns the reason if the request is refused, and "" otherwise."""
        command = self._build_command(request, net)
        if isinstance(command, str):
            return command
        await self._add_net(command.game, net)
        response = await self._proposer.propose(command)
        return "" if response.accepted else response.reason

    async def _add_net(self, game: str, net: AdmittedNet) -> None:
        if net.sha256 not in self._consensus.state.learner(game).nets:
            await self._proposer.propose(AddNet(game=game, **net.model_dump(exclude={"rules_digest"})))

    def _build_command(self, request: PromotionRequest, net: AdmittedNet) -> QueueGauntlet | Promote | str:
        """Build the command that carries out a request.

        Returns a string if there is nothing to propose: the reason for a refusal, or "" if the net is already on its
        way.
        """
        state = self._consensus.state
        settings = self._controller.settings
        game = str(request.config_key)
        digest = net.sha256[:16]
        learner = state.learner(game)
        if not request.force and net.sha256 == learner.champion:
            return f"{digest} is already champion"
        if not request.force and net.sha256 in learner.blocked:
            return f"{digest} is blocked ({learner.blocked[net.sha256]}); only a forced promotion can make it champion"

        # Promote without a gauntlet.
        if request.force or settings.promotion.skip_gauntlet:
            reason = request.reason if request.force else SKIPPED_GAUNTLET
            context = build_promotion_context(learner)
            decision = PromotionPolicy().force(request.config_key, net.sha256, net.rules_digest, context, reason)
            if not decision.promoted:
                return decision.reason
            return Promote(
                game=game, candidate=net.sha256, expected=decision.replaces, how="manual", reason=decision.reason
            )

        # Queue a gauntlet, unless the net has passed one or is playing one.
        if state.halt is not None:
            return f"cannot start a gauntlet because {state.halt.by} halted all jobs: resume them first"
        passed_net = next((record for record in passed_nets(learner) if record.sha256 == net.sha256), None)
        if (
            passed_net is not None
            and request.gauntlet_games is None
            and passed_net.gauntlet not in self._controller.outdated
        ):
            self._controller.refused.pop(passed_net.gauntlet or "", None)  # its stored gauntlet may be readable now
            return ""
        tasks = (job.task for job in state.jobs.active_for_game(game, "gauntlet") if not is_dry_run_gauntlet(job.task))
        if any(isinstance(task, GauntletTask) and task.candidate == net.sha256 for task in tasks):
            return ""
        seed = derive_seed(f"{settings.seed}/gauntlet/{net.sha256}", state.seq)
        options = manual_gauntlet_options(settings, request.gauntlet_games)
        if has_reigned_elsewhere(state, game, net.parent):  # the cluster submits adapted champions by itself
            options = options.model_copy(update={"sims": current_plan(state, settings, game).test_sims.value})
        return QueueGauntlet(game=game, candidate=net.sha256, seed=seed, form=options)

    # ---- tickets ----

    def _count_open_requests(self) -> int:
        tasks = (job.task for job in self._consensus.state.jobs.active.values())
        gauntlet_count = sum(isinstance(task, GauntletTask) and task.form.asked for task in tasks)
        return gauntlet_count + sum(ticket.progress is not TicketStatus.DONE for ticket in self._local_tickets.values())

    def _pending_until_installed(
        self, ticket: PromotionTicket, result: PromotionResult, learner: Learner
    ) -> PromotionTicket:
        """Show a finished promotion as still working until its net is installed here and rated, or that is overdue."""
        reign = learner.current_reign
        if not result.promoted or reign is None or reign.sha256 != result.sha256:
            return ticket

        if (failure := self._installer.describe_failure(learner.game, reign.sha256)) is not None:
            return ticket.model_copy(update={"result": result.model_copy(update={"failure_reason": failure})})

        path = self._installer.path_if_installed(learner.game, reign.sha256)
        timeout_s = self._controller.settings.promotion.distribution_timeout_seconds
        is_recent = self._clock() - reign.at < timeout_s
        if (path is None and is_recent) or self._is_rating_expected(learner, reign, is_recent=is_recent):
            return ticket.model_copy(update={"progress": TicketStatus.WORKING, "result": None})
        install_fields = {"canonical_path": path, "remark": NOT_INSTALLED if path is None else ""}
        return ticket.model_copy(update={"result": result.model_copy(update=install_fields)})

    def _is_rating_expected(self, learner: Learner, reign: Reign, *, is_recent: bool) -> bool:
        """Whether the first rating of a net that has passed is running or about to. A forced net is rated later."""
        state = self._consensus.state
        if reign.kind != "gate" or learner.rating(reign.sha256) is not None or state.halt is not None:
            return False
        if any(job.started_at is not None for job in state.jobs.active_for_game(learner.game, "rating")):
            return True
        has_failed = failure_streak(state, learner.game, "rating").count > 0
        return is_recent and not has_failed and RatingScheduler(self._controller.settings).needs_rating(learner)


def _refused_ticket(ticket: PromotionTicket, sha256: str, reason: str) -> PromotionTicket:
    result = PromotionResult(game=str(ticket.request.config_key), promoted=False, sha256=sha256, failure_reason=reason)
    return ticket.model_copy(update={"progress": TicketStatus.DONE, "result": result})
