"""Which versioned experts all nodes of a cluster know. A node of an earlier release takes a later name for a file."""

from ringrift_core.players.ladder import list_rated_experts
from ringrift_core.players.names import EXPERT_V1, EXPERT_V2, EXPERT_V3, EXPERT_V4

EXPERT_SCHEMAS = {EXPERT_V1: 1, EXPERT_V2: 3, EXPERT_V3: 3, EXPERT_V4: 4}  # the first schema that may use each name


def list_known_experts(game: str, schema: int) -> list[str]:
    """List the rated experts of a game that a cluster may use, the oldest first. The last is its bundled net."""
    return [name for name in list_rated_experts(game) if EXPERT_SCHEMAS[name] <= schema]
