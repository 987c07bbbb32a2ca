"""PromotionTicket: a request to promote a net, as every node finds it in the replicated state.

The number of a ticket is derived from the digest of its net, so it outlives a leader, and no two nets share one.
"""

from collections.abc import Mapping

from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.records import (
    PromotionRequest,
    PromotionTicket,
    TicketStatus,
)
from managers.promotion.results import build_result
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner, NetRecord, NetStatus
from managers.state.records.tasks import GauntletTask
from ringrift_core.game.config_key import ConfigKey

DIGITS = 12  # a ticket number uses this many digits of a digest, so that JavaScript keeps it exact
NUMBER_MIN = 16**DIGITS


def ticket_number(sha256: str) -> int:
    """Return the number of a net's ticket: 1 and the first digits of its digest, read as a hexadecimal number."""
    return int(f"1{sha256[:DIGITS]}", 16)


def find_ticket_net(state: ClusterState, number: int) -> tuple[Learner, NetRecord] | None:
    """Find the net whose ticket has this number, and its learner. Returns None if the state has no such net."""
    for learner in state.learners.values():
        for net in learner.nets.values():
            if ticket_number(net.sha256) == number:
                return learner, net
    return None


def build_ticket(state: ClusterState, learner: Learner, net: NetRecord) -> PromotionTicket:
    """Build a net's ticket from the state. It is done unless the net awaits its gauntlet or its promotion."""
    request = _rebuild_request(state, learner, net)
    ticket = PromotionTicket(number=ticket_number(net.sha256), request=request, progress=TicketStatus.WORKING)
    if net.status is NetStatus.CANDIDATE or (net.status is NetStatus.PASSED and net.against == learner.champion):
        return ticket
    return ticket.model_copy(update={"progress": TicketStatus.DONE, "result": build_result(state, learner, net)})


def _rebuild_request(state: ClusterState, learner: Learner, net: NetRecord) -> PromotionRequest:
    """Reconstruct the latest request for a net, as far as the state shows it."""
    key = ConfigKey.parse(learner.game)
    path = model_path_for_digest(net.sha256)
    promotions = [reign for reign in learner.reigns if reign.sha256 == net.sha256 and reign.kind != "rollback"]
    if net.status is NetStatus.PROMOTED and promotions and promotions[-1].kind == "manual":
        return PromotionRequest.from_key(key, path, force=True, reason=promotions[-1].reason)

    active_jobs = state.jobs.active_for_game(learner.game, "gauntlet")
    finished_job = state.jobs.find_finished_gauntlet(net.sha256, net.gauntlet)
    for job in (*active_jobs, finished_job):
        if job is not None and isinstance(job.task, GauntletTask) and job.task.candidate == net.sha256:
            return PromotionRequest.from_key(key, path).model_copy(update={"gauntlet_games": job.task.form.games})
    return PromotionRequest.from_key(key, path)


def list_tickets(
    state: ClusterState, most: int, accepted: Mapping[int, PromotionTicket]
) -> tuple[PromotionTicket, ...]:
    """Return the latest tickets, newest first: those that this leader has `accepted`, then the others in the state."""
    gauntlets = [
        (job.queued_at, job.game, job.task.candidate)
        for job in (*state.jobs.finished.values(), *state.jobs.active.values())
        if isinstance(job.task, GauntletTask) and job.task.form.asked and not job.task.form.dry_run
    ]
    promotions = [
        (reign.at, learner.game, reign.sha256)
        for learner in state.learners.values() for reign in learner.reigns if reign.kind == "manual"
    ]  # fmt: skip

    # Each net appears once, at the time of its latest request.
    newest_nets = dict.fromkeys((game, sha256) for _, game, sha256 in sorted(gauntlets + promotions, reverse=True))
    nets = [(state.learner(game), state.learner(game).nets.get(sha256)) for game, sha256 in tuple(newest_nets)[:most]]
    tickets = (build_ticket(state, learner, net) for learner, net in nets if net is not None)
    return (*accepted.values(), *(ticket for ticket in tickets if ticket.number not in accepted))[:most]
