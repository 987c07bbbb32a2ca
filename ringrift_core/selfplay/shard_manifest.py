"""The manifest of a shard: a JSON file that describes its games and their origin (docs/formats/shard.md).

Files may come from other nodes and are not trusted: `ShardManifest.parse` raises StorageError for any invalid content.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from typing import Any

from ringrift_core.blob_digest import BlobRef
from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.names import NET_FREE_DIGESTS

SCHEMA = "ringrift.shard"
VERSION = 1
MERGED_VERSION = 2  # the manifest version of a merged shard
# The most parts in a merged shard. Nodes send each other these lists, and those of 500 shards must fit in 500 kB.
PARTS_MAX = 30
MANIFEST_BYTES_MAX = 1 << 20
SHARD_BYTES_MAX = 1 << 30
GAMES_MAX = 1 << 16
DECISIONS_MAX = 1 << 23
SAMPLES_MAX = 1 << 20
EVALUATIONS_MAX = 1 << 50
PART_LIMITS = {"games": GAMES_MAX, "samples": SAMPLES_MAX, "evaluations": EVALUATIONS_MAX}
TEXT_LENGTH_MAX = 1000  # characters in a name or another string
PLAYERS_MAX = 1 << 12  # entries in the table of players
STEM_DIGITS = 16  # hex digits of the digests that name shards and games
STEM = re.compile(f"[0-9a-f]{{{STEM_DIGITS}}}")  # file name of a shard, without its ending
ARRAYS_SUFFIX = ".npz"
MANIFEST_SUFFIX = ".json"
QUARANTINE = "quarantine"  # folder for shards that were found to be faulty
DIGEST = re.compile("[0-9a-f]{64}")
TIME_FORMAT = "%Y-%m-%dT%H:%M:%SZ"
KEYS = frozenset(
    [
        *("schema", "version", "blob", "config_key", "swap", "rules_digest"),
        *("players", "search", "seed", "host", "created_at", "evaluations", "counts"),
    ]
)


@dataclass(frozen=True, slots=True)
class ShardPlayer:
    """A player: its name, and the digest (hex) of its net or of its frozen heuristic."""

    name: str
    sha256: str


@dataclass(frozen=True, slots=True)
class ShardHeader:
    """The part of a manifest that the writer of a shard provides; the rest is computed from the games."""

    config_key: ConfigKey
    swap: bool  # the swap option was on
    players: tuple[ShardPlayer, ...]  # table of players; PlayedGame.players has indices into it
    search: Mapping[str, object]  # settings of the search, a JSON object
    seed: int  # the seed of the selfplay run
    host: str
    created_at: datetime  # must have a time zone
    evaluations: int = 0  # positions that the models evaluated since this process wrote its previous shard


@dataclass(frozen=True, slots=True)
class ShardCounts:
    """The size of a shard."""

    games: int
    plies: int
    decisions: int  # choices; forced decisions are not counted
    samples: int  # choices with a policy target


@dataclass(frozen=True, slots=True)
class MergedSourceShard:
    """One of the shards that a merged shard was made from."""

    stem: str  # file name without the suffix
    games: int
    samples: int
    evaluations: int


@dataclass(frozen=True, slots=True)
class ShardManifest:
    """The whole manifest: digests of the content, the writer's part, the digest of the rules, and the counts."""

    blob: BlobRef
    header: ShardHeader
    rules_digest: str
    counts: ShardCounts
    parts: tuple[MergedSourceShard, ...] = ()  # the sources of a merged shard, in the order of their games
    takeovers: tuple[int, ...] | None = None  # `PlayedGame.takeover` of each game, if recorded

    @property
    def stem(self) -> str:
        """The name of the shard without its ending."""
        return self.blob.sha256[:STEM_DIGITS]

    @property
    def searched_by_net(self) -> bool:
        """Whether a net evaluated the positions, not a heuristic."""
        return self.header.players[0].sha256 not in NET_FREE_DIGESTS

    @property
    def may_have_older_net_samples(self) -> bool:
        """Whether any of its samples may come from an earlier net, because it does not record its takeovers."""
        return self.takeovers is None and self.searched_by_net

    def to_json(self) -> bytes:
        """Encode the manifest as JSON. Raises InvariantError if `parse` would reject the result."""
        header = self.header
        if header.created_at.tzinfo is None:
            raise InvariantError("created_at needs a time zone")
        players = [asdict(player) for player in header.players]
        if self.takeovers is not None:
            players[0]["takeovers"] = self.takeovers
        data = {
            "schema": SCHEMA,
            "version": MERGED_VERSION if self.parts else VERSION,
            "blob": asdict(self.blob),
            "config_key": str(header.config_key),
            "swap": header.swap,
            "rules_digest": self.rules_digest,
            "players": players,
            "search": dict(header.search),
            "seed": header.seed,
            "host": header.host,
            "created_at": header.created_at.astimezone(UTC).strftime(TIME_FORMAT),
            "evaluations": header.evaluations,
            "counts": asdict(self.counts),
        }
        if self.parts:
            data["parts"] = [asdict(part) for part in self.parts]

        try:
            text = json.dumps(data, indent=1, allow_nan=False)
        except (TypeError, ValueError) as error:
            raise InvariantError(f"the search settings are not a JSON object: {error}") from error
        content = (text + "\n").encode()
        try:
            ShardManifest.parse(content)
        except StorageError as error:
            raise InvariantError(f"not written: {error}") from error
        return content

    @staticmethod
    def parse(content: bytes) -> "ShardManifest":
        """Decode and validate a manifest. Raises StorageError with what is wrong."""
        try:
            data = json.loads(content, parse_constant=_reject_nan_and_infinity)
        except (ValueError, RecursionError) as error:
            raise StorageError(f"manifest: not JSON: {error}") from None
        if not isinstance(data, dict) or data.get("schema") != SCHEMA:
            raise StorageError(f"manifest: not a shard manifest: its schema is not {SCHEMA!r}")
        version = data.get("version")
        if type(version) is not int or version not in {VERSION, MERGED_VERSION}:
            raise StorageError(
                f"manifest: unsupported version {version!r}; this program reads versions {VERSION} and {MERGED_VERSION}"
            )

        keys = KEYS if version == VERSION else KEYS | {"parts"}
        if set(data) != keys:
            raise StorageError(f"manifest: missing or unknown keys: {', '.join(sorted(set(data) ^ keys))}")

        reader = _ManifestReader(data)
        counts = ShardCounts(
            games=reader.read_int(GAMES_MAX, "counts", "games"),
            plies=reader.read_int(GAMES_MAX << 15, "counts", "plies"),
            decisions=reader.read_int(DECISIONS_MAX, "counts", "decisions"),
            samples=reader.read_int(SAMPLES_MAX, "counts", "samples"),
        )
        return ShardManifest(
            blob=BlobRef(
                reader.read_digest("blob", "sha256"),
                reader.read_int(SHARD_BYTES_MAX, "blob", "size_bytes"),
                reader.read_digest("blob", "chunks"),
            ),
            header=reader.read_header(),
            rules_digest=reader.read_digest("rules_digest"),
            counts=counts,
            parts=() if version == VERSION else reader.read_merged_sources(counts),
            takeovers=reader.read_net_takeover_points(counts),
        )


@dataclass(frozen=True, slots=True)
class _ManifestReader:
    """Typed access to a JSON object; a StorageError names the key of a wrong value."""

    data: dict[str, Any] = field(repr=False)

    def read_header(self) -> ShardHeader:
        text = self.read_text("config_key")
        if text not in map(str, CONFIG_KEYS):
            raise StorageError(f"manifest: config_key: unknown game {text[:40]!r}")
        key = ConfigKey.parse(text)
        swap = self.data["swap"]
        if type(swap) is not bool or (swap and key.players != 2):
            raise StorageError("manifest: swap: must be true or false, and true only with two players")
        search = self.data["search"]
        if not isinstance(search, dict):
            raise StorageError("manifest: search: must be an object")
        try:
            created = datetime.strptime(self.read_text("created_at"), TIME_FORMAT).replace(tzinfo=UTC)
        except ValueError:
            raise StorageError("manifest: created_at: must be a time such as 2026-01-31T12:00:00Z") from None
        return ShardHeader(
            config_key=key,
            swap=swap,
            players=self.read_players(),
            search=search,
            seed=self.read_int((1 << 64) - 1, "seed"),
            host=self.read_text("host"),
            created_at=created,
            evaluations=self.read_int(EVALUATIONS_MAX, "evaluations"),
        )

    def read_players(self) -> tuple[ShardPlayer, ...]:
        table = self.data["players"]
        if not isinstance(table, list) or not 0 < len(table) <= PLAYERS_MAX:
            raise StorageError(f"manifest: players: must be a list of 1 to {PLAYERS_MAX} entries")
        readers = [_ManifestReader({"players": entry}) for entry in table]
        return tuple(
            ShardPlayer(reader.read_text("players", "name"), reader.read_digest("players", "sha256"))
            for reader in readers
        )

    def read_net_takeover_points(self, counts: ShardCounts) -> tuple[int, ...] | None:
        """Read the choice at which the learner took over each game. Call this after `read_players`."""
        takeovers = self.data["players"][0].get("takeovers")
        if takeovers is None:
            return None
        if not isinstance(takeovers, list) or len(takeovers) != counts.games:
            raise StorageError("manifest: players.takeovers: must be a list with one entry per game")
        if not all(type(choice) is int and 0 <= choice <= counts.decisions for choice in takeovers):
            raise StorageError(f"manifest: players.takeovers: must be integers 0..{counts.decisions}")
        return tuple(takeovers)

    def read_merged_sources(self, counts: ShardCounts) -> tuple[MergedSourceShard, ...]:
        """Read the parts of a merged shard, and check that they add up to its `counts`."""
        table = self.data["parts"]
        if not isinstance(table, list) or not 1 < len(table) <= PARTS_MAX:
            raise StorageError(f"manifest: parts: must be a list of 2 to {PARTS_MAX} entries")
        parts = tuple(map(_parse_part, table))
        games = sum(part.games for part in parts)
        samples = sum(part.samples for part in parts)
        if games != counts.games or samples != counts.samples:
            raise StorageError("manifest: parts: their games and samples do not add up to those of the shard")
        return parts

    def read_value(self, *path: str) -> object:
        value: object = self.data
        for key in path:
            if not isinstance(value, dict) or key not in value:
                raise StorageError(f"manifest: {'.'.join(path)}: missing")
            value = value[key]
        return value

    def read_text(self, *path: str) -> str:
        value = self.read_value(*path)
        if not isinstance(value, str) or len(value) > TEXT_LENGTH_MAX or not value.isprintable():
            raise StorageError(f"manifest: {'.'.join(path)}: must be a printable string")
        return value

    def read_digest(self, *path: str) -> str:
        value = self.read_value(*path)
        if not isinstance(value, str) or not DIGEST.fullmatch(value):
            raise StorageError(f"manifest: {'.'.join(path)}: must be 64 hex digits")
        return value

    def read_int(self, maximum: int, *path: str) -> int:
        value = self.read_value(*path)
        if type(value) is not int or not 0 <= value <= maximum:
            raise StorageError(f"manifest: {'.'.join(path)}: must be an integer 0..{maximum}")
        return value


def _parse_part(entry: object) -> MergedSourceShard:
    """Parse one entry of `parts`. A folder has very many of them, so this avoids the slower _ManifestReader."""
    part = entry if isinstance(entry, dict) else {}
    stem = part.get("stem")
    if not isinstance(stem, str) or not STEM.fullmatch(stem):
        raise StorageError(f"manifest: parts.stem: must be {STEM_DIGITS} hex digits")
    for key, maximum in PART_LIMITS.items():
        value = part.get(key)
        if type(value) is not int or not 0 <= value <= maximum:
            raise StorageError(f"manifest: parts.{key}: must be an integer 0..{maximum}")
    return MergedSourceShard(stem, part["games"], part["samples"], part["evaluations"])


def _reject_nan_and_infinity(name: str) -> object:
    raise ValueError(f"{name} is not valid JSON")
