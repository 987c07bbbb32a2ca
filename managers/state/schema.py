"""Schema versions of the replicated state, and which version a field or a record needs.

    class Member(StateRecord):
        zone: str = field_added_in_schema(3, "")

Nodes reject what they do not know, so a cluster uses a version only after its operator has finalized the upgrade
(docs/design/state.md).
"""

from collections.abc import Mapping
from functools import cache
from typing import Any

from pydantic import BaseModel, Field

from managers.state import schema_header
from ringrift_core.errors import RingriftError

SCHEMA_NEWEST = schema_header.SCHEMA_NEWEST
BUNDLED_START_SCHEMA = 3  # the first schema in which a game can start from its bundled net
VERDICT_SCHEMA = 4  # the first schema with strangers, repeated ratings and the start of a rental
NO_NET_SCHEMA = 3  # releases that support this schema also know the matchup against the search without a net
RECIPE_SCHEMA = 4  # the first schema with the window of a run, the simulations of a gauntlet, and final tests
SINCE_KEY = "x-since-schema"
FINALIZE_COMMAND = "ringrift-p2p upgrade finalize"
FINALIZE_HINT = (
    f"All members support state schema {SCHEMA_NEWEST}. Once you no longer need to go back to the earlier release, run "
    f"`{FINALIZE_COMMAND}`."
)


class NotFinalizedError(RingriftError):
    """A feature needs a newer schema than the cluster uses."""

    def __init__(self, feature: str, needed: int, current: int, alternative: str = "") -> None:
        super().__init__(
            f"{feature} needs state schema {needed}, but this cluster uses schema {current}: "
            f"upgrade all nodes, then run `{FINALIZE_COMMAND}`" + (f"; or {alternative}" if alternative else "")
        )


def require_schema(current: int, needed: int, feature: str) -> None:
    """Raise NotFinalizedError unless the cluster's schema is new enough. `feature` is named in the message."""
    if current < needed:
        raise NotFinalizedError(feature, needed, current)


def field_added_in_schema(version: int, default: object) -> Any:  # noqa: ANN401 - like `Field`, it stands for a value of any type
    """Declare a field that a schema version adds. At its default, which must never change, it is not written."""
    return Field(default=default, exclude_if=lambda value: value == default, json_schema_extra={SINCE_KEY: version})


def required_schema(value: object) -> int:
    """Return the oldest schema version that can express a parsed value: its records, and the fields that are set."""
    if isinstance(value, BaseModel):
        versions = _field_versions(type(value))
        fields = (max(versions.get(name, 1), required_schema(getattr(value, name))) for name in value.model_fields_set)
        return max((getattr(type(value), "SINCE", 1), *fields))
    if isinstance(value, tuple | dict):
        return max(map(required_schema, value.values() if isinstance(value, dict) else value), default=1)
    return 1


@cache
def _field_versions(record_type: type[BaseModel]) -> Mapping[str, int]:
    versions = {}
    for name, field in record_type.model_fields.items():
        extra = field.json_schema_extra
        version = extra.get(SINCE_KEY) if isinstance(extra, dict) else None
        if isinstance(version, int):
            versions[name] = version
    return versions
