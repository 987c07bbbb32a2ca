"""Manifests: what is written is read, and whatever is not a manifest is refused with the place."""

import json
from datetime import UTC, datetime, timedelta, timezone

import pytest

from ringrift_core.blob_digest import BlobRef
from ringrift_core.errors import StorageError
from ringrift_core.game import Game
from ringrift_core.selfplay.shard_manifest import ShardCounts, ShardManifest
from tests.support.builders.played_games import shard_metadata

PLAYER = {"name": "net", "sha256": "a" * 64}
PART = {"stem": "a" * 16, "games": 1, "samples": 2, "evaluations": 0}


def manifest(**head) -> ShardManifest:
    return ShardManifest(BlobRef.from_bytes(b"x"), shard_metadata(**head), Game.RULES_DIGEST, ShardCounts(1, 2, 3, 4))


def test_what_is_written_is_read_again():
    assert ShardManifest.parse(manifest().to_json()) == manifest()
    assert manifest().stem == BlobRef.from_bytes(b"x").sha256[:16]
    elsewhere = datetime(2026, 1, 31, 14, tzinfo=timezone(timedelta(hours=2)))
    assert ShardManifest.parse(manifest(created_at=elsewhere).to_json()).header.created_at == datetime(
        2026, 1, 31, 12, tzinfo=UTC
    )


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "not JSON"),
        (b"\xff\xfe", "not JSON"),
        (b"[" * 100_000, "not JSON"),
        (b'{"schema": NaN}', "NaN is not valid JSON"),
        (b"9" * 5000, "not JSON"),
        (b"[]", "not a shard manifest"),
        (b'{"schema": "other"}', "not a shard manifest"),
    ],
)
def test_what_is_no_manifest_is_refused(content, message):
    with pytest.raises(StorageError, match=message):
        ShardManifest.parse(content)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"version": 3}, "version 3; this program reads versions 1 and 2"),
        ({"version": 2}, "missing or unknown keys: parts"),
        ({"version": 2, "parts": [PART]}, "parts: must be a list of 2"),
        ({"version": 2, "parts": [PART, {**PART, "stem": "x"}]}, "parts.stem"),
        ({"version": 2, "parts": [PART, PART]}, "do not add up to those of the shard"),
        ({"parts": [PART, PART]}, "unknown keys: parts"),
        ({"version": 2, "parts": 2}, "parts: must be a list of 2"),
        ({"version": 2, "parts": [PART, {**PART, "stem": 5}]}, "parts.stem"),
        ({"version": 2, "parts": [PART, {**PART, "games": -1}]}, "parts.games"),
        ({"version": 2, "parts": [PART, {**PART, "games": 0.0}]}, "parts.games"),
        ({"version": 2, "parts": [PART, {**PART, "games": 0, "samples": 3}]}, "do not add up"),
        ({"players": 1}, "must be a list"),
        ({"players": [{**PLAYER, "takeovers": 1}]}, "one entry per game"),
        ({"players": [{**PLAYER, "takeovers": [0, 0]}]}, "one entry per game"),
        ({"players": [{**PLAYER, "takeovers": [4]}]}, "must be integers 0..3"),
        ({"players": [{**PLAYER, "takeovers": [1.0]}]}, "must be integers 0..3"),
        ({"blob": 1}, "blob.sha256: missing"),
        ({"rules_digest": 1}, "rules_digest: must be 64 hex digits"),
        ({"seed": 1 << 64}, "seed: must be an integer"),
        ({"host": "a" * 1001}, "host: must be a printable string"),
        ({"version": True}, "version True"),
        ({"extra": 1}, "unknown keys: extra"),
        ({"blob": []}, "blob.sha256: missing"),
        ({"blob": {"sha256": "x", "size_bytes": 1, "chunks": "x"}}, "blob.sha256: must be 64 hex digits"),
        ({"config_key": "chess"}, "unknown game 'chess'"),
        ({"config_key": ["hex8_2p"]}, "must be a printable string"),
        ({"config_key": "hex8_3p"}, "true only with two players"),
        ({"swap": 1}, "swap"),
        ({"rules_digest": "A" * 64}, "rules_digest: must be 64 hex digits"),
        ({"players": []}, "must be a list"),
        ({"players": ["x"]}, "players.name: missing"),
        ({"players": [{"name": "\x1b[2J", "sha256": "0" * 64}]}, "printable"),
        ({"search": None}, "search: must be an object"),
        ({"seed": -1}, "seed: must be an integer"),
        ({"seed": 1.0}, "seed: must be an integer"),
        ({"host": "a\nb"}, "host: must be a printable string"),
        ({"created_at": "yesterday"}, "created_at: must be a time"),
        ({"counts": {"games": 1 << 40, "plies": 1, "decisions": 1, "samples": 1}}, "counts.games"),
        ({"counts": {"games": 1, "plies": 1, "decisions": 1, "samples": 1 << 21}}, "counts.samples"),
        ({"counts": {"games": 1}}, "counts.plies: missing"),
    ],
)
def test_a_refusal_names_the_key(change, message):
    form = {**json.loads(manifest().to_json()), **change}
    with pytest.raises(StorageError, match=message):
        ShardManifest.parse(json.dumps(form).encode())


def test_no_key_may_be_missing():
    form = json.loads(manifest().to_json())
    for key in form:
        with pytest.raises(StorageError):
            ShardManifest.parse(json.dumps({name: value for name, value in form.items() if name != key}).encode())
