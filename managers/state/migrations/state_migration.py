"""Migrates a state of schemas 1 to 4 to today's. Every replica does so at the same command, so this must be pure."""

from managers.state.cluster_state import ClusterState
from managers.state.migrations.earlier_formats import EarlierState
from managers.state.migrations.learning_rates import migrate_learning_rates
from managers.state.migrations.old_ratings import rebuild_history
from managers.state.migrations.schema1 import conversion as schema1
from managers.state.migrations.schema1.guests import demote_unlisted_rentals
from managers.state.migrations.schema1.traversal import map_jobs, map_learners
from managers.state.records import jobs
from managers.state.records.game_spans import UNKNOWN_START, GameSpan
from managers.state.records.learners import Learner
from managers.state.records.tasks import TrialDesign
from ringrift_core.players.names import EXPERT, EXPERT_V2

RETIRED_SETTINGS = frozenset({"training.net_version", "jobs.gpu_slots_per_device"})
AUTOMATIC_REASON = "promotion.skip_gauntlet (RINGRIFT_SKIP_GAUNTLET) is set"


def migrate_state(state: ClusterState) -> ClusterState:
    """Return the state in today's schema; one that already has it is returned as it is."""
    if not isinstance(state, EarlierState):
        return state
    if state.schema_version == 1:
        state = schema1.forget_unstored_details(state)
    state = _cancel_rival_jobs(state)
    state = _cancel_selfplay_teams(state)
    state = _add_run_histories(state)
    state = map_learners(state, _add_game_span)
    state = map_learners(state, _mark_automatic_reigns)
    state = _pin_experts(state)
    state = _drop_retired_settings(state)
    state = migrate_learning_rates(state)
    state = demote_unlisted_rentals(state, ())  # their machines cannot join this release
    fields = {name: getattr(state, name) for name in ClusterState.model_fields if name != "form"}
    return ClusterState(**fields)


def _cancel_rival_jobs(state: ClusterState) -> ClusterState:
    """Up to 0.4.0, a rival job trained the larger net between two contests of sizes. Nodes no longer run these."""
    table = state.jobs
    for job in state.jobs.active.values():
        if job.kind == "rival":
            table = jobs.cancel(table, job.id, "the larger net is no longer needed", state.now)
    return state.model_copy(update={"jobs": table})


def _cancel_selfplay_teams(state: ClusterState) -> ClusterState:
    """Up to 0.6.0, a selfplay job could have a process on each of several cores. One process would leave them idle."""
    table = state.jobs
    for job in state.jobs.active.values():
        if job.task.kind == "selfplay" and not job.task.games and job.cores > 1:
            table = jobs.cancel(table, job.id, "selfplay now has one job for each core or GPU", state.now)
    return state.model_copy(update={"jobs": table})


def _add_run_histories(state: ClusterState) -> ClusterState:
    """Schema 1 keeps no history of runs."""

    def add_history(learner: Learner) -> Learner:
        history = learner.history or rebuild_history(state.jobs.finished.values(), learner.game)
        return learner.model_copy(update={"history": history})

    return map_learners(state, add_history)


def _add_game_span(learner: Learner) -> Learner:
    """Up to schema 4, the state has only the time of the newest game."""
    total = learner.total_data
    span = GameSpan(first_at=UNKNOWN_START, last_at=total.newest_at, games=total.games)
    return learner.model_copy(update={"game_spans": (span,)}) if total.games else learner


def _mark_automatic_reigns(learner: Learner) -> Learner:
    """Up to schema 4, only its reason shows that nobody has chosen the net of a manual promotion."""
    reigns = (reign.model_copy(update={"is_automatic": reign.reason == AUTOMATIC_REASON}) for reign in learner.reigns)
    return learner.model_copy(update={"reigns": tuple(reigns)})


def _pin_experts(state: ClusterState) -> ClusterState:
    """In an experiment of schema 2, `expert` is the expert of 0.4.0."""

    def pin[Design: TrialDesign](design: Design) -> Design:
        players = tuple(
            player.model_copy(update={"built_in": EXPERT_V2}) if player.built_in == EXPERT else player
            for player in design.players
        )
        return design.model_copy(update={"players": players})

    def pin_job(job: jobs.Job) -> jobs.Job:
        return job.model_copy(update={"task": pin(job.task)}) if job.task.kind == "trial" else job

    experiments = {}
    for number, experiment in state.experiments.items():
        plan = experiment.plan.model_copy(update={"design": pin(experiment.plan.design)})
        experiments[number] = experiment.model_copy(update={"plan": plan})
    return map_jobs(state, pin_job).model_copy(update={"experiments": experiments})


def _drop_retired_settings(state: ClusterState) -> ClusterState:
    """Drop the settings that no longer exist, also from the history, so that an undo cannot bring them back."""
    settings = state.settings
    if settings is None:
        return state

    def drop[Value](table: dict[str, Value]) -> dict[str, Value]:
        return {key: value for key, value in table.items() if key not in RETIRED_SETTINGS}

    history = tuple(
        revision.model_copy(update={"before": drop(revision.before), "after": drop(revision.after)})
        for revision in settings.history
    )
    changes = {"values": drop(settings.values), "origins": drop(settings.origins), "history": history}
    return state.model_copy(update={"settings": settings.model_copy(update=changes)})
