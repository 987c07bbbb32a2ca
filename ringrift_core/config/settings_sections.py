"""Defines the sections of the settings, one per component, with names, ranges, defaults and meanings.

A name ends in its unit; a plain count is named after what it counts, a share lies between 0 and 1. A setting that is
also in a job spec or a policy has the same name, range and default there, unless the documentation uses another name
(`batch_size`, `ema_decay`) or the cluster chooses the value: such a setting has the default `auto`. The description
says what null (None) means. The sections `node` and `rental` have their own files.
"""

import re
from typing import Annotated, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, Field, SecretStr, model_validator

from ringrift_core.config.address_parsing import parse_private_network
from ringrift_core.config.field_types import Folder, NetSize
from ringrift_core.config.hyperparameters import Hyperparameters
from ringrift_core.config.section_base import SettingsSection
from ringrift_core.units import DAY_S

MACHINES_MAX = 8  # machines per training run; all weights pass through the link of one of them
TrustLevelName = Literal["own", "rented", "invited"]  # each level includes the machines of those before it
SyncStrategyName = Literal["hybrid", "broadcast", "ephemeral", "auto"]
Sims = Annotated[int, Field(ge=0, le=100_000)]
Steps = Annotated[int, Field(ge=0, le=10_000_000)]
LearningRate = Annotated[float, Field(gt=0, le=1)]
BatchSize = Annotated[int, Field(ge=2, le=1 << 16)]
Network = Annotated[str, Field(json_schema_extra={"allowed": "a private network in CIDR notation"})]
SlurmOption = Annotated[str, Field(pattern=r"^-[A-Za-z-][^\s]*$", max_length=1000)]


class SelfplaySettings(SettingsSection):
    """Games of the current net against itself."""

    bootstrap: Literal["heuristic", "expert", "none"] = Field(
        default="heuristic",
        description=(
            "player used for selfplay until the first net is trained; expert: the bundled net, which is trained "
            "further and replaces a measurably weaker champion of other origin; none: a net with random weights"
        ),
    )
    bootstrap_games: int = Field(
        default=1500, ge=0, le=10_000_000, description="games to play per configuration before the first net is trained"
    )
    bootstrap_sims: int = Field(
        default=0, ge=0, le=100_000, description="simulations per decision before the first net; 0: no search"
    )
    sims: Sims | Literal["auto"] = Field(
        default="auto",
        description="simulations per decision in a full search; auto: the plan chooses it",
    )
    cheap_sims: int | None = Field(
        default=None, ge=0, le=100_000, description="simulations in a fast search; null: a quarter of `sims`"
    )
    full_share: float | None = Field(
        default=None,
        gt=0,
        le=1,
        description=(
            "share of searches that are full rather than fast; null: 1 if `sims` is below 32, or if neither `sims` nor "
            "`cheap_sims` is set, otherwise 0.3"
        ),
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
    search_version: Annotated[int, Field(ge=1, le=2)] | Literal["auto"] = Field(
        default="auto", description="version of the search with which nets play; auto: the plan chooses it"
    )
    target_weight: float | None = Field(
        default=None,
        gt=0,
        le=1000,
        description="weight of values in the policy targets of search version 2; less is softer; null: the default",
    )
    minutes_per_job: float = Field(default=10, gt=0, le=1440, description="length of a job")
    previous_share: float = Field(default=0, ge=0, le=1, description="share of games against the previous champion")
    heuristic_share: float = Field(default=0, ge=0, le=1, description="share of selfplay against the heuristic")
    minimum_share_of_cores: float = Field(
        default=0.5, ge=0, le=1, description="share of cores reserved for selfplay, even when other jobs are waiting"
    )

    @model_validator(mode="after")
    def _check_opponent_shares(self) -> Self:
        if self.previous_share + self.heuristic_share > 1:
            raise ValueError("previous_share and heuristic_share add up to more than 1; lower one of them")
        return self


class TrainingSettings(Hyperparameters, SettingsSection):
    """When a candidate is trained, and how."""

    learning_rate: LearningRate | Literal["auto"] = Field(  # type: ignore[assignment]  # a run gets the plan's number
        default="auto", description="peak learning rate of a training run; auto: the plan chooses it"
    )
    trigger_threshold_games: Annotated[int, Field(ge=1, le=100_000_000)] | Literal["auto"] = Field(
        default="auto", description="new games needed before the next training run; auto: the plan chooses it"
    )
    trigger_threshold_samples: int | None = Field(
        default=None,
        ge=1,
        le=10_000_000_000,
        description="new samples needed before the next training run, if trigger_threshold_games is auto; null: none",
    )
    min_interval_seconds: float = Field(
        default=0, ge=0, le=30 * DAY_S, description="minimum time between the starts of two training runs"
    )
    max_concurrent_jobs: Annotated[int, Field(ge=1, le=1024)] | Literal["auto"] = Field(
        default="auto",
        description="maximum number of concurrent training runs; auto: one per GPU, or without GPUs per four cores",
    )
    machines: Annotated[int, Field(ge=1, le=MACHINES_MAX)] | Literal["auto"] = Field(
        default="auto",
        description=(
            "machines that share a training run, by DiLoCo unless trusted_network is set; auto: one, or as many as a "
            "long run needs if trusted_network or diloco is set"
        ),
    )
    trusted_network: Annotated[Network | None, BeforeValidator(parse_private_network)] = Field(
        default=None,
        description=(
            "private network, such as 192.168.1.0/24, in which your own machines train together through "
            "torch.distributed, whose ports have no authentication; null: none"
        ),
    )
    diloco: bool = Field(
        default=False,
        description="let machines without a trusted network share runs by DiLoCo (weight averaging); untested on GPUs",
    )
    size: NetSize | Literal["auto"] = Field(
        default="auto",
        description="net size to grow to; auto: the plan chooses it",
    )
    distilled_size: NetSize | None = Field(
        default="nano",
        description=(
            "size of a small net for playing on slow machines, distilled once a day from a larger champion's "
            "games; null: none"
        ),
    )
    bootstrap_steps: Steps | Literal["auto"] = Field(
        default="auto",
        description=(
            "steps in the first training run, whose net may then be tested at once; auto: the plan chooses both; 0: as "
            "many as the data allows"
        ),
    )
    bootstrap_learning_rate: LearningRate | Literal["auto"] = Field(
        default="auto", description="peak learning rate of a run from random weights; auto: as learning_rate"
    )
    steps: Steps | Literal["auto"] = Field(
        default="auto",
        description="steps per later training run; auto: the plan chooses it; 0: as many as the data allows",
    )
    batch_size: BatchSize | Literal["auto"] = Field(
        default="auto", description="samples per step; auto: the plan chooses it"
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
            "maximum threads per training run (fewer are used if that is faster); null: one, up to four in a "
            "large cluster without GPUs, and one per idle core in the first run"
        ),
    )
    bootstrap_threads: int | None = Field(
        default=None,
        ge=1,
        le=256,
        description="threads that the first training run may use, even with fewer cores; null: one per core",
    )

    @property
    def allows_diloco(self) -> bool:
        """Whether DiLoCo may be used: `diloco` is set, or `machines` is a number and there is no trusted network."""
        return self.diloco or (self.machines != "auto" and self.trusted_network is None)


class EvaluationSettings(SettingsSection):
    """Gauntlets, canaries and ratings."""

    games: int = Field(default=50, ge=1, le=1_000_000, description="minimum number of games per opponent")
    games_max: int | None = Field(
        default=None, ge=1, le=1_000_000, description="maximum number of games per opponent; null: the cluster chooses"
    )
    anchors_max: int = Field(
        default=2, ge=0, le=16, description="former champions that a candidate must play besides the latest one"
    )
    shadow_interval_seconds: Annotated[float, Field(ge=1, le=30 * DAY_S)] | Literal["auto"] = Field(
        default="auto",
        description=(
            "interval between canaries, the games that check the champion for a regression; auto: 300, or longer so "
            "that they take at most 5 % of the cores"
        ),
    )
    shadow_games_per_config: int = Field(default=15, ge=1, le=100_000, description="games per player in a canary")
    time_share: float = Field(
        default=0.15,
        gt=0,
        le=1,
        description=(
            "the most time that gauntlets and ratings may take, as a share (at least half until the first champion); "
            "1: test every net, and make training wait for the result"
        ),
    )
    split_max: int = Field(
        default=8,
        ge=0,
        le=8,
        description="maximum number of parts of a gauntlet that other cores may play at the same time; 0: none",
    )
    proving_games: int = Field(
        default=64, ge=0, le=100_000, description="canary games that a new champion plays right after it is installed"
    )
    rating_games: int | None = Field(
        default=None,
        ge=1,
        le=2000,
        description=(
            "games per opponent in the rating of a champion; null: 200 on the small boards and 64 on the large "
            "ones, at most games_max"
        ),
    )

    @model_validator(mode="after")
    def _check_game_limits(self) -> Self:
        if self.games_max is not None and self.games_max < self.games:
            raise ValueError(
                f"games_max is {self.games_max}, but games is {self.games}; raise games_max to at least "
                f"{self.games}, or lower games"
            )
        return self


Rate = Annotated[float, Field(gt=0, lt=1)]


class PromotionSettings(SettingsSection):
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


class RollbackSettings(SettingsSection):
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


class CurriculumSettings(SettingsSection):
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


class PriorityWeights(SettingsSection):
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
    def _check_nonzero_total(self) -> Self:
        if not self.total:
            raise ValueError("every weight is 0; set at least one above 0")
        return self

    @property
    def total(self) -> float:
        """The sum of the weights, which is always positive."""
        return self.staleness + self.elo_velocity + self.curriculum + self.quality + self.data_deficit

    @property
    def normalised(self) -> "PriorityWeights":
        """The weights scaled to a sum of 1."""
        return PriorityWeights(**{name: value / self.total for name, value in self})


class SchedulerSettings(SettingsSection):
    """Which configuration plays next."""

    weights: PriorityWeights = Field(
        default=PriorityWeights(), description="weights of the factors in selfplay priority"
    )
    minimum_share: float = Field(
        default=0.1,
        ge=0,
        le=1,
        description="minimum share of selfplay for each configuration; capped at an equal share",
    )

    def min_share_per_game(self, games: int) -> float:
        """Return the share of selfplay that each of `games` configurations is guaranteed."""
        return min(self.minimum_share, 1 / max(1, games))


Gigabytes = Annotated[float, Field(gt=0, le=10_000)]
MemoryGb = Gigabytes | Literal["auto"]


class JobMemoryLimits(SettingsSection):
    """Memory at which a job is stopped, by its kind; auto: what its cores have of the machine's, and at least 4 GB."""

    selfplay: MemoryGb = Field(default="auto", description="memory limit for a selfplay job")
    training: MemoryGb = Field(default="auto", description="memory limit for a training run; auto: at least 8 GB")
    gauntlet: MemoryGb = Field(default="auto", description="limit for a gauntlet")
    part: MemoryGb = Field(default="auto", description="memory limit for a part of a gauntlet that another node runs")
    canary: MemoryGb = Field(default="auto", description="memory limit for a canary")


class JobSettings(SettingsSection):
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
    memory_gb_max: JobMemoryLimits = Field(
        default=JobMemoryLimits(), description="memory usage at which a job is stopped"
    )
    trained_by: TrustLevelName = Field(
        default="rented",
        description="which machines may train nets: only your own, rented ones too, or invited ones as well",
    )
    judged_by: TrustLevelName = Field(
        default="rented",
        description="which machines may run gauntlets, canaries and ratings, which choose and rate the champion",
    )


class SlurmSettings(SettingsSection):
    """Jobs on the machines of a Slurm cluster, which share the data folder; `node.cores` is how many they may use."""

    enabled: bool = Field(default=False, description="run jobs through Slurm if execution_backend is auto")
    options: tuple[SlurmOption, ...] = Field(
        default=(),
        description="sbatch options for every job",
        json_schema_extra={"allowed": "a list such as ['--partition=gpu', '--gres=gpu:1', '--time=60']"},
    )


class SafetySettings(SettingsSection):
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


class FileExchangeSettings(SettingsSection):
    """How files travel between nodes."""

    strategy: SyncStrategyName = Field(
        default="hybrid",
        description="hybrid: nodes pass nets on to each other; broadcast: the leader sends them to every node; "
        "ephemeral: games are copied and stalled transfers rerouted within 5 s; auto: ephemeral on spot machines",
    )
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


class StateLogSettings(SettingsSection):
    """The durable log of the state."""

    snapshot_records: int = Field(
        default=10_000, ge=1, le=10_000_000, description="number of records in the state log that triggers a snapshot"
    )
    snapshot_bytes: int = Field(
        default=1 << 24, ge=1 << 12, le=1 << 32, description="size of the state log, in bytes, that triggers a snapshot"
    )


def validate_webhook_url(value: SecretStr) -> SecretStr:
    """Return the value if it is an http:// or https:// URL. Raises ValueError otherwise."""
    try:
        parts = urlsplit(value.get_secret_value())
        is_valid = parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError("use a URL such as https://example.org/hook")
    return value


def split_urls(value: object) -> object:
    """Split a text before each URL, since a URL may itself contain commas; None becomes an empty tuple."""
    if isinstance(value, str):
        return tuple(url for url in re.split(r"(?i)[\s,;]+(?=https?://)", value.strip()) if url)
    return () if value is None else value


WebhookUrl = Annotated[SecretStr, AfterValidator(validate_webhook_url)]


class NotifySettings(SettingsSection):
    """Messages to another program about troubles and new champions."""

    url: WebhookUrl | None = Field(
        default=None,
        description="URL to which the leader posts problems and new champions; treated as a secret; null: none",
        json_schema_extra={"allowed": "an http:// or https:// URL or null; for several, notify.urls"},
    )
    urls: Annotated[tuple[WebhookUrl, ...], BeforeValidator(split_urls)] = Field(
        default=(),
        max_length=8,
        description="more URLs that get the same messages; treated as secrets",
        json_schema_extra={"allowed": "a list of up to 8 http:// or https:// URLs"},
    )

    @property
    def webhook_urls(self) -> dict[str, str]:
        """The distinct webhook URLs, keyed by setting name. Unlike the URLs, the names are safe to show."""
        urls_by_name = {"notify.url": self.url} | {f"notify.urls[{index}]": url for index, url in enumerate(self.urls)}
        receivers: dict[str, str] = {}
        for name, url in urls_by_name.items():
            if url is not None and url.get_secret_value() not in receivers.values():
                receivers[name] = url.get_secret_value()
        return receivers


class MonitoringSettings(SettingsSection):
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
