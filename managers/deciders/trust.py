"""Who is trusted with what: the one table of machines and kinds of jobs. NodeSelector asks it.

Every machine runs selfplay. A trained net is used by all nodes, and matches decide who is champion, so these jobs go to
machines that someone is accountable for: your own, and those that the cluster pays for. Settings can move this line.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from config.schema import Settings
from managers.state.cluster_state import ClusterState
from managers.state.members import is_guest, is_invited


class Origin(StrEnum):
    """How a machine came into the cluster."""

    OWN = "own"  # with the cluster token
    RENTED = "rented"  # with a token that the node that rents made for it
    INVITED = "invited"  # with a token of `tokens create`


ORIGINS = tuple(Origin)  # the most trusted first
SETTING = {  # job kinds that not every machine gets, and the setting that names the least trusted machines allowed
    "training": "trained_by", "gauntlet": "judged_by", "part": "judged_by", "canary": "judged_by",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Trust:
    """The least trusted machines that may train and judge nets, and members that have lost that right."""

    trained_by: Origin = Origin.RENTED
    judged_by: Origin = Origin.RENTED
    doubted: Mapping[str, str] = field(default_factory=dict)  # why, by node

    @staticmethod
    def of(settings: Settings, doubted: Mapping[str, str] | None = None) -> "Trust":
        """What the settings say."""
        return Trust(Origin(settings.jobs.trained_by), Origin(settings.jobs.judged_by), doubted or {})

    def refusal(self, node: str, kind: str) -> str:
        """Why a node gets no jobs of a kind; "" if it does."""
        setting = SETTING.get(kind)
        if setting is None:
            return ""
        least: Origin = getattr(self, setting)
        if ORIGINS.index(origin_of(node)) > ORIGINS.index(least):
            return f"{kind} jobs do not run on {origin_of(node)} machines (jobs.{setting} is {least})"
        return ""


def origin_of(node: str) -> Origin:
    """How a machine came into the cluster, by the name that its token gave it."""
    if not is_guest(node):
        return Origin.OWN
    return Origin.INVITED if is_invited(node) else Origin.RENTED


def is_audited(node: str, least: Origin) -> bool:
    """Whether a guest's games count at once and are audited afterwards, where that holds down to the origin `least`.

    That origin is the leader's `jobs.trained_by`: a machine that may train a net cannot do more harm with its games.
    """
    return is_guest(node) and ORIGINS.index(origin_of(node)) <= ORIGINS.index(least)


def maker_of(state: ClusterState, game: str, sha256: str) -> str | None:
    """The node that trained a net; None when that is unknown."""
    net = state.learner(game).nets.get(sha256)
    job = None if net is None or net.job is None else state.jobs.get(net.job)
    return None if job is None else job.node


def is_vouched(state: ClusterState, sha256: str) -> bool:
    """Whether a machine of one's own has read a net whole: it has trained the net, or a person has added it there."""
    for game, learner in state.learners.items():
        if (net := learner.nets.get(sha256)) is not None:
            maker = maker_of(state, game, sha256)
            return net.job is None or (maker is not None and not is_guest(maker))
    return False
