"""A node's requests to the process that reads shards (reader.py), and the responses."""

from pathlib import Path

from pydantic import BaseModel, ConfigDict

from ringrift_core.audit.cheat_detection import AuditCounts
from ringrift_core.selfplay.shard_manifest import GAMES_MAX


class ShardCheckRequest(BaseModel):
    """A request to replay a shard's games, to audit them, or to look in it for the games of the shards `parts`.

    An audit needs a `player`: heuristic, random or the file of a net. It searches a `share` of the games again, up to
    `games_max`. If a change of net leaves fewer samples per game to compare, it takes proportionally more games. On a
    CPU no further search starts after `limit_s`.
    """

    model_config = ConfigDict(frozen=True)

    shard: Path
    replay: bool = False
    player: str = ""
    share: float = 0.0
    games_max: int = GAMES_MAX
    limit_s: float = 3600.0
    parts: tuple[Path, ...] = ()


class ShardCheckResponse(BaseModel):
    """The result of a ShardCheckRequest. The counts are 0 unless the games were replayed."""

    model_config = ConfigDict(frozen=True)

    problem: str = ""  # why the shard cannot be used
    is_false: bool = False  # the shard's content is invalid, so any node would reject it
    is_unreadable: bool = False  # the problem is this node's disk, not the shard
    games: int = 0
    rows: int = 0
    evaluations: int = 0  # the manifest's claim, capped at a plausible number
    compared: AuditCounts = AuditCounts()  # the result of the audit
    auditable: int = 0  # samples of the whole shard whose targets and values can be compared
    searched_s: float = 0.0  # duration of the audit
    found: tuple[str, ...] = ()  # names of the parts whose games are all in the shard
