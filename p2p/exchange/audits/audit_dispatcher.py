"""AUDITS: on the leader, sends out the audits that AuditSchedule starts, and withdraws the guests that fail them."""

import asyncio
import logging
from collections.abc import Iterator

import numpy as np
from pydantic import ValidationError

from managers.audit.schedule import AuditAssignment, AuditResult, AuditSchedule
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.duties import DutySpec
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.records.learners import SelfplayCount
from p2p.exchange.audits.auditor import AUDIT_S, Auditor
from p2p.exchange.context import FileExchangeContext
from p2p.transport.client.signed_calls import CallError

PASS_S = 5.0
CALL_S = AUDIT_S + 30
RESULT_BYTES_MAX = 10_000
NO_GAMES = SelfplayCount()
# Verification counts as stalled after this long without checking any games. The deadline for one guest is longer.
DEADLINE_S = 1500.0
VERIFICATION = DutySpec(
    "verification",
    ConditionType.VERIFICATION_STALLED,
    "Verification of guests' games",
    "They are used unverified. Check that the guests can be reached, and see the audits in logs/coordination.log.",
)

logger = logging.getLogger(__name__)


class AuditDispatcher:
    """Runs the audit schedule. A new leader starts with an empty schedule, and has to find the same faults again."""

    def __init__(self, files: FileExchangeContext, auditor: Auditor) -> None:
        self._files = files
        self._node = files.node
        self._auditor = auditor
        self._schedule = AuditSchedule(np.random.default_rng())
        self._alarm = asyncio.Event()  # starts a confirmation without waiting for the next pass
        self._verified_at = 0.0  # the start of the latest audit that checked games
        self._scheduled_at = self._node.clock()
        self._duty = self._node.duties.register(VERIFICATION, DEADLINE_S, is_pending=self._has_unverified_games)
        self.service = Service(name="AUDITS", run=self._run, progress_s=12 * PASS_S)

    @property
    def conditions(self) -> Iterator[Condition]:
        """A condition if the audits of any guest are overdue."""
        if self._duty.is_unhealthy:  # the duty has its own condition
            return
        overdue = self._schedule.overdue_guests(self._scheduled_at)
        if overdue:
            guest = min(overdue)
            others = f" and {len(overdue) - 1} more" if len(overdue) > 1 else ""
            remedy = f"{overdue[guest]}. To stop using them: ringrift nodes remove {guest} --with-results"
            text = f"the games of {guest}{others} are used without being verified"
            yield Condition(type=ConditionType.GAMES_UNVERIFIED, message=text, remedy=remedy, node=guest)

    def _has_unverified_games(self) -> bool:
        state = self._node.state
        return self._node.is_leader and any(
            state.learner(job.game).data.get(job.node, NO_GAMES).newest_at > self._verified_at
            for job in state.jobs.active.values()
            if job.kind == "selfplay" and job.node is not None and self._files.policy.may_report_game_count(job.node)
        )

    def start_due_audits(self, tasks: asyncio.TaskGroup) -> None:
        """Start the audits that are due, as tasks of a group."""
        self._scheduled_at = self._node.clock()
        alive = frozenset[str]()
        audited = set[str]()
        if self._node.is_leader:
            alive = self._files.live_nodes().nodes
            audited = set(filter(self._files.policy.may_report_game_count, alive))
        for audit in self._schedule.start_due_audits(self._node.state, alive, audited, self._node.clock()):
            tasks.create_task(self._run_and_record_audit(audit))

    async def _run(self, beat: Beat) -> None:
        async def run_pass() -> None:
            # If this pass is late, postpone the deadlines, so that the delay does not count against the guests.
            stalled_s = max(0.0, self._node.clock() - self._scheduled_at - 2 * PASS_S)
            self._schedule.extend_deadlines(stalled_s)
            self.start_due_audits(tasks)

        async with asyncio.TaskGroup() as tasks:
            await every(PASS_S, run_pass, timeout_s=CALL_S, beat=beat, wake=self._alarm)

    async def _run_and_record_audit(self, audit: AuditAssignment) -> None:
        guest = audit.request.guest
        result = AuditResult(error="its audit was interrupted")
        try:
            result = await self._request_audit(audit)
        finally:
            fault = self._schedule.record_result(audit, result, self._node.clock())

        if result.compared.rows or result.invalid:
            if self._schedule.has_open_alarm(guest):
                self._alarm.set()
            self._verified_at = audit.started_at
            self._duty.record_success()
        elif result.error:
            self._duty.record_failure(result.error)
        level = logging.INFO if audit.request.is_confirmation or result.error else logging.DEBUG
        logger.log(level, "%s has audited %s: %s", audit.auditor, guest, result)
        if fault:
            logger.warning("withdrawing all games of %s: %s", guest, fault)
            await self._files.withdrawn.withdraw(guest, fault)

    async def _request_audit(self, audit: AuditAssignment) -> AuditResult:
        if audit.auditor == self._node.name:
            return await self._auditor.audit(audit.request)
        body = audit.request.model_dump_json().encode()
        try:
            content = await self._files.calls.request(
                audit.auditor, "POST", "/cluster/audits", body, timeout_s=CALL_S, bytes_max=RESULT_BYTES_MAX
            )
            return AuditResult.model_validate_json(content)
        except CallError as error:
            return AuditResult(error=str(error))
        except ValidationError:
            return AuditResult(error=f"{audit.auditor} sent an invalid audit result")
