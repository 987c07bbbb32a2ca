"""The root of all settings, and alternative names for some of them."""

from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from ringrift_core.config import settings_sections
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.config.section_base import SettingsSection, parse_list

BOARD_TYPES = ("square8", "hex8", "square19", "hexagonal")

# Alternative names that unified_loop.yaml may use, and the settings that they stand for
ALIASES = {
    "metrics_port": "node.metrics_port",
    "curriculum.max_weight_multiplier": "curriculum.weight_max",
    "curriculum.min_weight_multiplier": "curriculum.weight_min",
    "curriculum.rebalance_interval_seconds": "curriculum.rebalance_seconds",
}
CONFIGURATIONS = "configurations"  # an alternative form of `games`
RETIRED_BACKENDS = {  # documented names that are no longer a choice, and what to use instead
    "p2p": "jobs always run in the node's own cluster; use auto",
    "ssh": "use deploy/deploy_cluster_resilience.py to set up SSH machines as nodes, and set this to auto",
}
PLAYER_DIGITS = ("2", "3", "4")
ALL_GAMES = tuple(f"{board}_{players}p" for board in BOARD_TYPES for players in PLAYER_DIGITS)


def _reject_duplicate_games(games: tuple[str, ...]) -> tuple[str, ...]:
    if len(set(games)) < len(games):
        raise ValueError("list each game only once")
    return games


def _reject_retired_backend(backend: object) -> object:
    if isinstance(backend, str) and backend in RETIRED_BACKENDS:
        raise ValueError(RETIRED_BACKENDS[backend])
    return backend


def _parse_player_counts(players: object) -> object:
    """Numbers of players as a tuple; accepts a single one, and numbers in quotes."""
    parsed = parse_list(players) if isinstance(players, str) else players
    counts = parsed if isinstance(parsed, tuple) else (parsed,)
    return tuple(int(count) if count in PLAYER_DIGITS else count for count in counts)


def _lowercase(name: object) -> object:
    return name.lower() if isinstance(name, str) else name


def _parse_games(games: object) -> object:
    """Parse a list of games, in which a sole `all` stands for all twelve."""
    names = parse_list(games)
    is_all = isinstance(names, tuple) and tuple(map(_lowercase, names)) == ("all",)
    return ALL_GAMES if is_all else names


GameName = Annotated[str, BeforeValidator(_lowercase), Field(pattern=f"^({'|'.join(BOARD_TYPES)})_[234]p$")]
GameList = Annotated[tuple[GameName, ...], BeforeValidator(_parse_games), AfterValidator(_reject_duplicate_games)]


class GameConfigEntry(SettingsSection):
    """One entry of `configurations`."""

    board_type: Annotated[Literal["square8", "hex8", "square19", "hexagonal"], BeforeValidator(_lowercase)]
    num_players: Annotated[tuple[Literal[2, 3, 4], ...], BeforeValidator(_parse_player_counts)] = Field(min_length=1)


class Settings(SettingsSection):
    """All settings."""

    profile: Literal["local", "demo", "improve", "production"] = Field(
        default="local", description="profile that provides the default settings"
    )
    games: GameList = Field(
        default=("hex8_2p",),
        min_length=1,
        max_length=12,
        description="configurations to train",
        json_schema_extra={
            "allowed": (
                "a list such as [hex8_2p], or all; the boards are square8, hex8, square19 and hexagonal, and the "
                "player counts are 2p, 3p and 4p"
            )
        },
    )
    paused_games: GameList = Field(
        default=(),
        max_length=12,
        description="configurations in `games` that get no new jobs; their champions and data are kept",
        json_schema_extra={"allowed": "a list such as [hex8_2p], or [] for none"},
    )
    seed: int = Field(default=1, ge=0, le=(1 << 63) - 1, description="base seed from which every job's seed is derived")
    execution_backend: Annotated[Literal["auto", "local", "slurm"], BeforeValidator(_reject_retired_backend)] = Field(
        default="auto", description="where jobs run: on this machine or through Slurm; auto: follow slurm.enabled"
    )
    node: NodeSettings = Field(default_factory=NodeSettings)
    selfplay: settings_sections.SelfplaySettings = settings_sections.SelfplaySettings()
    training: settings_sections.TrainingSettings = settings_sections.TrainingSettings()
    evaluation: settings_sections.EvaluationSettings = settings_sections.EvaluationSettings()
    promotion: settings_sections.PromotionSettings = settings_sections.PromotionSettings()
    rollback: settings_sections.RollbackSettings = settings_sections.RollbackSettings()
    curriculum: settings_sections.CurriculumSettings = settings_sections.CurriculumSettings()
    scheduler: settings_sections.SchedulerSettings = settings_sections.SchedulerSettings()
    jobs: settings_sections.JobSettings = settings_sections.JobSettings()
    slurm: settings_sections.SlurmSettings = settings_sections.SlurmSettings()
    safety: settings_sections.SafetySettings = settings_sections.SafetySettings()
    exchange: settings_sections.FileExchangeSettings = settings_sections.FileExchangeSettings()
    log: settings_sections.StateLogSettings = settings_sections.StateLogSettings()
    notify: settings_sections.NotifySettings = settings_sections.NotifySettings()
    monitoring: settings_sections.MonitoringSettings = settings_sections.MonitoringSettings()
    rental: RentalSettings = RentalSettings()

    @property
    def active_games(self) -> tuple[str, ...]:
        """The games that are not paused; there may be none."""
        return tuple(game for game in self.games if game not in self.paused_games)

    @property
    def uses_slurm(self) -> bool:
        """Whether jobs run through Slurm."""
        return self.execution_backend == "slurm" or (self.execution_backend == "auto" and self.slurm.enabled)
