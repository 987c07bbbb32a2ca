"""Up to 0.6.0, `training.learning_rate` was the rate of the first run, and later runs used half of it.

Today each of the two has a setting that means its number.
"""

from managers.state.cluster_state import ClusterState
from managers.state.records.experiments import Experiment
from managers.state.records.settings import ClusterSettings, SettingValue
from ringrift_core.config.settings_catalog import format_yaml_value

RATE = "training.learning_rate"
FIRST_RATE = "training.bootstrap_learning_rate"


def migrate_learning_rates(state: ClusterState) -> ClusterState:
    """Store the rates that the runs have really used, in the settings, their history and the experiments."""
    settings = None if state.settings is None else _migrate_settings(state.settings)
    experiments = {number: _migrate_experiment(experiment) for number, experiment in state.experiments.items()}
    return state.model_copy(update={"settings": settings, "experiments": experiments})


def _migrate_settings(settings: ClusterSettings) -> ClusterSettings:
    values = _split_rate(settings.values)
    origins = {key: settings.origins[RATE if key == FIRST_RATE else key] for key in values}
    history = tuple(
        revision.model_copy(update={"before": _split_rate(revision.before), "after": _split_rate(revision.after)})
        for revision in settings.history
    )
    return settings.model_copy(update={"values": values, "origins": origins, "history": history})


def _split_rate(values: dict[str, SettingValue]) -> dict[str, SettingValue]:
    rate = values.get(RATE)
    return {**values, RATE: rate / 2, FIRST_RATE: rate} if isinstance(rate, int | float) else values


def _migrate_experiment(experiment: Experiment) -> Experiment:
    """Give each variant the rate of its run, so that adopting it sets what was tested."""
    plan = experiment.plan
    if not plan.design.runs:
        return experiment

    name = plan.name
    arms = list(plan.arms)
    for index, run in enumerate(plan.design.runs):
        arm = arms[index]
        if RATE in arm.settings:
            old_text = f"{RATE}={format_yaml_value(arm.settings[RATE])}"
            label = arm.label.replace(old_text, f"{RATE}={format_yaml_value(run.learning_rate)}")
            name = name.replace(arm.label, label, 1)
            arms[index] = arm.model_copy(update={"label": label, "settings": {**arm.settings, RATE: run.learning_rate}})
    return experiment.model_copy(update={"plan": plan.model_copy(update={"name": name, "arms": tuple(arms)})})
