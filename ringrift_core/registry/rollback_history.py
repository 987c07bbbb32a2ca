"""Writes the history of rollbacks to a JSON file for users: `jq '.[0:5]' data/rollback_history.json` shows the newest.

The file is rewritten from the events whenever one is added, so a lost or damaged file does no harm.
"""

import json
from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path
from typing import Annotated

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, TypeAdapter, ValidationError, field_validator

from ringrift_core.errors import StorageError
from ringrift_core.records.result_files import Digest
from ringrift_core.registry.rollback_policy import Trigger
from ringrift_core.storage import exists, fsync_folder, make_folder, read_bounded, write_atomic

ENTRIES_MAX = 1000  # only the newest events are written; the log that they come from has all
BYTES_MAX = 1 << 24


class RollbackEvent(BaseModel):
    """An attempted rollback. Invalid values raise pydantic's ValidationError, which is a ValueError."""

    model_config = ConfigDict(frozen=True, strict=True, extra="forbid", allow_inf_nan=False)

    model_id: Annotated[str, Field(min_length=1, max_length=200)]  # the configuration, such as square8_2p
    from_version: Annotated[int, Field(ge=1)]
    from_sha256: Digest
    to_version: Annotated[int, Field(ge=1)]
    to_sha256: Digest
    reason: Annotated[str, Field(min_length=1, max_length=2000)]
    trigger: Trigger
    metrics_before: dict[str, float | None] = {}
    metrics_after: dict[str, float | None] = {}
    timestamp: AwareDatetime
    success: bool

    @field_validator("reason", "model_id")
    @classmethod
    def _require_utf8(cls, value: str) -> str:
        value.encode()
        return value


_ENTRIES = TypeAdapter(tuple[RollbackEvent, ...])


def format_history_json(events: Iterable[RollbackEvent]) -> str:
    """Format the newest events as a JSON array, newest first. At equal times, later events count as newer."""
    ordered = sorted(enumerate(events), key=lambda pair: (pair[1].timestamp, pair[0]), reverse=True)
    entries = [event.model_dump(mode="json") for _, event in ordered[:ENTRIES_MAX]]
    return json.dumps(entries, indent=2, allow_nan=False) + "\n"


def write_history(path: Path, events: Iterable[RollbackEvent]) -> None:
    """Replace the file atomically."""
    content = format_history_json(events).encode()
    make_folder(path.parent)
    write_atomic(path, content)
    fsync_folder(path.parent)


def read_history(path: Path) -> tuple[RollbackEvent, ...]:
    """Read the events, newest first, or return () if the file is missing. Raises StorageError if it is invalid."""
    if not exists(path):
        return ()
    try:
        events = _ENTRIES.validate_json(read_bounded(path, BYTES_MAX))
    except ValidationError as error:
        first_error = error.errors()[0]
        location = ".".join(map(str, first_error["loc"]))
        raise StorageError(
            f"not a valid rollback history: {location}: {first_error['msg']}; delete it to have it rebuilt", path=path
        ) from None
    if any(newer.timestamp < older.timestamp for newer, older in pairwise(events)):
        raise StorageError(
            "invalid rollback history: not sorted newest first; delete it to have it rebuilt from the events", path=path
        )
    return events
