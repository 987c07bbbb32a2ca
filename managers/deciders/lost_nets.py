"""Lost nets: nets that the state names and no node can send, because their machines are gone or never had them.

The leader decides as if they did not exist: selfplay and the next training continue from the last net that does.
"""

from collections.abc import Collection, Iterator, Mapping

from managers.runtime.condition import Condition
from managers.runtime.condition_type import ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.learners import Learner


def replace_lost_nets(state: ClusterState, lost: Collection[str]) -> ClusterState:
    """The state as the leader decides by it: no current net is lost."""
    learners = {game: it for game, it in state.learners.items() if it.current in lost}
    if not learners:
        return state
    resumed = {game: it.model_copy(update={"current": last_available_net(it, lost)}) for game, it in learners.items()}
    return state.model_copy(update={"learners": {**state.learners, **resumed}})


def last_available_net(learner: Learner, lost: Collection[str]) -> str | None:
    """The nearest ancestor of the current net that is not lost, else the champion; None if there is neither."""
    seen, sha256 = set[str](), learner.current
    while sha256 is not None and sha256 in lost and sha256 not in seen:
        seen.add(sha256)
        net = learner.nets.get(sha256)
        sha256 = None if net is None else net.parent
    if sha256 is None or sha256 in lost:
        sha256 = learner.champion
    return None if sha256 in lost else sha256


def lost_net_conditions(state: ClusterState, lost: Mapping[str, str]) -> Iterator[Condition]:
    """The same for people; `lost` has the current nets that are lost, by configuration."""
    for game, sha256 in lost.items():
        then = last_available_net(state.learner(game), lost.values())
        text = f"the newest net of {game}, {sha256[:16]}, is only on machines that are not responding"
        detail = f"selfplay and training continue with {then[:16] if then else 'heuristic-v1'}"
        yield Condition(
            type=ConditionType.NET_UNAVAILABLE, message=text, game=game, detail=detail, remedy="restart those machines"
        )
