"""Manifests of shards without their arrays: what an index of shards reads."""

import hashlib
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from ringrift_core.blob_digest import BlobRef
from ringrift_core.game import Game
from ringrift_core.selfplay.shard_manifest import ShardCounts, ShardManifest
from tests.support.builders.played_games import shard_metadata

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


def manifest(
    number: int, *, games: int = 3, samples: int = 50, rules: str = Game.RULES_DIGEST, **head: Any
) -> ShardManifest:
    """The manifest of a shard that differs from those of other numbers, made so many minutes after noon."""
    digest = hashlib.sha256(str(number).encode()).hexdigest()
    key = head.pop("key", "hex8_2p")
    given = {"created_at": NOON + timedelta(minutes=number), "evaluations": 7, **head}
    counts = ShardCounts(games=games, plies=40 * games, decisions=30 * games, samples=samples)
    return ShardManifest(BlobRef(digest, 1000, digest), shard_metadata(key, **given), rules, counts)


def write_manifest(folder: Path, made: ShardManifest, name: str = "") -> Path:
    """Write a manifest where a shard's would be."""
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"{name or made.stem}.json"
    path.write_bytes(made.to_json())
    return path
