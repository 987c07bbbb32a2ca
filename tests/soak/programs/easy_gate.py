"""A gate that most tiny candidates pass, in whichever process is told so: in a node and in its jobs.

What is patched is the table alone: H0 and H1 of the rows that need a proof, the error rate, the games of the
qualification, the simulations of those who are judged; against heuristic-v1 and in the ablations they need not
prove anything. Tests, records and decisions are the shipped ones.
"""

from dataclasses import replace

from managers.deciders.learning import feedback_loop_controller
from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.deciders.scheduling import training_coordinator
from managers.jobs import spec_builder
from managers.state.records.tasks import GauntletOptions
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.gate import thresholds
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.evaluation.gate.thresholds import MatchupTestSpec, PassRule
from ringrift_core.jobs.spec import CanarySpec
from ringrift_core.registry import promotion_policy

H0 = 0.001  # what the settings of such a node say, too
H1 = 0.2
ALPHA = 0.7  # over all candidates of a reign; one win in four games passes the first ones
QUALIFY_GAMES = 2
SIMS = 8


def ease() -> None:
    """Let this process have such a gate."""
    rows = tuple(easy(row) if row.needs is PassRule.PROOF else row for row in thresholds.TWO_PLAYER_RULES)
    setattr(thresholds, "TWO_PLAYER_RULES", rows)  # noqa: B010 - mypy refuses to assign to a Final
    setattr(thresholds.alpha_for_nth_candidate, "__defaults__", (ALPHA,))  # noqa: B010
    setattr(promotion_policy, "NET_SIMS", SIMS)  # noqa: B010
    CanarySpec.model_fields["sims"].default = SIMS
    CanarySpec.model_rebuild(force=True)
    build_spec = spec_builder._build_gauntlet_spec
    spec_builder._build_gauntlet_spec = lambda *arguments: build_spec(*arguments).model_copy(update={"sims": SIMS})
    for module in (training_coordinator, feedback_loop_controller):
        setattr(module, "gauntlet_options", short_gate)  # noqa: B010


def easy(row: MatchupTestSpec) -> MatchupTestSpec:
    """A row that asks for next to nothing."""
    needs = PassRule.NO_DISPROOF if row.opponent in {OpponentRole.HEURISTIC, *ABLATIONS} else row.needs
    return replace(row, h0=H0, h1=H1, needs=needs)


def short_gate(settings: Settings, *sims: int) -> GauntletOptions:
    """The gate with a short qualification."""
    return gauntlet_options(settings, *sims).model_copy(update={"qualify_games": QUALIFY_GAMES})
