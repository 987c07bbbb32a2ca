"""Requests that the web game's own client sent (MIT, commit 2aa9f89b), and how its callers compare moves.

`accepted` is the list of moves that the caller would play, and `valid` the expected verdict on a move.
"""

import gzip
import json
from pathlib import Path

RECORDS = list(map(json.loads, gzip.decompress(Path(__file__).with_suffix(".jsonl.gz").read_bytes()).splitlines()))
MOVE_RECORDS = [record for record in RECORDS if record["route"] == "/ai/move"]


def expects_null(record: dict) -> bool:
    """The sandbox lists recovery moves, but throws an error when it plays one."""
    return record["caller"] == "sandbox" and "recovery" in record["kind"]


def move_key(move: dict, caller: str) -> str:
    """The fields that a caller compares with its own list."""
    fields = [move.get(name, "absent") for name in ("type", "player", "from", "to", "captureTarget", "placementCount")]
    if caller == "sandbox":
        fields += [move.get(name, "absent") for name in ("eliminationContext", "eliminationFromStack")]
        fields += [move.get(name, []) for name in ("formedLines", "collapsedMarkers", "disconnectedRegions")]
    return json.dumps(fields, sort_keys=True)


def accepted_keys(record: dict) -> set[str]:
    return {move_key(move, record["caller"]) for move in record["accepted"]}
