"""Rebuilds the missing conditions of a status. Only this module turns `findings` and `waits` back into conditions.

Nodes before 0.4.0 send only `findings` and `waits`. Commands need this only for a node that has no summary.
"""

from collections.abc import Iterable, Iterator

from managers.report.diagnostics.problems import derive_conditions
from managers.report.status_lists import CANONICAL, FINDING_KINDS, FindingRow, WaitReasonRow
from managers.report.status_records import NodeStatus
from managers.runtime.condition import Condition, ConditionType, dedupe_conditions
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY


def restore_conditions(status: NodeStatus) -> NodeStatus:
    """Return a status of any release with every condition that its other fields imply."""
    return status.model_copy(update={"conditions": tuple(list_conditions(status))})


def list_conditions(status: NodeStatus) -> list[Condition]:
    """List the reported and the implied conditions of a status, the most severe first."""
    reported = status.conditions or findings_to_conditions(status.findings, status.node_id)
    stuck_work = [_stuck_wait_to_condition(row) for row in status.waits if row.is_trouble]
    return dedupe_conditions((*reported, *derive_conditions(status, stuck_work)))


def findings_to_conditions(rows: Iterable[FindingRow], node: str) -> Iterator[Condition]:
    """Convert the `findings` that `node` reported to conditions."""
    types = {kind: condition_type for condition_type, kind in FINDING_KINDS.items()}
    for index, row in enumerate(rows):
        is_net_file = row.what in CANONICAL
        yield Condition(
            type=ConditionType.CHAMPION_NOT_INSTALLED if is_net_file else types.get(row.what, ConditionType.UNKNOWN),
            reason=row.what.title() if is_net_file else "",
            message=row.text,
            remedy=row.advice,
            node=node if is_net_file else row.node,
            game=row.game,
            subject=str(index),
        )


def _stuck_wait_to_condition(row: WaitReasonRow) -> Condition:
    reason = INSUFFICIENT_MEMORY if row.lacks_memory else ""
    return Condition(type=ConditionType.WORK_STUCK, reason=reason, message=row.why, game=row.game, subject=row.what)
