"""Defines the sections of the settings, one per component, with names, ranges, defaults and meanings.

A name ends in its unit; a plain count is named after what it counts, a share lies between 0 and 1. A setting that is
also in a job spec or a policy has the same name, range and default there, unless the documentation uses another name
(`batch_size`, `ema_decay`). The description says what null (None) means.
"""

import platform
import re
from pathlib import Path
from typing import Annotated, Literal, Self, get_args
from urllib.parse import urlsplit

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    SecretStr,
    ValidationInfo,
    model_validator,
)
from pydantic.config import JsonDict

from config.addresses import NODE_PORT, addresses_of, as_address, as_listening_host, as_public_url, parts_of
from config.environment import PORT_MAX, for_message
from config.hyperparameters import Hyperparameters
from config.paths import File, Folder

DAY_S = 86_400
PEERS_MAX = 256  # addresses to contact at the start; gossip provides those of the other nodes
NODE_NAME = "[A-Za-z0-9][A-Za-z0-9._-]{0,63}"  # safe in file names and addresses


def host_name() -> str:
    """The name of this machine, made valid as the name of a node."""
    kept = re.sub("[^A-Za-z0-9._-]", "-", platform.node())[:64].lstrip("._-")
    return kept or "node"


def as_list(value: object) -> object:
    """Split a text into a tuple, and turn None into an empty one; other values are returned unchanged for pydantic."""
    if value is None:
        return ()
    return parts_of(value) if isinstance(value, str) else value


def as_peers(value: object, known: ValidationInfo) -> object:
    """Peers as HOST:PORT, without duplicates; ValueError for an `https://` URL when this node has no TLS."""
    texts = (value,) if isinstance(value, str) else as_list(value)
    if not isinstance(texts, tuple | list):
        return texts
    for text in texts:
        if not isinstance(text, str):
            raise ValueError(  # noqa: TRY004 - pydantic reports this one
                f"{for_message(text)} is not an address; use HOST:PORT in quotes, for example '10.0.0.1:{NODE_PORT}'"
            )
        if "https:" in text.lower() and known.data.get("tls_cert") is None:
            raise ValueError(
                f"{for_message(text)} needs TLS, which is off on this node; use http://, or set tls_cert and tls_key"
            )
    return addresses_of(texts)


FILE_OR_NULL: JsonDict = {"allowed": "a file or null"}
Host = Annotated[
    str, AfterValidator(as_listening_host), Field(json_schema_extra={"allowed": "a host name or an IP address"})
]
Address = Annotated[
    str, AfterValidator(as_address), Field(json_schema_extra={"allowed": "HOST:PORT such as 10.0.0.1:8770"})
]


NetSize = Literal["nano", "micro", "small", "base", "large", "huge"]
NET_SIZES: tuple[str, ...] = get_args(NetSize)  # the smallest first
GPU_SLOTS_MAX = 64  # jobs that share a GPU
GpuSlots = Annotated[int, Field(ge=1, le=GPU_SLOTS_MAX)]
Trusted = Literal["own", "rented", "invited"]  # machines, each with those before it
Sims = Annotated[int, Field(ge=0, le=100_000)]
Steps = Annotated[int, Field(ge=0, le=10_000_000)]
BatchSize = Annotated[int, Field(ge=2, le=1 << 16)]
SlurmOption = Annotated[str, Field(pattern=r"^-[A-Za-z-][^\s]*$", max_length=1000)]


class Section(BaseModel):
    """Base of all sections: immutable; unknown names are errors, and so is a string in place of a number."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True, allow_inf_nan=False, validate_default=True)


class NodeSettings(Section):
    """This machine."""

    node_id: str = Field(
        default_factory=host_name,
        pattern=f"^{NODE_NAME}$",
        description="name of this node; defaults to the machine name",
        json_schema_extra={"allowed": "up to 64 letters, digits, `.`, `_`, `-`"},
    )
    data_dir: Folder = Field(default=Path(), description="folder with `models/`, `data/` and `logs/`")
    cores: int | None = Field(
        default=None, ge=1, le=4096, description="cores that jobs may use; null: all that are available to this node"
    )
    disk_floor_gb: float = Field(default=2, ge=0, le=1e6, description="minimum free disk space for starting jobs")
    disable_local_tasks: bool = Field(default=False, description="coordinate and monitor, but start no jobs here")
    coordinator: bool = Field(
        default=False, description="run no jobs on this node, and prefer it as a voter in leader elections"
    )
    metrics_port: int = Field(default=9090, ge=0, le=65_535, description="port for metrics and `/health`; 0: none")
    health_port: int = Field(default=8780, ge=0, le=65_535, description="additional port for `/health`; 0: none")
    admin_token_file: File | None = Field(
        default=None,
        description="file with the admin token, which authorizes changes; null: `RINGRIFT_ADMIN_TOKEN`, or no token",
        json_schema_extra=FILE_OR_NULL,
    )
    cluster_token_file: File | None = Field(
        default=None,
        description="file with the token that nodes need to join; null: `RINGRIFT_CLUSTER_AUTH_TOKEN`, or no token",
        json_schema_extra=FILE_OR_NULL,
    )
    tls_cert: File | None = Field(
        default=None,
        description="PEM file of the certificates that this node presents (its own first) and trusts; null: plain HTTP",
        json_schema_extra=FILE_OR_NULL,
    )
    tls_key: File | None = Field(
        default=None, description="unencrypted PEM key for `tls_cert`", json_schema_extra=FILE_OR_NULL
    )

    host: Host = Field(default="127.0.0.1", description="address to listen on; 0.0.0.0: all addresses")
    port: int = Field(
        default=NODE_PORT,
        ge=0,
        le=PORT_MAX,
        description="node port; consensus uses this port + 1; 0: no port (`ringrift-p2p`: any free port)",
    )
    peers: Annotated[tuple[Address, ...], BeforeValidator(as_peers)] = Field(
        default=(),
        max_length=PEERS_MAX,
        description="nodes to contact to join the cluster; none: a single-node cluster",
        json_schema_extra={"allowed": f"up to {PEERS_MAX} addresses or URLs, such as [10.0.0.1:8770, gpu-2]"},
    )
    advertise: Address | None = Field(
        default=None, description="address at which other nodes reach this one; null: determined by the node"
    )
    public_url: Annotated[str, AfterValidator(as_public_url)] | None = Field(
        default=None,
        description="URL of a web server in front of this node; if set, local users also need a token; null: none",
        json_schema_extra={"allowed": "a URL such as https://example.org/games/, or null"},
    )
    bootstrap_expect: int | None = Field(
        default=None,
        ge=1,
        le=PEERS_MAX + 1,
        description="number of nodes that must agree before a cluster is formed; null: a majority of the "
        "peers and this node",
    )
    spot: bool = Field(default=False, description="this machine may be reclaimed, so it votes only as a last resort")
    forget_after_hours: float = Field(
        default=168, ge=0, le=1e6, description="time out of contact after which the leader removes a node; 0: never"
    )
    forget_spot_after_hours: float = Field(
        default=24, ge=0, le=1e6, description="like `forget_after_hours`, for spot nodes"
    )
    swim_enabled: bool = Field(
        default=True, description="take part in gossip; otherwise this node reports only to the leader"
    )
    raft_enabled: bool = Field(default=True, description="use Raft for consensus; false is allowed only without peers")

    @property
    def computes(self) -> bool:
        """True when this node starts jobs on its machine."""
        return not (self.disable_local_tasks or self.coordinator)

    @model_validator(mode="after")
    def _tls_fits(self) -> Self:
        if (self.tls_cert is None) != (self.tls_key is None):
            raise ValueError("set both tls_cert and tls_key, or neither")
        return self

    @model_validator(mode="after")
    def _peers_are_met(self) -> Self:
        if self.peers and not self.raft_enabled:
            raise ValueError("raft_enabled is false, but peers are set; set it to true, or remove the peers")
        return self


class SelfplaySettings(Section):
    """Games of the current net against itself."""

    bootstrap: Literal["heuristic", "none"] = Field(
        default="heuristic",
        description="player used for selfplay until the first net is trained; none: a net with random weights",
    )
    bootstrap_games: int = Field(
        default=8000, ge=0, le=10_000_000, description="games to play per configuration before the first net is trained"
    )
    bootstrap_sims: int = Field(
        default=0, ge=0, le=100_000, description="simulations per decision before the first net; 0: no search"
    )
    sims: Sims | Literal["auto"] = Field(
        default="auto",
        description="simulations per decision in a full search; auto: 16, or more if training falls behind",
    )
    cheap_sims: int | None = Field(
        default=None, ge=0, le=100_000, description="simulations in a fast search; null: a quarter of `sims`"
    )
    full_share: float | None = Field(
        default=None,
        gt=0,
        le=1,
        description="share of searches that are full rather than fast; null: 1 if `sims` is below 32, otherwise 0.3",
    )
    opening_max: int = Field(
        default=6, ge=0, le=1000, description="maximum number of random decisions at the start of a game"
    )
    drawn_decisions: int = Field(
        default=20,
        ge=0,
        le=100_000,
        description="decisions per game that are sampled from the search result; after those, the best move is played",
    )
    find_wins: bool | None = Field(default=None, description="look for wins within a turn; null: with 3 or 4 players")
    minutes_per_job: float = Field(default=10, gt=0, le=1440, description="length of a job")
    previous_share: float = Field(default=0, ge=0, le=1, description="share of games against the previous champion")
    heuristic_share: float = Field(default=0, ge=0, le=1, description="share of selfplay against the heuristic")
    minimum_share_of_cores: float = Field(
        default=0.5,
        ge=0,
        le=1,
        description="share of cores reserved for selfplay, even when other jobs are waiting",
    )

    @model_validator(mode="after")
    def _shares_fit(self) -> Self:
        if self.previous_share + self.heuristic_share > 1:
            raise ValueError("previous_share and heuristic_share add up to more than 1; lower one of them")
        return self


class TrainingSettings(Hyperparameters, Section):
    """When a candidate is trained, and how."""

    trigger_threshold_games: int = Field(
        default=600, ge=1, le=100_000_000, description="new games needed before the next training run"
    )
    min_interval_seconds: float = Field(
        default=0, ge=0, le=30 * DAY_S, description="minimum time between the starts of two training runs"
    )
    max_concurrent_jobs: int = Field(default=1, ge=1, le=1024, description="maximum number of concurrent training runs")
    size: NetSize | Literal["auto"] = Field(
        default="auto",
        description=("net size to grow to; auto: start with nano, and switch to a larger size once that learns faster"),
    )
    distilled_size: NetSize | None = Field(
        default="nano",
        description=(
            "size of a small net for playing on slow machines, distilled once a day from a larger champion's "
            "games; null: none"
        ),
    )
    bootstrap_steps: int = Field(
        default=2500, ge=0, le=10_000_000, description="steps in the first training run; 0: as many as the data allows"
    )
    steps: Steps | Literal["auto"] = Field(
        default="auto",
        description="steps per later training run; auto: about two samples per new row; 0: as many as the data allows",
    )
    batch_size: BatchSize | Literal["auto"] = Field(
        default="auto", description="samples per step; auto: 256, and up to 4,096 in long runs"
    )
    ema_decay: float = Field(
        default=0.999, ge=0, lt=1, description="per-step decay of the moving average of weights that gets published"
    )
    save_every: int = Field(default=200, ge=1, le=10_000_000, description="steps between saved states")
    precision: Literal["auto", "fp32", "bf16"] = Field(
        default="auto", description="precision for training; auto: whichever measures faster on the training node"
    )
    threads: int | None = Field(
        default=None,
        ge=1,
        le=256,
        description=(
            "maximum threads per training run (fewer are used if that is faster); null: one, or one per idle "
            "core in the first run"
        ),
    )
    bootstrap_threads: int | None = Field(
        default=None,
        ge=1,
        le=256,
        description="threads that the first training run may use, even with fewer cores; null: one per core",
    )


class EvaluationSettings(Section):
    """Gauntlets and shadow tournaments; all agents play with 64 simulations, as the gate says."""

    games: int = Field(default=50, ge=1, le=1_000_000, description="minimum number of games per opponent")
    games_max: int | None = Field(
        default=None, ge=1, le=1_000_000, description="maximum number of games per opponent; null: the gate's own limit"
    )
    anchors_max: int = Field(
        default=2, ge=0, le=16, description="former champions that a candidate must play besides the latest one"
    )
    shadow_interval_seconds: float = Field(
        default=300, ge=1, le=30 * DAY_S, description="interval between shadow tournaments"
    )
    shadow_games_per_config: int = Field(
        default=15, ge=1, le=100_000, description="games per player in a shadow tournament"
    )
    time_share: float = Field(
        default=0.25,
        gt=0,
        le=1,
        description=(
            "share of time that may be spent on gauntlets (at least half until the first champion); 1: test "
            "every net, and make training wait for the result"
        ),
    )
    split_max: int = Field(
        default=8,
        ge=0,
        le=8,
        description="maximum number of parts of a gauntlet that other nodes may play at the same time; 0: none",
    )
    proving_games: int = Field(
        default=64,
        ge=0,
        le=100_000,
        description="shadow tournament games that a new champion plays right after it is installed",
    )

    @model_validator(mode="after")
    def _games_fit(self) -> Self:
        if self.games_max is not None and self.games_max < self.games:
            raise ValueError(
                f"games_max is {self.games_max}, but games is {self.games}; raise games_max to at least "
                f"{self.games}, or lower games"
            )
        return self


Rate = Annotated[float, Field(gt=0, lt=1)]


class PromotionSettings(Section):
    """When a candidate becomes champion; win rates are those of two-player games."""

    auto_promote: bool = Field(
        default=True, description="promote nets that pass the gauntlet; false: wait for manual promotion"
    )
    skip_gauntlet: bool = Field(default=False, description="promote every candidate without a gauntlet")
    random_win_rate: Rate = Field(
        default=0.85, description="win rate that a candidate must clearly exceed against random"
    )
    heuristic_win_rate: Rate = Field(
        default=0.60, description="win rate that a candidate must clearly exceed against the heuristic"
    )
    vs_previous_win_rate: Rate = Field(
        default=0.50, description="win rate that a candidate must clearly exceed against the champion"
    )
    max_promotions_per_day: int | None = Field(
        default=None, ge=1, le=10_000, description="maximum promotions per configuration in 24 hours; null: no limit"
    )
    distribution_timeout_seconds: float = Field(
        default=300, ge=1, le=DAY_S, description="how long a promotion waits for its net to be distributed"
    )
    sync_staging: bool = Field(default=False, description="copy each new champion to `staging_dir`")
    staging_dir: Folder | None = Field(
        default=None, description="folder that new champions are copied to; null: `staging` in the data folder"
    )


class RollbackSettings(Section):
    """When a champion is replaced by the previous one."""

    enabled: bool = Field(default=True, description="false: only manual rollbacks")
    settling_seconds: float = Field(
        default=120,
        ge=0,
        le=DAY_S,
        description="grace period after a champion is installed, with no automatic rollbacks",
    )
    elo_drop_threshold: float = Field(default=50, ge=0, le=1000, description="largest tolerated Elo drop")
    elo_drop_window_hours: float = Field(default=24, ge=1, le=720, description="time window for measuring an Elo drop")
    win_rate_drop_threshold: Rate = Field(
        default=0.10, description="largest drop in the champion's win rate that is tolerated without a rollback"
    )
    error_rate_threshold: Rate = Field(
        default=0.05, description="largest tolerated share of games that end in an error"
    )
    min_games_for_evaluation: int = Field(
        default=50, ge=1, le=1_000_000, description="minimum number of games before a rollback is decided"
    )


class CurriculumSettings(Section):
    """Weights of the configurations by how well they learn."""

    adaptive: bool = Field(
        default=True, description="adjust the weights of the configurations as they learn; false: every weight is 1"
    )
    weight_max: float = Field(default=1.5, ge=1, le=100, description="largest weight")
    weight_min: float = Field(default=0.7, gt=0, le=1, description="smallest weight")
    ema_alpha: float = Field(default=0.3, gt=0, le=1, description="smoothing factor for curriculum weight updates")
    rebalance_seconds: float = Field(
        default=3600, ge=1, le=30 * DAY_S, description="how often the curriculum weights are updated"
    )


class ScoreWeights(Section):
    """Parts of a configuration's score; only their proportions count."""

    staleness: float = Field(
        default=0.30, ge=0, le=1000, description="priority weight for the time since a configuration's last games"
    )
    elo_velocity: float = Field(default=0.20, ge=0, le=1000, description="priority weight for Elo gain per hour")
    curriculum: float = Field(default=0.20, ge=0, le=1000, description="priority weight for the curriculum")
    quality: float = Field(default=0.15, ge=0, le=1000, description="priority weight for data quality")
    data_deficit: float = Field(
        default=0.15, ge=0, le=1000, description="priority weight for having fewer games than other configurations"
    )

    @model_validator(mode="after")
    def _some_weight(self) -> Self:
        if not self.total:
            raise ValueError("every weight is 0; set at least one above 0")
        return self

    @property
    def total(self) -> float:
        """Their sum, above 0."""
        return self.staleness + self.elo_velocity + self.curriculum + self.quality + self.data_deficit

    @property
    def normalised(self) -> "ScoreWeights":
        """The same proportions with the sum 1."""
        return ScoreWeights(**{name: value / self.total for name, value in self})


class SchedulerSettings(Section):
    """Which configuration plays next."""

    weights: ScoreWeights = Field(default=ScoreWeights(), description="weights of the factors in selfplay priority")
    minimum_share: float = Field(
        default=0.1,
        ge=0,
        le=1,
        description="minimum share of selfplay for each configuration; capped at an equal share",
    )

    def floor(self, games: int) -> float:
        """The least share of one of `games` configurations."""
        return min(self.minimum_share, 1 / games)


MemoryGb = Annotated[float, Field(gt=0, le=10_000)] | Literal["auto"]


class MemoryLimits(Section):
    """Memory at which a job is stopped, by its kind; auto: what its cores have of the machine's, and at least 4 GB."""

    selfplay: MemoryGb = Field(default="auto", description="memory limit for a selfplay job")
    training: MemoryGb = Field(default="auto", description="memory limit for a training run; auto: at least 8 GB")
    gauntlet: MemoryGb = Field(default="auto", description="limit for a gauntlet")
    part: MemoryGb = Field(default="auto", description="memory limit for a part of a gauntlet that another node runs")
    canary: MemoryGb = Field(default="auto", description="memory limit for a shadow tournament")


class JobSettings(Section):
    """Child processes and their leases."""

    attempts_max: int = Field(default=3, ge=1, le=100, description="failures after which a job is no longer retried")
    backoff_seconds: float = Field(
        default=5, ge=0, le=3600, description="delay before a failed job is retried; doubles each time"
    )
    lease_seconds: float = Field(
        default=30, ge=1, le=3600, description="how long a node may be out of contact before it counts as lost"
    )
    hang_seconds: float = Field(
        default=300, ge=1, le=DAY_S, description="how long a job may go without reporting progress before it is stopped"
    )
    stop_seconds: float = Field(default=15, ge=0, le=3600, description="time a job gets to exit before it is killed")
    memory_gb_max: MemoryLimits = Field(default=MemoryLimits(), description="memory usage at which a job is stopped")
    gpu_slots_per_device: GpuSlots | Literal["auto"] = Field(
        default="auto", description="number of jobs that may share a GPU; auto: one per CPU core available to that GPU"
    )
    trained_by: Trusted = Field(
        default="rented",
        description="which machines may train nets: only your own, rented ones too, or invited ones as well",
    )
    judged_by: Trusted = Field(
        default="rented",
        description="which machines may run gauntlets and shadow tournaments, the games that choose the champion",
    )


class SlurmSettings(Section):
    """Jobs on the machines of a Slurm cluster, which share the data folder; `node.cores` is how many they may use."""

    enabled: bool = Field(default=False, description="run jobs through Slurm if execution_backend is auto")
    options: tuple[SlurmOption, ...] = Field(
        default=(),
        description="sbatch options for every job",
        json_schema_extra={"allowed": "a list such as ['--partition=gpu', '--gres=gpu:1', '--time=60']"},
    )


class SafetySettings(Section):
    """When the loop does not start, or queues no more jobs."""

    min_memory_gb: float = Field(
        default=0, ge=0, le=1e6, description="minimum memory of the machine, or its container, for the loop to start"
    )
    max_consecutive_failures: int = Field(
        default=3,
        ge=1,
        le=10_000,
        description="failures in a row, per job kind and configuration, that suspend such jobs for an hour",
    )


class ExchangeSettings(Section):
    """How files travel between nodes."""

    interval_seconds: float = Field(
        default=5, ge=0.2, le=3600, description="how often to check which files other nodes have"
    )
    shards_gb: float = Field(
        default=20, ge=0, le=1e6, description="space for shards from other nodes; the oldest are deleted first"
    )
    nets_gb: float = Field(
        default=10,
        ge=0,
        le=1e6,
        description="space for old nets that were never champion and that no job uses; the oldest are deleted first",
    )
    bandwidth_mbit: float = Field(
        default=0,
        ge=0,
        le=1e6,
        description="Mbit/s limit for background shard transfers and relaying; 0: no limit; 1 to 7 count as 8",
    )
    backup_folder: Folder | None = Field(
        default=None,
        description=(
            "backup folder for this node, used whenever it exists, for example on a removable drive; null: none"
        ),
        json_schema_extra={"allowed": "a folder or null"},
    )
    backup_hours: float = Field(default=1, ge=0.01, le=8760, description="interval between backups")


class LogSettings(Section):
    """The durable log of the state."""

    snapshot_records: int = Field(
        default=10_000, ge=1, le=10_000_000, description="number of records in the state log that triggers a snapshot"
    )
    snapshot_bytes: int = Field(
        default=1 << 24, ge=1 << 12, le=1 << 32, description="size of the state log, in bytes, that triggers a snapshot"
    )


def as_web_address(value: SecretStr) -> SecretStr:
    """The value if it is an http:// or https:// URL, else ValueError."""
    try:
        parts = urlsplit(value.get_secret_value())
        is_valid = parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError("use a URL such as https://example.org/hook")
    return value


class NotifySettings(Section):
    """Messages to another program about troubles and new champions."""

    url: Annotated[SecretStr, AfterValidator(as_web_address)] | None = Field(
        default=None,
        description="URL to which the leader posts problems and new champions; treated as a secret; null: none",
        json_schema_extra={"allowed": "an http:// or https:// URL or null"},
    )


class MonitoringSettings(Section):
    """Display and logging."""

    refresh_seconds: float = Field(default=1, ge=0.1, le=3600, description="refresh interval for `--watch`")
    debug: bool = Field(default=False, description="log extra details for debugging")
    recorded_games_mb: float = Field(
        default=64,
        ge=0,
        le=1e6,
        description="space for games with search data, a third each for selfplay, gauntlet and human games; the oldest "
        "are deleted first; 0: jobs save none",
    )
