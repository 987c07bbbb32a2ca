"""Reads the schema version from encoded commands and snapshots without decoding them.

Logs use it to lock out releases that would misread them (docs/design/upgrades.md). The raft process imports this file,
so it must not load pydantic.
"""

import json
import re

from ringrift_core.errors import StorageError

SCHEMA_NEWEST = 4
SNAPSHOT_START = re.compile(rb'\{"form":"ringrift\.state/([0-9]{1,6})"')
FINALIZE_KIND = b'"kind":"finalize"'


class SchemaTooNewError(StorageError):
    """The state was finalized by a later release."""

    def __init__(self, subject: str, schema: int) -> None:
        super().__init__(
            f"{subject} uses state schema {schema}, but this release supports up to {SCHEMA_NEWEST}: upgrade RingRift "
            "on this machine and keep the data as it is"
        )


def read_snapshot_schema(snapshot: bytes) -> int:
    """The schema of a snapshot; 1 for bytes that name none."""
    match = SNAPSHOT_START.match(snapshot)
    return 1 if match is None else int(match[1])


def read_finalize_target(command: bytes) -> int:
    """The schema to which a `finalize` command raises the state; 1 for all other bytes."""
    if FINALIZE_KIND not in command:
        return 1
    try:
        fields = json.loads(command)
    except ValueError, RecursionError:
        return 1
    match fields:
        case {"body": {"kind": "finalize", "schema_version": int(schema)}}:
            return schema
    return 1
