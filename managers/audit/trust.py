"""Which machines are trusted with which kinds of jobs, and the quarantine of those that failed verification.

Every machine runs selfplay. A trained net is used by all nodes, and matches decide who is champion, so these jobs go to
machines that someone is accountable for: your own, and those that the cluster pays for. Settings can move this line.

A quarantined member gets no training or testing jobs, and `/advice` names it. A new leader starts with an empty
quarantine and rebuilds it through the same checks.
"""

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field

from managers.state.cluster_state import ClusterState
from managers.state.records.members import NodeTrustOrigin
from ringrift_core.backoff import backoff_s
from ringrift_core.config.schema import Settings

QUARANTINE_S = 6 * 3600.0  # length of a first quarantine; each further fault during a quarantine doubles it
QUARANTINE_MAX_S = 32 * QUARANTINE_S
ORIGINS = tuple(NodeTrustOrigin)  # the most trusted first
TRUST_SETTINGS = {  # job kinds that not every machine gets, and the setting that names the least trusted origin
    "training": "trained_by", "gauntlet": "judged_by", "part": "judged_by", "canary": "judged_by",
    "helper": "trained_by", "trial": "judged_by", "rating": "judged_by",
}  # fmt: skip

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class QuarantineEntry:
    """What a member has done, how often, and until when it is remembered."""

    reason: str
    count: int
    until: float


class Quarantine:
    """Quarantined members by name; times are monotonic seconds."""

    def __init__(self) -> None:
        self._entries: dict[str, QuarantineEntry] = {}

    def record_fault(self, node: str, reason: str, now: float) -> None:
        """Remember a fault of a member."""
        previous = self.active_entries(now).get(node)
        count = 1 if previous is None else previous.count + 1
        until = now + backoff_s(QUARANTINE_S, count - 1, QUARANTINE_MAX_S)
        self._entries = {**self._entries, node: QuarantineEntry(reason, count, until)}
        logger.error("%s is not trusted with training and gauntlets for now: %s", node, reason)

    def active_entries(self, now: float) -> Mapping[str, QuarantineEntry]:
        """The members that are quarantined now."""
        return {node: entry for node, entry in self._entries.items() if entry.until > now}


@dataclass(frozen=True, slots=True)
class TrustPolicy:
    """The least trusted machines that may train and evaluate nets, and members that have lost that right."""

    trained_by: NodeTrustOrigin = NodeTrustOrigin.RENTED
    judged_by: NodeTrustOrigin = NodeTrustOrigin.RENTED
    doubted: Mapping[str, str] = field(default_factory=dict)  # the reason, by quarantined node

    @staticmethod
    def from_settings(settings: Settings, doubted: Mapping[str, str] | None = None) -> "TrustPolicy":
        """The policy in the settings; `doubted` are the quarantined members."""
        return TrustPolicy(
            NodeTrustOrigin(settings.jobs.trained_by), NodeTrustOrigin(settings.jobs.judged_by), doubted or {}
        )

    def refusal_reason(self, origin: NodeTrustOrigin, kind: str) -> str:
        """Return why machines of this origin get no jobs of this kind, or "" if they do get them."""
        setting = TRUST_SETTINGS.get(kind)
        if setting is None:
            return ""
        least_trusted: NodeTrustOrigin = getattr(self, setting)
        if ORIGINS.index(origin) > ORIGINS.index(least_trusted):
            return f"{kind} jobs do not run on {origin} machines (jobs.{setting} is {least_trusted})"
        return ""


def is_guest_audited_later(state: ClusterState, node: str, least: NodeTrustOrigin) -> bool:
    """Whether a guest's games count at once and are audited afterwards.

    `least` is the least trusted origin that is treated this way. It is the leader's `jobs.trained_by`, because a
    machine that may train a net cannot do more harm with its games.
    """
    return state.is_known_guest(node) and ORIGINS.index(state.origin(node)) <= ORIGINS.index(least)


def node_that_trained_net(state: ClusterState, game: str, sha256: str) -> str | None:
    """The node that trained a net; None when that is unknown."""
    net = state.learner(game).nets.get(sha256)
    job = None if net is None or net.job is None else state.jobs.get(net.job)
    return None if job is None else job.node


def is_trusted_net(state: ClusterState, sha256: str) -> bool:
    """Whether one of the cluster's own machines has read the whole net, by training or by importing it."""
    for game, learner in state.learners.items():
        if (net := learner.nets.get(sha256)) is not None:
            trainer = node_that_trained_net(state, game, sha256)
            return net.job is None or (trainer is not None and not state.is_guest(trainer))
    return False
