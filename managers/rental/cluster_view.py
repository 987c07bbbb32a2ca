"""What the node that rents knows of its cluster: the nodes of rented machines, and whether there is work for more."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from managers.rental.traffic_costs import TrafficReading


@dataclass(frozen=True, slots=True)
class RentedNodeActivity:
    """The node of a rented machine, which is a member of the cluster."""

    is_heard: bool
    is_busy: bool = False  # runs a job that takes long to show a result, such as a training run
    is_testing: bool = False  # runs a gauntlet or a rating
    games: int = 0  # number of games that the node has played
    is_withdrawn: bool = False  # its games failed verification
    gpu_computes: bool | None = None  # None: unknown, or no job needs a GPU
    traffic: TrafficReading | None = None  # the latest reading of its network counters
    evaluations: Mapping[str, int] = field(default_factory=dict)  # positions evaluated in its selfplay, by game
    only_plays_with_nets: bool = False  # it has jobs, and all of them are selfplay with a net


@dataclass(frozen=True, slots=True)
class GameProgress:
    """Whether a game is getting stronger. Times are unix seconds, and 0 if there is no such event."""

    gain_times: tuple[float, ...] = ()  # the promotions of nets trained here that are gains
    is_champion_unrated: bool = False
    untested_since: float = 0.0  # when the oldest net was trained that is newer than every finished test
    stalled_since: float = 0.0  # the nets since then have failed enough tests for a pause
    failed_at: float = 0.0  # the latest failure of a kind of job that keeps failing
    failure: str = ""  # which jobs those are, and their error

    @property
    def gained_at(self) -> float:
        """The time of the latest gain."""
        return max(self.gain_times, default=0.0)


@dataclass(frozen=True, slots=True)
class ClusterView:
    """The cluster at one moment; view_builder.py builds it."""

    nodes: Mapping[str, RentedNodeActivity] = field(default_factory=dict)  # by name
    work: str = ""  # what more machines would do; "": nothing
    join_problem: str = ""  # why a new machine could not join; "": nothing is known to prevent it
    uses_tunnels: bool = False  # new machines cannot call the cluster, so the renter has to call them
    useful_machines: int | None = None  # rented machines that the cluster can use; None: any number
    limit_reason: str = ""  # why it cannot use more
    count_delay_s: float = 0.0  # how far the game counts may lag behind in a large cluster
    net_sizes: Mapping[str, str] = field(default_factory=dict)  # the size of each game's current net
    progress: Mapping[str, GameProgress] | None = None  # by active game; None if `rental.follow_gains` is off
    settings_revision: int = 0
    paused_games: tuple[str, ...] = ()  # `ClusterState.rental_paused_games`
    rental_ends_at: float = 0.0  # `ClusterState.rental_ends_at`
    final_tests_at: float = 0.0  # `ClusterState.final_tests_at`
    trained_elo: float = 0.0  # the sum of the champions' Elo above the bundled and other supplied nets
