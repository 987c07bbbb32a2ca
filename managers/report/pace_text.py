"""Says in a few sentences how a configuration learns, and why; pure."""

from managers.deciders.learning.net_growth import find_rival
from managers.deciders.learning.pace import GROUP_BATCH_MAX, SIMS_MIN, LearningPace
from managers.deciders.scheduling.ddp_network import DdpNetwork
from managers.deciders.scheduling.training_groups import ENGINE_NAMES
from managers.deciders.scheduling.training_machines import diloco_machines_max
from managers.state.cluster_state import ClusterState
from managers.state.tasks import ChildTask
from ringrift_core.config.schema import Settings


def describe_learning_pace(state: ClusterState, pace: LearningPace, game: str) -> str:
    """What the loop has chosen for selfplay and training; "" before there is a net."""
    learner = state.learner(game)
    net = learner.nets.get(learner.player or "")
    if net is None:
        return ""
    settings, size = pace.settings, net.arch
    sims, run = pace.choose_sims(state, game), pace.choose_run_size(state, game)
    searches = f"A {size} net is playing with {sims} simulations per decision"
    if settings.selfplay.sims == "auto" and sims > SIMS_MIN:
        searches += ", because training could not keep up if games were played faster"
    if settings.training.steps == "auto":
        return f"{searches}. Training uses each new position about twice.{_describe_shared_training(state, settings, game)}"
    steps = f"{run.steps} steps" if run.steps else "as many steps as the games allow"
    return f"{searches}. Training runs have {steps}, as set in training.steps.{_describe_shared_training(state, settings, game)}"


def _describe_shared_training(state: ClusterState, settings: Settings, game: str) -> str:
    """Further sentences where more than one machine trains."""
    if state.schema_version < ChildTask.SINCE:
        return ""
    batch = GROUP_BATCH_MAX if settings.training.batch_size == "auto" else settings.training.batch_size
    most, engine = DdpNetwork(state, settings).machines_max(batch), "ddp"
    if most == 1:
        most, engine = diloco_machines_max(state, settings), "diloco"
    when = " when it would take one machine too long" if settings.training.machines == "auto" else ""
    shared = "" if most == 1 else f" Up to {most} machines share a run through {ENGINE_NAMES[engine]}{when}."
    rival = find_rival(state, game, settings)
    larger = "" if rival is None else f" A {rival.size} net on {rival.node} will take over if it becomes stronger."
    return shared + larger
