"""Shards without games, which nodes exchange and audit like real ones, and the truth about who has played them."""

import asyncio
import secrets
from collections import Counter
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path

from ringrift_core.audit.cheat_detection import LAST_SAMPLES, AuditCounts
from ringrift_core.audit.reader_messages import ShardCheckResponse
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import BUILT_IN_PLAYERS
from ringrift_core.search.settings import selfplay_search_settings
from ringrift_core.selfplay.shard_manifest import ShardCounts, ShardHeader, ShardPlayer
from tests.support.nodes.file_holder import write_shard_files


class Lie(StrEnum):
    """What the jobs of a faulty machine invent."""

    MOVES = "moves"  # its games replay, but its net did not play them
    RULES = "rules"  # its games do not replay
    WINS = "wins"  # in gauntlets, ratings and canaries
    LOSSES = "losses"  # in ratings and canaries; its gauntlets still pass every net


@dataclass(frozen=True)
class FakeShard:
    stem: str
    node: str
    counts: ShardCounts
    lies: frozenset[Lie]


def find_player(spec):
    """The digest of a selfplay job's player. A node switches to the next net by changing a link."""
    return BUILT_IN_PLAYERS[spec.model].sha256 if spec.model in BUILT_IN_PLAYERS else Path(spec.model).resolve().stem


class FakeShards:
    def __init__(self):
        self.by_stem = {}
        self.games = Counter()  # by node and game

    def write(self, node, spec, created_at, games, samples, lies):
        """Store a shard of the selfplay job with this spec on a node, and return its name."""
        key = ConfigKey.parse(spec.game)
        version = 1 if spec.model in BUILT_IN_PLAYERS else spec.search_version
        search = asdict(selfplay_search_settings(version, spec.sims, spec.target_weight))
        header = ShardHeader(
            config_key=key,
            swap=key.players == 2,
            players=(ShardPlayer("fake", find_player(spec)),),
            search={"sims": spec.sims, "search_version": version, "search": search},
            seed=spec.seed,
            host=node.name,
            created_at=created_at,
            evaluations=samples * spec.sims,
        )
        counts = ShardCounts(games, plies=2 * samples, decisions=samples, samples=samples)
        manifest = write_shard_files(node.folder.shards(spec.game), secrets.token_bytes(1000), header, counts)
        if not asyncio.get_running_loop().is_killed:
            self.by_stem[manifest.stem] = FakeShard(manifest.stem, node.name, counts, frozenset(lies))
            self.games[node.name, spec.game] += games
        return f"{manifest.stem}.npz"

    def find_in(self, folder):
        """The shards below a folder."""
        return [self.by_stem[path.stem] for path in folder.rglob("*.npz") if path.stem in self.by_stem]

    async def check(self, query):
        """In place of the child process that replays a shard and repeats its searches."""
        shard = self.by_stem.get(query.shard.stem)
        if shard is None or Lie.RULES in shard.lies:
            return ShardCheckResponse(problem="its games do not replay", is_false=True)
        games = shard.counts.games
        compared = LAST_SAMPLES * min(query.games_max, round(query.share * games))
        nearer_and_farther = (0, compared) if Lie.MOVES in shard.lies else (compared // 2, compared // 2)
        return ShardCheckResponse(
            games=games,
            rows=shard.counts.samples,
            compared=AuditCounts(choices=nearer_and_farther, rows=compared),
            auditable=LAST_SAMPLES * games,
        )
