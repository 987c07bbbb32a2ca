"""AUDITS: on the leader, sends out the audits that AuditSchedule starts, and withdraws the guests that fail them."""

import asyncio
import logging
from collections.abc import Iterator

import numpy as np
from pydantic import ValidationError

from managers.deciders.audit_schedule import Audit, AuditResult, AuditSchedule
from managers.runtime.condition import Condition
from managers.runtime.condition_type import ConditionType
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from p2p.exchange.audits.auditor import AUDIT_S, Auditor
from p2p.exchange.node_files import NodeFiles
from p2p.net.node_calls import CallError

PASS_S = 5.0
CALL_S = AUDIT_S + 30
RESULT_BYTES_MAX = 10_000

logger = logging.getLogger(__name__)


class AuditCoordinator:
    """Drives the schedule. A new leader starts with an empty one, and finds the same faults again."""

    def __init__(self, files: NodeFiles, auditor: Auditor) -> None:
        self._files, self._node = files, files.node
        self._auditor = auditor
        self._schedule = AuditSchedule(np.random.default_rng())
        self.service = Service(name="AUDITS", run=self._run, progress_s=12 * PASS_S)

    @property
    def conditions(self) -> Iterator[Condition]:
        """That guests play without being verified."""
        if overdue := self._schedule.overdue(self._node.clock()):
            guest, others = min(overdue), f" and {len(overdue) - 1} more" if len(overdue) > 1 else ""
            remedy = f"{overdue[guest]}. To stop using them: ringrift-p2p nodes remove {guest} --with-results"
            text = f"the games of {guest}{others} are used without being verified"
            yield Condition(type=ConditionType.GAMES_UNVERIFIED, message=text, remedy=remedy, node=guest)

    def start_due(self, tasks: asyncio.TaskGroup) -> None:
        """Start the audits that are due, as tasks of a group."""
        alive, audited = frozenset[str](), set[str]()
        if self._node.leads:
            alive = self._files.alive().nodes
            audited = set(filter(self._files.policy.may_count, alive))
        for audit in self._schedule.start_due(self._node.state, alive, audited, self._node.clock()):
            tasks.create_task(self._carry_out(audit))

    async def _run(self, beat: Beat) -> None:
        async def run_pass() -> None:
            self.start_due(tasks)

        async with asyncio.TaskGroup() as tasks:
            await every(PASS_S, run_pass, timeout_s=CALL_S, beat=beat)

    async def _carry_out(self, audit: Audit) -> None:
        guest, result = audit.request.guest, AuditResult(error="its audit was interrupted")
        try:
            result = await self._request(audit)
        finally:
            fault = self._schedule.finish(audit, result, self._node.clock())
        level = logging.INFO if audit.request.is_confirmation or result.error else logging.DEBUG
        logger.log(level, "%s has audited %s: %s", audit.auditor, guest, result)
        if fault:
            logger.warning("withdrawing all games of %s: %s", guest, fault)
            await asyncio.to_thread(self._files.withdrawn.add, guest, fault)

    async def _request(self, audit: Audit) -> AuditResult:
        if audit.auditor == self._node.name:
            return await self._auditor.audit(audit.request)
        body = audit.request.model_dump_json().encode()
        try:
            content = await self._files.calls.ask(
                audit.auditor, "POST", "/cluster/audits", body, timeout_s=CALL_S, bytes_max=RESULT_BYTES_MAX
            )
            return AuditResult.model_validate_json(content)
        except CallError as error:
            return AuditResult(error=str(error))
        except ValidationError:
            return AuditResult(error=f"{audit.auditor} sent an invalid audit result")
