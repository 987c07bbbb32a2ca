"""The records of `/summary`. Clients import them too."""

from enum import StrEnum
from typing import Literal

from managers.report.diagnostics.advice_records import RemedyButton
from managers.state.printable_line import Line, LongLine
from managers.state.records.base import StateRecord
from ringrift_core.durations import parse_duration_s
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.evaluation.ratings.gain_verdict import Verdict

DEFAULT_PERIOD = "budget"


class StrengthChange(StrEnum):
    """How a game's champion compares with the one at the start of the period."""

    STRONGER = "stronger"
    WEAKER = "weaker"
    BEHIND = "behind"  # the game began without a champion, and its champion is weaker than the bundled net
    NO_MEASURED_GAIN = "no_measured_gain"
    UNRATED = "unrated"
    NO_CHAMPION = "no_champion"


class LearningTrend(StrEnum):
    """Whether more training is likely to help a game. It does not depend on the chosen period."""

    GAINING = "gaining"
    UNCLEAR = "unclear"
    LEVELLED_OFF = "levelled_off"
    BLOCKED = "blocked"
    PAUSED = "paused"


class RentalStage(StrEnum):
    """How far the cluster's rental has come."""

    NONE = "none"
    WAITING = "waiting"  # there is a budget, but no machine is starting or working
    STARTING = "starting"  # machines are ordered, and none has joined yet
    RUNNING = "running"
    ENDING = "ending"  # the last machines are being released
    ENDED = "ended"

    @property
    def is_over(self) -> bool:
        """Whether no machine will be rented until a person acts."""
        return self in {RentalStage.ENDING, RentalStage.ENDED}


class WinRatePoint(StateRecord):
    """A champion's win rate against the bundled net, with its 95 % interval."""

    at: float  # when it became champion
    share: float
    low: float
    high: float


class StrengthComparison(StateRecord):
    """A game's results against the bundled net at the start of a period and now."""

    change: StrengthChange
    then: BundledNetResult | None = None
    now: BundledNetResult | None = None
    elo_change: float | None = None  # null unless the change is measured and neither rating is only a bound
    has_unrated_champion: bool = False  # if so, `now` belongs to the latest champion that has a rating
    new_champions: int = 0  # without the bundled net, and without champions that were rolled back
    is_partial: bool = False  # the period began before the oldest champion that the state remembers
    curve: tuple[WinRatePoint, ...] = ()
    verdict: Verdict | None = None  # the source of `change`; null without two rated nets to compare


class GameSummary(StrengthComparison):
    """What a period has done for one game."""

    game: str
    change_text: Line
    trend: LearningTrend
    trend_text: Line
    dollars: float | None  # its estimated share of the period's cost; null if that was not recorded
    is_tested: bool = True  # False: no net of the period has a verdict, so `change` says nothing about the training
    has_untested_net: bool = False  # its newest net has no verdict
    step_text: Line = ""  # what it is doing, in a word
    test_share: float | None = None  # how far it has come towards its next test, 0 to 1; null while it is paused


class SummaryStatement(StateRecord):
    """A short sentence, and the details behind it."""

    text: Line
    detail: LongLine = ""
    command: LongLine = ""  # a command that the reader may want to run
    command_intro: Line = ""  # what that command is for, and on which node to run it


class NextResult(StateRecord):
    """When the next gauntlet of any game is expected to end."""

    game: str
    in_s: float
    in_s_low: float | None
    in_s_high: float | None


class ProgressSummary(SummaryStatement):
    """The work of the period, and the next result. `games` and `nets` count all time."""

    games: int
    nets: int
    next_result: NextResult | None = None


class ComputeSummary(SummaryStatement):
    """The cores that jobs have held in all time."""

    core_hours: dict[str, float]  # by kind of work: selfplay, training, tests or experiments


class CostSummary(SummaryStatement):
    """What rented machines cost in a period."""

    stage: RentalStage
    dollars: float | None  # null if this node has no record of it
    is_estimate: bool = False  # machines that nobody watched are charged until their deadline


class Recommendation(SummaryStatement):
    """The one thing to do next."""

    action: Literal["fix", "resume", "wait", "continue", "add_budget", "stop"]
    button: RemedyButton | None = None
    covered_advice: tuple[Line, ...] = ()  # the ids of the rows of `/advice` that would only repeat it


class ClusterSummary(StateRecord):
    """What got stronger in a period, what that cost, and what to do next."""

    at: float
    period: Line  # `budget`, `all` or a duration; `budget` becomes `all` if `rent --budget` was never used
    period_text: Line
    since: float  # the start of the period, or 0 for `all`
    strength: SummaryStatement
    cost: CostSummary
    recommendation: Recommendation
    games: tuple[GameSummary, ...]
    progress: ProgressSummary | None = None
    compute: ComputeSummary | None = None


def parse_period(period: str) -> float | None:
    """Return the seconds of a period such as `12h`, or None for `budget` and `all`.

    Raises InvalidArgumentError for any other text.
    """
    if period in {DEFAULT_PERIOD, "all"}:
        return None
    try:
        return parse_duration_s(period)
    except InvalidArgumentError:
        message = f"unknown period {period[:40]!r}; use budget, all, or a duration like 90m, 12h or 7d"
        raise InvalidArgumentError(message) from None
