"""The records of a node's status, for people and scripts: `/status`, `--status --json` (docs/formats/status.md).

Times are unix seconds, `in_s` and `uptime_s` seconds; lists are bounded, strings are truncated.
"""

from typing import Literal

from pydantic import Field

from managers.cluster.download_reports import NetDownloadReceipt, PendingNetDownload
from managers.cluster.hardware_reports import GpuReport, NodeResources, NodeVersions
from managers.cluster.usage_records import GpuEfficiency
from managers.events.records import ActivityLine, EventRow
from managers.files.records import MissingShards
from managers.promotion.records import PromotionResult, PromotionTicket
from managers.report.status_lists import FindingRow, SlowdownCause, WaitReasonRow
from managers.runtime.condition import Condition
from managers.runtime.duties import DutyStatus
from managers.runtime.health import Health
from managers.state.printable_line import Line
from managers.state.records.base import StateRecord
from managers.state.records.members import Halt
from managers.state.records.tasks import AblationResult, OpponentResult
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloBound, EloScale
from ringrift_core.evaluation.ratings.gain_verdict import Verdict

STATUS_FORMAT = "ringrift.status/2"
STATUS_BYTES_MAX = 256 << 10
SHORTENED_LISTS = ("jobs", "waits", "findings", "missing", "recent", "recent_events", "peers", "notes", "conditions")
LATEST_LAST_LISTS = frozenset({"recent", "recent_events"})  # these are shortened from the front
CANDIDATES_MAX = 5  # how many of each game's latest candidates are listed
JOBS_MAX = 100
DAEMONS_MAX = 128
WAITS_MAX = 100
FINDINGS_MAX = 50
CONDITIONS_MAX = 128
OUTCOMES_MAX = 30
EVENTS_MAX = 30
REQUESTS_MAX = 10  # how many of the latest promotion requests are listed
PEERS_MAX = 50  # how many peers are listed, unless all are requested


class ChampionStatus(StateRecord):
    """The champion of a configuration: the net that is published, and that candidates must beat."""

    sha256: str
    version: int
    kind: str  # how it became champion: gate, manual, rollback, bundled
    since: float
    reason: Line
    elo: float | None  # the latest estimate
    elo_margin: float | None  # half the width of the 95 % interval
    elo_at_start: float | None  # the estimate when it became champion; None if the search version has changed since
    win_rates: tuple[OpponentResult, ...]  # results of the gauntlet that promoted it, while the state keeps them
    previous: str | None  # what a rollback would install
    ablations: tuple[AblationResult, ...] = ()  # the additional matchups that a first champion played in its gauntlet
    vs_bundled: BundledNetResult | None = None
    unrated_reason: str = ""  # why `vs_bundled` is missing (learning/champion_strength.py)
    unrated_text: Line = ""  # that reason in words, which follow the champion's name in a sentence
    rated_at: float | None = None  # when it was rated on the ladder
    elo_scale: EloScale = "old"  # the scale of every Elo of this game
    elo_bound: EloBound | None = None
    old_scale_elo: float | None = None  # its Elo on the old scale; set once the ladder has taken over
    fails_no_net_baseline: bool = False
    verdict: Verdict | None = None  # against the net that the game began with; null until both are rated
    improved_at: float | None = None  # the latest promotion that was a gain (learning/measured_gains.py)
    plateau_since: float | None = None  # `improved_at`, or else the first promotion
    name: Line = ""  # given by a user


class CandidateStatus(StateRecord):
    """A net that was a candidate, and its present status."""

    sha256: str
    version: int
    status: str
    at: float
    elo: float | None
    reason: Line


class PredictedMilestone(StateRecord):
    """Something that is expected next."""

    what: Literal["training", "candidate", "verdict"]  # a training starts, a candidate is trained, a verdict is reached
    in_s: float | None  # None: unknown yet
    # `in_s_low` and `in_s_high` give a range, from the spread of rates and of earlier jobs
    in_s_low: float | None = None
    in_s_high: float | None = None
    # for a verdict, the chance that the candidate passes, judging by recent ones; None: unknown
    chance: float | None = None
    text: Line


class CandidateStage(StateRecord):
    """Where the next champion of a configuration is."""

    number: Literal[0, 1, 2, 3]  # 0: selfplay, 1: training, 2: gauntlet, 3: ready for promotion
    share: float | None  # how much of this step is done, 0 to 1; None: unknown
    text: Line
    job: str | None = None  # the training or the gauntlet


class GameStatus(StateRecord):
    """The status of one configuration."""

    game: str
    phase: Literal["bootstrap", "learning"]
    champion: ChampionStatus | None
    champions: int  # the number of champions so far, including those that were rolled back
    current: str | None  # the net that plays selfplay
    size: str | None = None  # of that net
    selfplay_with: str  # that net or, before there is one, the built-in player
    candidates: tuple[CandidateStatus, ...]  # the latest first
    nets: int
    games: int
    rows: int
    evaluations: int
    new_games: int  # games since the last training run was queued
    unsaved_games: int = 0  # finished by running jobs, and not counted in `games` and `new_games` yet
    games_wanted: int  # new games that the next training run needs
    games_per_h: float | None
    freshness_h: float | None  # age of the newest games
    rows_per_new_row: float
    elo_per_h: float
    urgency: str
    stuck: int  # candidates in a row that did not pass
    regression: bool
    losses: dict[str, float]  # losses of the latest training run, on games that are never trained on
    training: Line  # why training is starting now, or is not
    selfplay_share: float | None  # the share of all selfplay that this game should get
    share_parts: dict[str, float]  # parts of the score that the share comes from
    pace: Line = ""  # what the loop has chosen for selfplay and training, and why; "": it has no net yet
    plan: tuple[Line, ...] = ()  # each value with which the game learns next, and its reason
    held: Line  # why automatic rollbacks are suspended; "" when they are not
    blocked: int
    milestones: tuple[PredictedMilestone, ...]
    step: CandidateStage | None = None
    paused: bool = False
    bundled_elo: float | None = None  # the bundled net's Elo; None on the old scale
    opponent_elos: dict[str, float] = Field(default_factory=dict)  # of some built-in players; empty on the old scale
    untested_since: float | None = None  # when the oldest net was trained that is newer than every finished test
    resumed_at: float | None = None  # when it was last added or resumed, as far as this node knows
    tally: dict[str, int]  # all trainings, verdicts, promotions and rollbacks (state/reducers/counters.py)


class JobStatusRow(StateRecord):
    """A job in a list."""

    id: str
    kind: str
    game: str
    status: str
    node: str | None
    queued_at: float
    started_at: float | None
    attempts: int
    progress: Line
    reason: Line
    cpu_s: float | None
    rss_bytes: int | None
    silent_s: float | None = None  # time since its last sign of work, as its node last reported
    gpu: int | None = None  # the GPU that it was granted; `gpu` and `device` are set only for jobs of this node
    device: Line = ""  # where its net has computed: "cpu" or the UUID of a GPU; "": nowhere yet
    ended_at: float | None = None
    net: str | None = None  # digest of the net that it has trained, or tests, or began to play with
    # How much of the job is done. This and the following fields are None while unknown, and after the end.
    share: float | None = None
    left_s: float | None = None
    left_s_low: float | None = None
    left_s_high: float | None = None
    per_s: float | None = None  # steps of a training run, games of other jobs
    loss: float | None = None  # set only for a training run
    heuristic_share: float | None = None  # the share of games that a gauntlet has won so far against the heuristic


class DaemonRow(StateRecord):
    """A supervised service of the node."""

    state: str
    critical: bool
    stalled: bool
    restarts: int
    last_error: Line


class PeriodicLoopRow(StateRecord):
    """A periodic loop under its documented name, and the service that does its work."""

    daemon: str
    interval_s: float
    last_run_at: float | None
    state: str


class WorkQueueCounts(StateRecord):
    """Jobs that have not ended, counted."""

    queued: int
    assigned: int  # jobs that their node has not started yet
    running: int
    by_kind: dict[str, int]


class PendingPromotion(StateRecord):
    """The net of a configuration that may be promoted next, and what a candidate needs for that."""

    waiting: str | None  # a net that has passed, else one whose gauntlet is not over
    thresholds: dict[str, float]  # share of first places that must be exceeded, by opponent


class PromotionStatus(StateRecord):
    """The latest gauntlet, the requests to promote, and the state of each configuration."""

    last_evaluation: PromotionResult | None
    requests: tuple[PromotionTicket, ...]  # the latest first
    games: dict[str, PendingPromotion]


class NetInstallStatus(StateRecord):
    """Which nodes have installed a champion's net."""

    nodes: tuple[str, ...]  # the nodes whose canonical file has the net's digest
    missing: tuple[str, ...]  # other nodes, which should have it
    # The download progress or problem of the missing nodes, where known.
    awaited: dict[str, PendingNetDownload] = Field(default_factory=dict)
    strategy: str = "hybrid"  # the sync strategy for this net
    # How each node downloaded the net. In a large cluster, only this node's neighbours are listed.
    receipts: dict[str, NetDownloadReceipt] = Field(default_factory=dict)


class EloStatus(StateRecord):
    """The latest Elo in a configuration, with the search that gauntlets use."""

    champion: float | None
    best: float | None  # the highest Elo among all nets of the game
    elo_scale: EloScale = "old"


class ChampionRow(StateRecord):
    """A champion in short."""

    sha256: str
    version: int
    elo: float | None
    since: float
    elo_scale: EloScale = "old"
    elo_bound: EloBound | None = None


class NodeRow(StateRecord):
    """A member of the cluster."""

    node_id: str
    self: bool  # True for the node that gives this status
    session: int
    cores: int  # cores that jobs may use
    gpus: int
    memory_bytes: int
    alive: bool
    draining: bool
    joined_at: float
    public_key: str  # Ed25519, base64url; "": unknown
    versions: NodeVersions | None  # None: unknown
    voter: bool = False  # votes in the consensus
    spot: bool = False  # a machine that its provider may take away at any time
    addresses: tuple[Line, ...] = ()  # where other nodes reach it, the best address first
    unfit: Line = ""  # why it gets no jobs; "" when no reason is known
    unfit_reason: str = ""  # the reason code for `unfit`, if known
    # from its latest heartbeat; only the leader has this, and only for other nodes
    resources: NodeResources | None = None
    health: str | None = None  # as it reports it: `ok`, or `degraded` or `failing` with a cause; None: unknown
    heard_ago_s: float | None = None  # time since it was last heard; None: unknown
    round_trip_s: float | None = None  # the round-trip time of a heartbeat; available only together with `resources`
    # How far its clock is ahead of the leader's; available only together with `resources`.
    clock_ahead_s: float | None = None
    games_per_h: float | None = None  # rate of new games that count; None: not measured yet
    # its speed relative to the fastest node at the same jobs, which has 1; None: not measured yet
    speed: float | None = None
    gpu_devices: tuple[GpuReport, ...] = ()  # every node knows its own GPUs, and the leader knows all from heartbeats
    # Only `/nodes` fills the next three fields (slowdowns.py). For other nodes, they are what the leader knows.
    hardware: Line = ""  # processor, cores and GPUs in short; the same for comparable machines
    # The games per hour that it should play; None if there is no machine to compare it with.
    expected_per_h: float | None = None
    causes: tuple[SlowdownCause, ...] = ()  # why it plays fewer games than expected


class OwnMachineStatus(StateRecord):
    """The node's machine, and where the node is reached."""

    cores: int  # cores that jobs may use
    addresses: tuple[Line, ...]  # where it listens
    disk_free_bytes: int | None = None  # this and the following are None before the first measurement
    disk_bytes: int | None = None
    memory_free_bytes: int | None = None
    memory_bytes: int | None = None
    cpu_percent: float | None = None
    unfit: Line = ""  # why no job is started here
    unfit_reason: str = ""  # the reason code for `unfit`, if known
    gpus: tuple[GpuReport, ...] = ()  # the GPUs that this node may use
    gpus_total: int = 0
    gpu_trouble: Line = ""  # why the data on the GPUs is missing or stale


class GpuEfficiencyStatus(GpuEfficiency):
    """The share of paid GPU time that reached training, with sentences for people."""

    text: Line
    why: Line  # the bottleneck; "" without one
    remedy: Line  # "" unless it needs attention


class NodeStatus(StateRecord):
    """The whole status of a node."""

    form: str = STATUS_FORMAT
    running: bool  # False if the status was read from the data folder of a stopped node
    node_id: str
    role: str  # leader or follower; none: not running, or without a leader
    leader_id: str | None
    term: int | None  # the Raft term in which the leader was elected; None in a cluster of one
    epoch: int  # seq of the command by which the leader claimed leadership
    cluster_id: str | None  # None: not founded yet
    schema_version: int = 1  # the schema of the replicated state
    voters: tuple[str, ...]  # nodes that vote in the consensus; none in a cluster of one
    missing_voters: tuple[str, ...] = ()  # the voters to which this node is not connected; set only if it votes itself
    alive_peers: tuple[str, ...]  # other nodes that are alive
    alive_hosts: tuple[str, ...]  # the HOST:PORT of each live peer that has an address
    alive_peer_count: int
    peers: tuple[NodeRow, ...]  # the other nodes
    self: OwnMachineStatus
    versions: NodeVersions
    session: int
    pid: int | None
    data_dir: str
    at: float
    uptime_s: float
    seq: int
    health: Health
    halt: Halt | None
    clock_apart_s: float  # how much the machine's clock is ahead of the node's
    games: tuple[GameStatus, ...]
    champions: dict[str, ChampionRow]  # by configuration, as are the next two
    current_net: dict[str, str]
    elo: dict[str, EloStatus]
    jobs: tuple[JobStatusRow, ...]
    jobs_total: int
    work_queue: WorkQueueCounts
    gpu_efficiency: GpuEfficiencyStatus | None = None  # only on the leader, and if machines were rented recently
    duties: tuple[DutyStatus, ...] = ()  # the recurring work that this node monitors
    promotion_status: PromotionStatus
    model_distribution: dict[str, NetInstallStatus]  # by digest of a champion
    sync_strategy: str = "hybrid"  # `exchange.strategy`
    daemons: dict[str, DaemonRow]
    loops: dict[str, PeriodicLoopRow]
    conditions: tuple[Condition, ...] = ()  # all that is wrong; on the leader also what the members report
    waits: tuple[WaitReasonRow, ...] = ()
    findings: tuple[FindingRow, ...] = ()
    missing: tuple[MissingShards, ...] = ()
    recent: tuple[ActivityLine, ...]  # what happened recently, for people; the latest last
    recent_events: tuple[EventRow, ...]  # the latest events, for programs
    notes: tuple[Line, ...] = ()  # what was found at the start, such as a port that was taken


def encode_status(status: NodeStatus) -> bytes:
    """Encode a status as JSON, halving its lists until it fits into STATUS_BYTES_MAX."""
    content = status.model_dump_json().encode()
    divisor = 2
    while len(content) > STATUS_BYTES_MAX and divisor <= JOBS_MAX * 2:
        changes: dict[str, object] = {}
        for name in SHORTENED_LISTS:
            rows = getattr(status, name)
            kept_count = len(rows) // divisor
            changes[name] = rows[len(rows) - kept_count :] if name in LATEST_LAST_LISTS else rows[:kept_count]
        requests = status.promotion_status.requests[: REQUESTS_MAX // divisor]
        changes["promotion_status"] = status.promotion_status.model_copy(update={"requests": requests})
        content = status.model_copy(update=changes).model_dump_json().encode()
        divisor *= 2
    return content
