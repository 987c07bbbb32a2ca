"""How nets search in selfplay, for the job that plays and the node that checks its shards. Loads no kernels."""

from ringrift_core.search.settings import AnySettings, GumbelSettings, PuctSettings

# Version 1: with these, 16 simulations give targets as good as 32 do with the settings of matches. The heuristic's
# values are too confident for such a weight.
SELFPLAY_VALUE_WEIGHT = 4.0
SELFPLAY_CONSIDERED_MAX = 16  # half as many as simulations, so that each is visited twice
# Version 2: a policy target needs the values of several decisions, even when the best one is obvious.
SELFPLAY_ROOT_WIDTH = 0.25
SELFPLAY_TARGET_WEIGHT = 60.0
SELFPLAY_EFFORT = 1.0


def selfplay_search_settings(version: int, sims: int, target_weight: float | None = None) -> AnySettings:
    """The settings for searches of `sims` simulations; `target_weight` replaces that of version 2."""
    if version == GumbelSettings.VERSION:
        return GumbelSettings(max(2, min(SELFPLAY_CONSIDERED_MAX, sims // 2)), value_weight=SELFPLAY_VALUE_WEIGHT)
    weight = SELFPLAY_TARGET_WEIGHT if target_weight is None else target_weight
    return PuctSettings(
        root_width=SELFPLAY_ROOT_WIDTH, solver_effort=SELFPLAY_EFFORT, early_stop=0.0, target_weight=weight
    )
