"""The learning state of each configuration: candidates, current net, champion, ratings and canary results.

The current net plays selfplay, and the next training starts from it. The champion is the published net, and candidates
play against it. Only `promote` and `roll_back` change the champion, each as a compare-and-set, and each begins a new
reign. Candidates are counted per reign, because each is tested more strictly than the one before.
"""

from collections.abc import Collection
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from managers.state.field_bounds import sum_plausible_counts
from managers.state.identity_cache import cache_by_identity
from managers.state.records import tasks
from managers.state.records.base import (
    Count,
    Digest,
    Elo,
    Game,
    Name,
    SearchVersion,
    StateRecord,
    Stem,
    Text,
    Time,
    append_bounded,
    optional_field,
)
from managers.state.records.game_spans import GameSpan
from managers.state.records.jobs import Job, JobEndCause, JobStatus
from managers.state.records.ladder_ratings import LadderRating, RatingOutcome
from managers.state.records.run_history import RunHistory
from managers.state.refusals import CommandRefused, RefusalCode
from ringrift_core.config.field_types import NetSize
from ringrift_core.config.settings_sections import SyncStrategyName
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.ratings.estimates import EloScale
from ringrift_core.game.config_key import ConfigKey

NETS_MAX = 2_000  # candidates that are remembered per configuration
REIGNS_MAX = 200
# Most nodes whose games are counted. Former members keep their entries, or their games would count as new again.
COUNTED_MAX = 10_000
BLOCKS_MAX = 5_000  # canary blocks of a reign that are remembered
ROLLBACKS_MAX = 1_000
BLOCKED_MAX = 1_000
SKIPPED_GAUNTLET = "promotion.skip_gauntlet (RINGRIFT_SKIP_GAUNTLET) is set"
DISASTER_ELO = -150.0  # relative to the champion; a candidate as weak as this is not used for selfplay


class NetStatus(StrEnum):
    """The stages of a candidate."""

    CANDIDATE = "candidate"  # waits for its gauntlet, or is in it
    UNJUDGED = "unjudged"  # no gauntlet was requested, or it ended without a verdict
    PASSED = "passed"  # may be promoted while the champion it met is still champion
    NOT_PASSED = "not passed"
    PROMOTED = "promoted"
    ROLLED_BACK = "rolled back"


class AbortedGauntlet(StateRecord):
    """A gauntlet job that ended without a verdict."""

    job: Name
    status: JobStatus
    cause: JobEndCause | None


class UserEloBaseline(StateRecord):
    """The part of a user's `set_baseline` metrics that later ratings are compared with."""

    elo: Elo | None  # None if the metrics have no Elo
    search: SearchVersion = optional_field(1)  # search version of the ratings when the baseline was set
    scale: EloScale = optional_field("old")


class NetRecord(StateRecord):
    """A net that the cluster trained or that a person supplied."""

    sha256: Digest
    size_bytes: Count
    version: Count  # a label for people: the generation along its parents
    parent: Digest | None
    at: Time
    samples_total: Count
    evaluations: Count
    job: Name | None  # the training that made it; None: supplied by a person
    status: NetStatus = NetStatus.CANDIDATE
    gauntlet: Stem | None = None  # the stem of the result file of its latest gauntlet
    against: Digest | None = None  # the champion that it played in that gauntlet
    reason: Text = ""  # the message of its gauntlet or rollback; show it with `net_status_reason`
    aborted: AbortedGauntlet | None = optional_field(None)  # cleared by the next gauntlet or a rollback
    arch: NetSize = optional_field("nano")  # as its checkpoint names it
    user_baseline: UserEloBaseline | None = optional_field(None)
    name: str = optional_field("")  # given by a user, like the note (net_labels.py)
    note: str = optional_field("")
    # Its win rate against the champion named in `against`.
    champion_share: tasks.Share | None = optional_field(None)

    @property
    def label(self) -> str:
        """What sentences call this net: the name that a user gave it, or else its version."""
        return self.name or f"v{self.version}"


class Reign(StateRecord):
    """The period in which one net is champion: since when and why."""

    sha256: Digest
    seq: Count  # the seq of the command that began the reign, which identifies it
    at: Time
    kind: Literal["gate", "manual", "rollback", "bundled"]
    replaced: Digest | None
    evidence: Stem | None  # the stem of the result file of the gauntlet that led to the promotion
    reason: Text
    elo: Elo | None = None  # its rating on the old scale when the reign began
    # Search version of `elo`, and of the reign's baselines and canary games.
    search: SearchVersion = optional_field(1)
    is_automatic: bool = optional_field(default=False)  # it is "manual" because of a setting; nobody has chosen its net


class RollbackRecord(StateRecord):
    """The replacement of a champion by an earlier one."""

    from_sha256: Digest
    to_sha256: Digest
    seq: Count
    at: Time
    trigger: Literal["manual", "auto_elo", "auto_error"]
    reason: Text
    metrics: dict[Name, float | None] = Field(default_factory=dict)


class TimestampedCanaryResults(tasks.CanaryBlocks):
    """Canary blocks and when they were reported."""

    at: Time
    # The node that played the games; None if it is not known.
    node: Name | None = optional_field(None)


class CanaryJobGameCounts(StateRecord):
    """The games of one canary job, and how many of them failed."""

    at: Time
    games: Annotated[int, Field(ge=1)]
    failed: Count
    # The node that played the games; None if it is not known.
    node: Name | None = optional_field(None)


class ChampionGauntletBaseline(StateRecord):
    """The champion's result against one opponent in the gauntlet that it was promoted by."""

    opponent: Digest
    blocks: tuple[Count, ...]  # entry k is the number of blocks in which the champion won exactly k games


class SelfplayCount(StateRecord):
    """How much selfplay data of a configuration a node has ever had, deleted shards included."""

    games: Count = 0
    rows: Count = 0
    evaluations: Count = 0
    newest_at: Time = 0.0


class NetSyncStrategyOverride(StateRecord):
    """A sync strategy that replaces `exchange.strategy` for one net."""

    sha256: Digest
    strategy: SyncStrategyName


class Learner(StateRecord):
    """The learning state of one configuration."""

    game: Game
    nets: dict[str, NetRecord] = Field(default_factory=dict)
    current: Digest | None = None
    reigns: tuple[Reign, ...] = ()  # the last one is the current one
    judged: Count = 0  # candidates whose gauntlet was queued in this reign
    blocked: dict[str, str] = Field(default_factory=dict)  # nets that the gate may not promote, with the reason
    data: dict[str, SelfplayCount] = Field(default_factory=dict)  # by node
    game_spans: tuple[GameSpan, ...] = optional_field(())  # when the games of `data` were counted
    trained_rows: Count = 0  # samples that existed when the latest completed training was queued
    trained_games: Count = 0
    trained_at: Time | None = None
    # Samples that were counted since that run, but then deleted or lost with their machines.
    lost_rows: Count = optional_field(0)
    lost_games: Count = optional_field(0)
    baselines: tuple[ChampionGauntletBaseline, ...] = ()
    seen: tuple[TimestampedCanaryResults, ...] = ()  # canary blocks of this reign
    job_games: tuple[CanaryJobGameCounts, ...] = ()  # game counts of this reign's canary jobs
    canaries: Count = 0  # number of canary jobs that were queued in this reign
    canary_at: Time | None = None  # when the latest canary job was queued
    rollbacks: tuple[RollbackRecord, ...] = ()
    held: Text = ""  # why automatic rollbacks are suspended until a person reviews them; "": they are not
    # On the old scale: a joint fit over all stored games, used until the first rating on the ladder.
    ratings: tuple[tasks.AgentRating, ...] = ()
    rated_at: Time | None = None
    rated_search: SearchVersion = optional_field(1)  # search version of all `ratings`
    search_gain: Elo = optional_field(0.0)  # Elo that the champion gained when `rated_search` last changed
    tally: dict[Name, Count] = Field(default_factory=dict)  # counts over all time (reducers/counters.py)
    core_seconds: dict[Name, Count] = optional_field({})  # by kind of work (reducers/compute_time.py)
    sync_override: NetSyncStrategyOverride | None = optional_field(None)  # only the latest is kept
    history: RunHistory = optional_field(())
    ladder_ratings: dict[str, LadderRating] = optional_field({})  # by digest, the latest last
    outdated_rows: Count = optional_field(0)  # samples of the weaker players that the bundled net replaced

    @property
    def current_reign(self) -> Reign | None:
        """The present reign."""
        return self.reigns[-1] if self.reigns else None

    @property
    def champion(self) -> str | None:
        """The champion's digest."""
        return self.reigns[-1].sha256 if self.reigns else None

    @property
    def player(self) -> str | None:
        """The net that plays selfplay and is trained further.

        This is the current net, or the champion if the current net is far weaker than it (DISASTER_ELO).
        """
        return self.champion if self._is_current_net_a_disaster else self.current

    @property
    def _is_current_net_a_disaster(self) -> bool:
        net = self.nets.get(self.current or "")
        if net is not None and net.champion_share is not None and net.against == self.champion:
            return net.champion_share <= elo_to_win_rate(DISASTER_ELO, ConfigKey.parse(self.game).players)

        # Without a direct result against the champion, compare their ratings.
        current = self.rating(self.current)
        champion = self.rating(self.champion)
        return current is not None and champion is not None and current.elo <= champion.elo + DISASTER_ELO

    @property
    def elo_scale(self) -> EloScale:
        """The scale of every Elo that is shown for this game. The first rating on the ladder ends the old scale."""
        return "old" if self.ratings and not self.ladder_ratings else "ladder"

    @property
    def has_learning_started(self) -> bool:
        """Whether a net was trained, tested or promoted; one that was only uploaded does not count."""
        return any(net.job or net.aborted or net.status is not NetStatus.UNJUDGED for net in self.nets.values())

    @property
    def rollback_target(self) -> str | None:
        """The net that a rollback would install: the newest earlier champion that is not blocked."""
        earlier = (reign.sha256 for reign in reversed(self.reigns[:-1]))
        return next((sha256 for sha256 in earlier if sha256 != self.champion and sha256 not in self.blocked), None)

    @property
    def total_data(self) -> SelfplayCount:
        """The data of all nodes, without counts that are out of bounds."""
        return _sum_all_counts(self.data)

    def total_data_without_nodes(self, nodes: Collection[str]) -> SelfplayCount:
        """Sum the data of all nodes except `nodes`, leaving out counts that are out of bounds."""
        return _sum_counts([count for node, count in self.data.items() if node not in nodes])

    @property
    def untrained_data(self) -> SelfplayCount:
        """The games and samples that have arrived since the latest completed run was queued, and are still usable.

        If that run saw more than today's total, it counted data that `total_data` leaves out. Then all data is new.
        """
        total = self.total_data
        games = total.games - self.trained_games
        rows = total.rows - self.trained_rows
        games = max(0, (total.games if games < 0 else games) - self.lost_games)
        rows = max(0, (total.rows if rows < 0 else rows) - self.lost_rows)
        recent_rows = min(rows, max(0, total.rows - self.outdated_rows))  # the games among them are an estimate
        return SelfplayCount(games=games * recent_rows // rows if rows else games, rows=recent_rows)

    def net_version(self, sha256: str) -> int | None:
        """The version number by which people know a net; None if the state does not have it."""
        net = self.nets.get(sha256)
        return None if net is None else net.version

    def rating(self, sha256: str | None) -> LadderRating | tasks.AgentRating | None:
        """A net's rating on `elo_scale`."""
        return self.old_scale_rating(sha256) if self.elo_scale == "old" else self.ladder_ratings.get(sha256 or "")

    def old_scale_rating(self, sha256: str | None) -> tasks.AgentRating | None:
        """A net's rating by the joint fit, at its highest simulation count, the one that the gate plays with."""
        ratings = [rating for rating in self.ratings if rating.sha256 == sha256]
        return max(ratings, key=lambda rating: rating.sims or 0, default=None)

    def is_elo_comparable(self, search: int, scale: EloScale = "old") -> bool:
        """Whether an Elo of this search version and scale may be compared with the ratings."""
        if scale == "ladder" or self.ladder_ratings:
            return scale == self.elo_scale
        return not self.ratings or search == self.rated_search

    def anchor_nets(self, most: int) -> tuple[str, ...]:
        """Up to `most` former champions that candidates also play against, latest first; blocked ones are left out."""
        anchors: list[str] = []
        for reign in reversed(self.reigns):
            if reign.sha256 not in {self.champion, *anchors} and reign.sha256 not in self.blocked:
                anchors.append(reign.sha256)
        return tuple(anchors[:most])


def update_data_count(learner: Learner, node: str, count: SelfplayCount) -> Learner:
    """Update the counts of a node; they only grow, so an outdated report is refused."""
    if node not in learner.data and len(learner.data) >= COUNTED_MAX:
        raise CommandRefused(RefusalCode.TOO_MANY_DATA_NODES, limit=COUNTED_MAX)
    previous = learner.data.get(node, SelfplayCount())
    merged = SelfplayCount(
        games=max(previous.games, count.games),
        rows=max(previous.rows, count.rows),
        evaluations=max(previous.evaluations, count.evaluations),
        newest_at=max(previous.newest_at, count.newest_at),
    )
    if merged == previous:
        raise CommandRefused(RefusalCode.COUNTS_NOT_GROWN)
    return learner.model_copy(update={"data": {**learner.data, node: merged}})


def write_off_lost_games(learner: Learner, task: tasks.TrainingTask, available: SelfplayCount) -> Learner:
    """Mark the new games that a run was queued for as lost, except those that are still `available`."""
    total = learner.total_data
    games = min(task.games_made, total.games) - learner.trained_games - available.games
    rows = min(task.rows_made, total.rows) - learner.trained_rows - available.rows
    return learner.model_copy(update={"lost_games": max(0, games), "lost_rows": max(0, rows)})


def add_candidate(learner: Learner, made: tasks.TrainingOutcome, *, parent: str | None, job: str, at: float) -> Learner:
    """Add a trained net; it becomes the current net at once when there is no champion to test it against."""
    net = NetRecord(
        sha256=made.candidate,
        size_bytes=made.size_bytes,
        arch=made.arch,
        version=made.version,
        parent=parent,
        at=at,
        samples_total=made.samples_total,
        evaluations=made.evaluations,
        job=job,
        status=NetStatus.UNJUDGED,
    )
    learner = with_net(learner, net)
    return learner if learner.champion else learner.model_copy(update={"current": made.candidate})


def build_gauntlet_task(
    learner: Learner, candidate: str, gate: tasks.GauntletOptions, seed: int, search: int
) -> tuple[Learner, tasks.GauntletTask]:
    """Build the task of a candidate's gauntlet, and return it with a learner that has counted the gauntlet."""
    net = require_net(learner, candidate)
    if candidate == learner.champion:
        raise CommandRefused(RefusalCode.CANDIDATE_IS_CHAMPION, net=_short_id(candidate))
    task = tasks.GauntletTask(
        game=learner.game,
        candidate=candidate,
        champion=learner.champion,
        anchors=learner.anchor_nets(gate.anchors_max),
        candidate_number=learner.judged + 1,
        seed=seed,
        form=gate,
        search=search,
    )
    if gate.dry_run:
        return learner, task

    pending_net = net.model_copy(update={"status": NetStatus.CANDIDATE, "reason": "", "aborted": None})
    return with_net(learner, pending_net).model_copy(update={"judged": learner.judged + 1}), task


def make_candidate_current(learner: Learner, task: tasks.GauntletTask, *, games: int, wins: int) -> Learner:
    """Make a candidate the current net after the first games of its gauntlet.

    Raises CommandRefused if their result is a disaster (DISASTER_ELO), or if a newer net is the current one.
    """
    candidate = task.candidate
    if task.champion != learner.champion:
        raise CommandRefused(RefusalCode.CHAMPION_REPLACED)
    if task.form.asked:
        raise CommandRefused(RefusalCode.UNEXPECTED_QUALIFICATION, wins=wins, games=games)
    if games < task.form.qualify_games or wins > games:
        raise CommandRefused(RefusalCode.INVALID_QUALIFICATION, wins=wins, games=games, minimum=task.form.qualify_games)

    net = require_net(learner, candidate)
    if candidate in learner.blocked:
        raise CommandRefused(RefusalCode.NET_BLOCKED, net=_short_id(candidate), reason=learner.blocked[candidate])
    disaster_win_rate = elo_to_win_rate(DISASTER_ELO, ConfigKey.parse(learner.game).players)
    if wins <= disaster_win_rate * games:
        raise CommandRefused(RefusalCode.CANDIDATE_TOO_WEAK, wins=wins, games=games)
    current = learner.nets.get(learner.current or "")
    if current is not None and current.at > net.at:
        raise CommandRefused(RefusalCode.NEWER_NET_IN_USE)
    return learner.model_copy(update={"current": candidate})


def record_gauntlet_verdict(learner: Learner, task: tasks.GauntletTask, outcome: tasks.GauntletOutcome) -> Learner:
    """Record a gauntlet's verdict, unless it is a dry run."""
    if task.form.dry_run:
        return learner
    net = require_net(learner, task.candidate)
    status = NetStatus.PASSED if outcome.verdict == "passed" else NetStatus.NOT_PASSED
    if net.status in {NetStatus.PROMOTED, NetStatus.ROLLED_BACK}:  # a person decided while the gauntlet ran
        status = net.status
    verdict = {"status": status, "gauntlet": outcome.result, "against": task.champion, "reason": outcome.reason}
    updated = net.model_copy(update={**verdict, "aborted": None, "champion_share": outcome.champion_share})
    return with_net(learner, updated)


def record_aborted_gauntlet(learner: Learner, candidate: str, gauntlet: Job) -> Learner:
    """Mark a candidate as UNJUDGED because its gauntlet ended without a verdict."""
    net = learner.nets.get(candidate)
    if net is None or net.status is not NetStatus.CANDIDATE:
        return learner
    aborted = AbortedGauntlet(job=gauntlet.id, status=gauntlet.status, cause=gauntlet.cause)
    changes = {"status": NetStatus.UNJUDGED, "reason": gauntlet.reason, "aborted": aborted}
    return with_net(learner, net.model_copy(update=changes))


def promote(
    learner: Learner, reign: Reign, *, expected: str | None, baselines: tuple[ChampionGauntletBaseline, ...]
) -> Learner:
    """Make a net champion.

    Raises CommandRefused unless the present champion is `expected`. A promotion by the gate also requires that the net
    has passed against that champion and is not blocked.
    """
    _require_champion(learner, expected)
    name = _short_id(reign.sha256)
    if reign.sha256 == learner.champion:
        raise CommandRefused(RefusalCode.ALREADY_CHAMPION, net=name)
    net = require_net(learner, reign.sha256)
    if reign.kind == "gate":
        if reign.sha256 in learner.blocked:
            raise CommandRefused(RefusalCode.NET_BLOCKED, net=name, reason=learner.blocked[reign.sha256])
        if net.status is not NetStatus.PASSED or net.gauntlet != reign.evidence or net.against != expected:
            raise CommandRefused(RefusalCode.GAUNTLET_NOT_PASSED, net=name, champion=_short_id(expected))

    changes: dict[str, object] = {"blocked": _remove_blocked_net(learner.blocked, reign.sha256)}
    if learner.current is None:
        changes["current"] = reign.sha256
    promoted = net.model_copy(update={"status": NetStatus.PROMOTED})
    return _start_reign(with_net(learner, promoted), reign, baselines).model_copy(update=changes)


def roll_back(learner: Learner, rollback: RollbackRecord, search: int) -> Learner:
    """Make a former champion champion again; the net that it replaces is blocked and no longer plays selfplay."""
    _require_champion(learner, rollback.from_sha256)
    if rollback.to_sha256 == rollback.from_sha256:
        raise CommandRefused(RefusalCode.ROLLBACK_TO_CHAMPION)
    if all(reign.sha256 != rollback.to_sha256 for reign in learner.reigns):
        raise CommandRefused(RefusalCode.NEVER_CHAMPION, net=_short_id(rollback.to_sha256))

    demoted_net = require_net(learner, rollback.from_sha256).model_copy(
        update={"status": NetStatus.ROLLED_BACK, "reason": rollback.reason, "aborted": None}
    )
    restored_net = require_net(learner, rollback.to_sha256).model_copy(update={"status": NetStatus.PROMOTED})
    learner = with_net(with_net(learner, demoted_net), restored_net)

    reign = Reign(
        sha256=rollback.to_sha256,
        seq=rollback.seq,
        at=rollback.at,
        kind="rollback",
        replaced=rollback.from_sha256,
        evidence=None,
        reason=rollback.reason,
        search=search,
    )
    blocked = _remove_blocked_net(learner.blocked, rollback.to_sha256)
    blocked = _add_blocked_net(blocked, rollback.from_sha256, rollback.reason)
    current = rollback.to_sha256 if learner.current == rollback.from_sha256 else learner.current
    rollbacks = (*learner.rollbacks, rollback)[-ROLLBACKS_MAX:]
    learner = _start_reign(learner, reign, ())
    return learner.model_copy(update={"blocked": blocked, "current": current, "rollbacks": rollbacks})


def add_canary_results(
    learner: Learner, task: tasks.CanaryTask, outcome: tasks.CanaryOutcome, node: str | None, at: float
) -> Learner:
    """Record a canary's games, unless its net is no longer champion."""
    players = ConfigKey.parse(learner.game).players
    if any(won > players for blocks in outcome.blocks for won in blocks.wins):
        raise CommandRefused(RefusalCode.TOO_MANY_WINS, limit=players, game=learner.game)
    if task.model != learner.champion:
        return learner
    new_results = tuple(TimestampedCanaryResults(at=at, node=node, **blocks.model_dump()) for blocks in outcome.blocks)
    return learner.model_copy(update={"seen": (*learner.seen, *new_results)[-BLOCKS_MAX:]})


def count_canary_job_games(
    learner: Learner, task: tasks.CanaryTask, node: str | None, *, failed: bool, at: float
) -> Learner:
    """Count the games of a canary job, all as failed if it failed.

    A champion that no node can load loses no game, so only failed games reveal it.
    """
    if task.model != learner.champion:
        return learner
    games = task.games * len(task.opponents)
    job_counts = CanaryJobGameCounts(at=at, node=node, games=games, failed=games if failed else 0)
    return learner.model_copy(update={"job_games": (*learner.job_games, job_counts)[-BLOCKS_MAX:]})


def add_ladder_rating(learner: Learner, sha256: str, outcome: RatingOutcome, node: str | None, at: float) -> Learner:
    """Record the rating of a champion, in place of an earlier one."""
    is_first = sha256 not in learner.ladder_ratings
    rating = LadderRating(at=at, node=node, is_first=is_first, **outcome.model_dump(exclude={"kind"}))
    ratings = append_bounded(learner.ladder_ratings, sha256, rating, REIGNS_MAX)
    return learner.model_copy(update={"ladder_ratings": ratings})


def require_net(learner: Learner, sha256: str) -> NetRecord:
    """Return a net of the configuration; CommandRefused when there is none with this digest."""
    net = learner.nets.get(sha256)
    if net is None:
        raise CommandRefused(RefusalCode.UNKNOWN_NET, game=learner.game, net=_short_id(sha256))
    return net


def with_net(learner: Learner, net: NetRecord) -> Learner:
    """Add or change a net; beyond NETS_MAX the oldest nets that are not in use are forgotten."""
    nets = {**learner.nets, net.sha256: net}
    nets_in_use = {learner.current, net.sha256, *(reign.sha256 for reign in learner.reigns)}
    nets_in_use |= {other.sha256 for other in nets.values() if other.name or other.status is NetStatus.CANDIDATE}
    unused_nets = [sha256 for sha256 in nets if sha256 not in nets_in_use]
    for sha256 in unused_nets[: max(0, len(nets) - NETS_MAX)]:
        del nets[sha256]
    return learner.model_copy(update={"nets": nets})


def _require_champion(learner: Learner, expected: str | None) -> None:
    if learner.champion != expected:
        raise CommandRefused(RefusalCode.WRONG_CHAMPION, current=_short_id(learner.champion), given=_short_id(expected))


def _start_reign(learner: Learner, reign: Reign, baselines: tuple[ChampionGauntletBaseline, ...]) -> Learner:
    """Append a reign, and reset everything that is counted per reign."""
    rating = learner.old_scale_rating(reign.sha256) if reign.search == learner.rated_search else None
    rated_reign = reign.model_copy(update={"elo": None if rating is None else rating.elo})
    return learner.model_copy(
        update={
            "reigns": (*learner.reigns, rated_reign)[-REIGNS_MAX:],
            "judged": 0,
            "baselines": baselines,
            "seen": (),
            "job_games": (),
            "canaries": 0,
            "canary_at": None,
            "held": "",
        }
    )


def _add_blocked_net(blocked: dict[str, str], sha256: str, reason: str) -> dict[str, str]:
    reasons = {**blocked, sha256: blocked.get(sha256, reason)}
    for name in list(reasons)[: max(0, len(reasons) - BLOCKED_MAX)]:
        del reasons[name]
    return reasons


def _remove_blocked_net(blocked: dict[str, str], sha256: str) -> dict[str, str]:
    return {name: reason for name, reason in blocked.items() if name != sha256}


def _short_id(digest: str | None) -> str:
    return "none" if digest is None else digest[:16]


@cache_by_identity(size_max=64)
def _sum_all_counts(counts_by_node: dict[str, SelfplayCount]) -> SelfplayCount:
    return _sum_counts(counts_by_node.values())


def _sum_counts(counts: Collection[SelfplayCount]) -> SelfplayCount:
    return SelfplayCount(
        games=sum_plausible_counts([count.games for count in counts], "games"),
        rows=sum_plausible_counts([count.rows for count in counts], "rows"),
        evaluations=sum_plausible_counts([count.evaluations for count in counts], "evaluations"),
        newest_at=max([count.newest_at for count in counts], default=0.0),
    )
