"""The jobs that nodes of an earlier release must not get while an upgrade is under way (docs/design/upgrades.md)."""

from collections.abc import Callable, Mapping

from managers.state.records.tasks import GauntletPartTask, GauntletTask, Task
from managers.state.schema import NO_NET_SCHEMA

CANNOT_TEST_FIRST_CHAMPION = "its release is too old to test a first champion, so upgrade RingRift there"

GetNodeSchemas = Callable[[], Mapping[str, int]]  # the newest schema that each node supports, where that is known


def is_first_gauntlet(task: Task) -> bool:
    """Whether a task is a gauntlet without a champion, or a part of one."""
    gauntlet = task.of if isinstance(task, GauntletPartTask) else task
    return isinstance(gauntlet, GauntletTask) and gauntlet.champion is None


def find_too_old_nodes(task: Task, node_schemas: Mapping[str, int]) -> dict[str, str]:
    """The nodes whose release cannot do a task, each with the cause and the remedy."""
    if not is_first_gauntlet(task):
        return {}
    return {node: CANNOT_TEST_FIRST_CHAMPION for node, schema in node_schemas.items() if schema < NO_NET_SCHEMA}
