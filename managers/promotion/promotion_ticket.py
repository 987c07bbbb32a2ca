"""Ticket: a request to promote a net, as every node finds it in the replicated state.

The number of a ticket is derived from the digest of its net, so it outlives a leader, and no two nets share one.
"""

from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path
from typing import Annotated

from pydantic import Field

from managers.promotion.net_intake import version_path
from managers.promotion.promotion_result import PromotionResult, result_of
from managers.state.cluster_state import ClusterState
from managers.state.learners import Learner, NetRecord, NetStatus
from managers.state.record import Count, StateRecord, Text
from managers.state.tasks import GauntletTask
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.promotion_policy import FORCED_PREFIX

PATH_CHARS_MAX = 4096  # as on Linux; every status shows it
DIGITS = 12  # of a digest, in the number of its ticket: JavaScript keeps such a number exact
NUMBER_MIN = 16**DIGITS

ModelPath = Annotated[str, Field(max_length=PATH_CHARS_MAX)]


class Request(StateRecord):
    """A request to promote a net."""

    model_path: ModelPath
    board_type: str
    num_players: int
    gauntlet_games: Annotated[int, Field(ge=1, le=1_000_000)] | None = None
    force: bool = False
    reason: Text = ""  # for a forced promotion

    @staticmethod
    def of(key: ConfigKey, model_path: str | Path, **more: object) -> "Request":
        """The request for a net of this configuration."""
        where = {"model_path": str(model_path), "board_type": key.board_type, "num_players": key.players}
        return Request.model_validate({**where, **more})

    @property
    def key(self) -> ConfigKey:
        """The configuration that the net is for; RulesError if it is unknown."""
        return ConfigKey(self.board_type, self.num_players)


class Progress(StrEnum):
    """How far the work on a promotion request is."""

    WAITING = "waiting"
    WORKING = "working"
    DONE = "done"


class Ticket(StateRecord):
    """A numbered promotion request with its progress and result."""

    number: Count
    request: Request
    progress: Progress = Progress.WAITING
    result: PromotionResult | None = None
    error: Text = ""  # why no result exists


def number_of(sha256: str) -> int:
    """The number of a net's ticket: 1 and the first digits of its digest, read as a hexadecimal number.

    It has 15 decimal digits, so earlier leaders, which count their requests, never mistake it for one of theirs.
    """
    return int(f"1{sha256[:DIGITS]}", 16)


def net_of(state: ClusterState, number: int) -> tuple[Learner, NetRecord] | None:
    """The net whose ticket has this number, with its configuration; None if the state has none."""
    nets = ((learner, net) for learner in state.learners.values() for net in learner.nets.values())
    return next((it for it in nets if number_of(it[1].sha256) == number), None)


def ticket_of(state: ClusterState, learner: Learner, net: NetRecord) -> Ticket:
    """The ticket of a net: done once its latest gauntlet or promotion has an outcome that counts."""
    request = _rebuild_request(state, learner, net)
    ticket = Ticket(number=number_of(net.sha256), request=request, progress=Progress.WORKING)
    if net.status is NetStatus.CANDIDATE or (net.status is NetStatus.PASSED and net.against == learner.champion):
        return ticket
    return ticket.model_copy(update={"progress": Progress.DONE, "result": result_of(state, learner, net)})


def _rebuild_request(state: ClusterState, learner: Learner, net: NetRecord) -> Request:
    """The latest request for a net, as far as the state shows it."""
    key, path = ConfigKey.parse(learner.game), version_path(net.sha256)
    promotions = [reign for reign in learner.reigns if reign.sha256 == net.sha256 and reign.kind != "rollback"]
    if net.status is NetStatus.PROMOTED and promotions and promotions[-1].kind == "manual":
        return Request.of(key, path, force=True, reason=promotions[-1].reason.removeprefix(FORCED_PREFIX))
    for job in (*state.jobs.of_game(learner.game, "gauntlet"), state.jobs.find_gauntlet(net.sha256, net.gauntlet)):
        if job is not None and isinstance(job.task, GauntletTask) and job.task.candidate == net.sha256:
            return Request.of(key, path).model_copy(update={"gauntlet_games": job.task.form.games})
    return Request.of(key, path)


def tickets_in(state: ClusterState, most: int, accepted: Mapping[int, Ticket]) -> tuple[Ticket, ...]:
    """The latest tickets, newest first: those that this leader has `accepted`, then the others in the state."""
    requested = [
        (job.queued_at, job.game, job.task.candidate)
        for job in (*state.jobs.finished.values(), *state.jobs.active.values())
        if isinstance(job.task, GauntletTask) and job.task.form.asked and not job.task.form.dry_run
    ]
    forced = [
        (reign.at, learner.game, reign.sha256)
        for learner in state.learners.values() for reign in learner.reigns if reign.kind == "manual"
    ]  # fmt: skip
    latest = dict.fromkeys((game, sha256) for _, game, sha256 in sorted(requested + forced, reverse=True))
    nets = [(state.learner(game), state.learner(game).nets.get(sha256)) for game, sha256 in tuple(latest)[:most]]
    recorded = (ticket_of(state, learner, net) for learner, net in nets if net is not None)
    return (*accepted.values(), *(ticket for ticket in recorded if ticket.number not in accepted))[:most]
