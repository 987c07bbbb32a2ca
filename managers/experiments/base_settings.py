"""The settings of a training experiment's base, and those that the cluster has changed since."""

from managers.deciders.learning.experiment_verdicts import read_base_value
from managers.experiments.arms import TESTABLE
from managers.state.cluster_state import ClusterState
from managers.state.records.experiments import Experiment
from managers.state.records.settings import SettingValue
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_patch import cluster_values

# The loop may choose these settings, and a run does not show whether it did.
TUNED = frozenset({"training.steps", "training.batch_size", "training.size", "training.learning_rate"})


def read_base_values(state: ClusterState, experiment: Experiment) -> dict[str, SettingValue]:
    """The values with which the base trains, by setting; none for a match."""
    if not experiment.plan.design.runs:
        return {}
    return {key: read_base_value(state, experiment, key) for key in TESTABLE}


def find_changed_values(state: ClusterState, settings: Settings, experiment: Experiment) -> dict[str, SettingValue]:
    """The present values of the settings in which the cluster no longer trains like the base."""
    present = cluster_values(settings)
    changed = {}
    for key, base_value in read_base_values(state, experiment).items():
        equivalent_values = [base_value]
        if key in TUNED:
            equivalent_values.append(_tuned_value_at(state, key, experiment.created_at, present[key]))
        if present[key] not in equivalent_values:
            changed[key] = present[key]
    return changed


def _tuned_value_at(state: ClusterState, key: str, at: float, present: SettingValue) -> SettingValue:
    """Return the value that a setting had at the time `at`, as far as the history of revisions shows."""
    history = state.settings.history if state.settings else ()
    for revision in history:
        if revision.at >= at and key in revision.before | revision.after:
            return revision.before.get(key, "auto")
    return present
