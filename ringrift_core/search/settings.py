"""Settings of both search versions, for matches and selfplay; their type selects the version. Loads no kernels.

Stored results name a version and rely on its defaults, so a default changes only with a new version.
"""

import math
from dataclasses import asdict, dataclass
from typing import ClassVar

from ringrift_core.errors import InvalidArgumentError

NEWEST_SEARCH = 2
PARAMETER_MAX = 1000.0
TEMPERATURE_MIN = 0.01
# Version 1: with these settings, 16 simulations give policy targets as good as 32 do with the match settings. They are
# for nets only, because the heuristic's values are too confident for such a high value weight.
SELFPLAY_VALUE_WEIGHT = 4.0
SELFPLAY_CONSIDERED_MAX = 16  # selfplay considers one root decision per two simulations, up to this many
# Version 2: a policy target needs the values of several decisions, even when the best one is obvious.
SELFPLAY_ROOT_WIDTH = 0.25
SELFPLAY_TARGET_WEIGHT = 60.0
SELFPLAY_EFFORT = 1.0  # learns most per second beside a net on a CPU, where the solver is a small part of the cost
GPU_SELFPLAY_EFFORT = 0.1  # finds nearly all wins (benchmarks/missed_wins.py); the proofs of more effort hold up a GPU


@dataclass(frozen=True, slots=True)
class GumbelSettings:
    """Parameters of version 1; equal settings, seeds and evaluations give equal results."""

    VERSION: ClassVar[int] = 1
    considered: int = 16  # largest number of root decisions that get simulations (m)
    visit_weight: float = 50.0  # c_visit
    value_weight: float = 1.0  # c_scale; Q is a win probability in [0, 1] and is not rescaled
    cache_entries: int = 1 << 15

    def __post_init__(self) -> None:
        """Raise InvalidArgumentError when a number is out of range."""
        if self.considered < 1 or self.cache_entries < 1:
            raise InvalidArgumentError(
                "a search must consider at least one decision, and its cache needs at least one entry"
            )
        if not (0 <= self.visit_weight < math.inf and 0 <= self.value_weight < math.inf):
            raise InvalidArgumentError("the visit and value weights must be finite and non-negative")


@dataclass(frozen=True, slots=True)
class PuctSettings:
    """Parameters of version 2; docs/design/search.md has the formulas."""

    VERSION: ClassVar[int] = 2
    c_puct: float = 0.5  # weight of exploration
    fpu_reduction: float = 0.15  # first-play urgency: how much worse than its node an unvisited decision is taken to be
    policy_temperature: float = 1.2
    root_width: float = 0.04  # visit at least `root_width * budget` root decisions; this minimum is capped at 16
    lcb_weight: float = 0.08  # how much the final choice distrusts a value with few visits
    solver_effort: float = 4.0  # the turn solver's effort per visit of a node; 0 turns it off
    early_stop: float = 1.5  # stop when the lead in visits, times this, exceeds the remaining budget; 0: never
    target_weight: float = 30.0  # weight of values in the policy target; less gives softer targets

    def __post_init__(self) -> None:
        """Raise InvalidArgumentError when a number is out of range."""
        for name, value in asdict(self).items():
            lowest = TEMPERATURE_MIN if name == "policy_temperature" else 0
            if not lowest <= value <= PARAMETER_MAX:
                raise InvalidArgumentError(f"{name} must be between {lowest:g} and {PARAMETER_MAX:g}, not {value}")


AnySettings = GumbelSettings | PuctSettings


def default_settings(version: int) -> AnySettings:
    """Return the settings with which a version plays matches. Raises InvalidArgumentError for an unknown version."""
    if version not in {GumbelSettings.VERSION, PuctSettings.VERSION}:
        raise InvalidArgumentError(f"unknown search version {version}; choose 1 or 2")
    return GumbelSettings() if version == GumbelSettings.VERSION else PuctSettings()


def selfplay_search_settings(
    version: int, sims: int, target_weight: float | None = None, *, on_gpu: bool = False
) -> AnySettings:
    """Return the settings for selfplay with `sims` simulations. The other arguments apply to version 2 only."""
    if version == GumbelSettings.VERSION:
        considered = max(2, min(SELFPLAY_CONSIDERED_MAX, sims // 2))
        return GumbelSettings(considered=considered, value_weight=SELFPLAY_VALUE_WEIGHT)
    weight = SELFPLAY_TARGET_WEIGHT if target_weight is None else target_weight
    effort = GPU_SELFPLAY_EFFORT if on_gpu else SELFPLAY_EFFORT
    return PuctSettings(root_width=SELFPLAY_ROOT_WIDTH, solver_effort=effort, early_stop=0.0, target_weight=weight)
