"""Says what a period cost, splits that cost among the games, and names the stage of the rental."""

from collections import defaultdict
from collections.abc import Iterable

from managers.rental.ledger import STAYING, GameUsage, Ledger, RentalEndCause, RentalPhase
from managers.rental.ledger_updates import estimate_current_costs
from managers.rental.spending_history import SpendingHistory
from managers.report.summary.records import CostSummary, RentalStage
from managers.report.text_format import count_with_noun, format_duration
from managers.state.cluster_state import ClusterState
from managers.state.records.members import RENTER
from ringrift_core.units import HOUR_S

USAGE_INTERVALS_MAX = 32
SAMPLE_MAX_S = 120.0  # one sample of the jobs stands for at most this much time
BUDGET_USED_UP = "budget_used_up"
SHUTDOWN_REQUESTED = "shutdown_requested"
ESTIMATE_TEXT = "This is an estimate: machines that nobody watched are charged until their deadline."
ENDED_UNWATCHED_TEXT = (
    "This is an estimate: machines shut down while this node was asleep or away, and are charged until their deadline."
)
END_TEXTS = {  # by the result of `find_end_cause`; guests may read these, so they contain no amounts
    BUDGET_USED_UP: "Renting has ended because the budget is used up.",
    SHUTDOWN_REQUESTED: "Renting was ended on request.",
    RentalEndCause.NO_GAINS: "Renting ended early because the nets were not gaining.",
    RentalEndCause.LEARNING_BROKEN: "Renting ended early because jobs kept failing.",
    RentalEndCause.PROOF_FAILED: "Renting ended early because the first machines failed their checks.",
    RentalEndCause.TRIAL_FINISHED: "The trial rental has finished.",
    RentalEndCause.INTERRUPTED: "Renting ended because the rent command was interrupted.",
}


def find_end_cause(ledger: Ledger) -> str | None:
    """Return why renting has ended, as a key of END_TEXTS, or None if it has not."""
    if ledger.end is not None:
        return ledger.end.cause.value
    if ledger.is_exhausted:
        return BUDGET_USED_UP
    return SHUTDOWN_REQUESTED if ledger.end_all_at else None


def find_rental_stage(ledger: Ledger | None) -> RentalStage:
    """Return how far the rental has come."""
    if ledger is None or not (ledger.plan.budget_dollars or ledger.spent_dollars):
        return RentalStage.NONE
    if find_end_cause(ledger) is not None:
        return RentalStage.ENDING if ledger.rentals else RentalStage.ENDED
    phases = {rental.phase for rental in ledger.rentals.values()}
    if RentalPhase.JOINED in phases:
        return RentalStage.RUNNING
    return RentalStage.STARTING if phases & STAYING else RentalStage.WAITING


def record_game_usage(ledger: Ledger, state: ClusterState, now: float) -> Ledger:
    """Attribute the time since the ledger's last charge to the games whose jobs the rented machines hold.

    A machine's price is divided among its jobs by their GPUs, or by their cores if none has a GPU.
    """
    intervals = list(ledger.game_usage)
    start = max(ledger.charged_at, ledger.last_rented_at, now - SAMPLE_MAX_S)
    if not ledger.rentals or start >= now:
        return ledger

    jobs_by_node = state.jobs.assigned_by_node()
    dollars = defaultdict[str, float](float)
    for rental in ledger.rentals.values():
        jobs = jobs_by_node.get(rental.node_name, ())
        machine_dollars = rental.hourly_cost(now) * (now - start) / HOUR_S
        has_gpu_job = any(job.gpus for job in jobs)
        weights = [job.gpus if has_gpu_job else job.cores for job in jobs]
        for job, weight in zip(jobs, weights, strict=True):
            dollars[job.game] += machine_dollars * weight / sum(weights)
    intervals.append(GameUsage(start=start, end=now, dollars=dollars))

    # Merge the two neighbours that are shortest for their age, so that recent periods stay the most precise.
    def relative_length(index: int) -> float:
        return (intervals[index + 1].end - intervals[index].start) / (now - intervals[index].start)

    if len(intervals) > USAGE_INTERVALS_MAX:
        index = min(range(len(intervals) - 1), key=relative_length)
        pair = intervals[index : index + 2]
        intervals[index : index + 2] = [GameUsage(start=pair[0].start, end=pair[1].end, dollars=_sum_usage(pair))]
    return ledger.model_copy(update={"game_usage": tuple(intervals)})


def split_cost(ledger: Ledger | None, dollars: float | None, since: float) -> dict[str, float]:
    """Split a period's cost by the games' use of machines. Start-up, idle time and traffic are shared in proportion."""
    if ledger is None or not dollars:
        return {}
    usage = _sum_usage(ledger.game_usage, since)
    total = sum(usage.values())
    return {game: dollars * used / total for game, used in usage.items() if used}


def _sum_usage(intervals: Iterable[GameUsage], since: float = 0.0) -> dict[str, float]:
    totals = defaultdict[str, float](float)
    for interval in intervals:
        if interval.end > since:
            share_in_period = min(1.0, (interval.end - since) / (interval.end - interval.start))
            for game, dollars in interval.dollars.items():
                totals[game] += share_in_period * dollars
    return totals


def summarize_cost(
    state: ClusterState,
    ledger: Ledger | None,
    spending: SpendingHistory,
    since: float,
    now: float,
    *,
    has_renter: bool = True,
) -> CostSummary:
    """Answer what the time from `since` on has cost."""
    stage = find_rental_stage(ledger)
    if stage is RentalStage.NONE and not spending.total_dollars:
        if RENTER in state.roles and (ledger is None or not ledger.grant):
            detail = f"This node has no copy of the spending, which {state.roles[RENTER].node} records."
            return CostSummary(text="The cost is not known here.", detail=detail, stage=stage, dollars=None)
        return CostSummary(text="Nothing was spent.", detail="No machines were rented.", stage=stage, dollars=0.0)

    if ledger is None:
        return _summarize_history(spending, since, stage)

    current = estimate_current_costs(ledger, now, has_renter=has_renter)
    if current.allowance is not None and current.allowance.at == since:
        dollars = max(0.0, current.spent_dollars - current.allowance.spent_before)
        budget_dollars = max(0.0, current.plan.budget_dollars - current.allowance.spent_before)
        text = f"{format_dollars(dollars)} of {format_dollars(budget_dollars)} spent."
        cost = CostSummary(text=text, stage=stage, dollars=dollars)
    else:  # the history lags behind the ledger by up to a minute
        spent_at = max(ledger.updated_at, current.estimated_until)
        spending = spending.record(current.cluster, current.spent_dollars, spent_at)
        cost = _summarize_history(spending.without_refunds(current), since, stage)

    detail = _describe_rental(current, stage, now)
    if not (current.estimated_dollars and current.estimated_until > since):
        return cost.model_copy(update={"detail": detail})
    text = cost.text if cost.dollars is None else f"Up to {cost.text}"
    reason = ENDED_UNWATCHED_TEXT if current.past_estimated_dollars else ESTIMATE_TEXT
    return cost.model_copy(update={"text": text, "detail": f"{reason} {detail}", "is_estimate": True})


def _summarize_history(spending: SpendingHistory, since: float, stage: RentalStage) -> CostSummary:
    spent_before = spending.dollars_at(since) if since and spending.total_dollars else 0.0
    if spent_before is None:  # the history begins within the period
        return CostSummary(text=f"At most {format_dollars(spending.total_dollars)} spent.", stage=stage, dollars=None)
    dollars = max(0.0, round(spending.total_dollars, 4) - spent_before)
    return CostSummary(text=f"{format_dollars(dollars)} spent.", stage=stage, dollars=dollars)


def _describe_rental(ledger: Ledger, stage: RentalStage, now: float) -> str:
    if stage is RentalStage.NONE:
        return ""
    sentences = []
    cause = find_end_cause(ledger)
    if cause is not None:
        sentences.append(END_TEXTS[cause])
    rate = total_hourly_cost(ledger, now)
    if ledger.rentals and all(rental.is_presumed_gone(now) for rental in ledger.rentals.values()):
        sentences.append("The machines have passed their deadline, so they should have shut down.")
    elif ledger.rentals:
        machines = count_with_noun(len(ledger.rentals), "machine")
        verb = "Releasing" if stage is RentalStage.ENDING else "Renting"
        sentences.append(f"{verb} {machines} at {format_dollars(rate)} per hour in total.")
    else:
        sentences.append("Nothing is rented now.")
    if cause == BUDGET_USED_UP and ledger.unspent_dollars:
        sentences.insert(1, "The rest was a reserve for shutting down.")
    elif rate and not stage.is_over:
        duration = format_duration(HOUR_S * ledger.unspent_dollars / rate)
        sentences.append(f"{format_dollars(ledger.unspent_dollars)} is left, enough for {duration} at this rate.")
    else:
        sentences.append(f"{format_dollars(ledger.unspent_dollars)} of the budget is left.")
    return " ".join(sentences)


def total_hourly_cost(ledger: Ledger, now: float) -> float:
    """Return the dollars per hour that all machines cost now, with their traffic."""
    return sum(rental.hourly_cost(now) + rental.hourly_traffic_cost for rental in ledger.rentals.values())


def format_dollars(dollars: float) -> str:
    """Format an amount such as `$1,250.00`."""
    return f"${dollars:,.2f}"
