"""Who is trusted with what: the one table of machines and kinds of jobs. NodeSelector asks it.

Every machine runs selfplay. A trained net is used by all nodes, and matches decide who is champion, so these jobs go to
machines that someone is accountable for: your own, and those that the cluster pays for. Settings can move this line.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from managers.state.cluster_state import ClusterState
from managers.state.members import NodeOrigin
from ringrift_core.config.schema import Settings

ORIGINS = tuple(NodeOrigin)  # the most trusted first
TRUST_SETTINGS = {  # job kinds that not every machine gets, and the setting that names the least trusted machines allowed
    "training": "trained_by", "gauntlet": "judged_by", "part": "judged_by", "canary": "judged_by",
    "helper": "trained_by", "rival": "trained_by", "trial": "judged_by",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class TrustPolicy:
    """The least trusted machines that may train and judge nets, and members that have lost that right."""

    trained_by: NodeOrigin = NodeOrigin.RENTED
    judged_by: NodeOrigin = NodeOrigin.RENTED
    doubted: Mapping[str, str] = field(default_factory=dict)  # why, by node

    @staticmethod
    def from_settings(settings: Settings, doubted: Mapping[str, str] | None = None) -> "TrustPolicy":
        """What the settings say."""
        return TrustPolicy(NodeOrigin(settings.jobs.trained_by), NodeOrigin(settings.jobs.judged_by), doubted or {})

    def refusal_reason(self, origin: NodeOrigin, kind: str) -> str:
        """Why a machine of an origin gets no jobs of a kind; "" if it does."""
        setting = TRUST_SETTINGS.get(kind)
        if setting is None:
            return ""
        least: NodeOrigin = getattr(self, setting)
        if ORIGINS.index(origin) > ORIGINS.index(least):
            return f"{kind} jobs do not run on {origin} machines (jobs.{setting} is {least})"
        return ""


def is_audited(state: ClusterState, node: str, least: NodeOrigin) -> bool:
    """Whether a guest's games count at once and are audited afterwards, where that holds down to the origin `least`.

    That origin is the leader's `jobs.trained_by`: a machine that may train a net cannot do more harm with its games.
    """
    return state.is_known_guest(node) and ORIGINS.index(state.origin(node)) <= ORIGINS.index(least)


def trainer_node(state: ClusterState, game: str, sha256: str) -> str | None:
    """The node that trained a net; None when that is unknown."""
    net = state.learner(game).nets.get(sha256)
    job = None if net is None or net.job is None else state.jobs.get(net.job)
    return None if job is None else job.node


def is_trusted_net(state: ClusterState, sha256: str) -> bool:
    """Whether a machine of one's own has read a net whole: it has trained the net, or a person has added it there."""
    for game, learner in state.learners.items():
        if (net := learner.nets.get(sha256)) is not None:
            trainer = trainer_node(state, game, sha256)
            return net.job is None or (trainer is not None and not state.is_guest(trainer))
    return False
