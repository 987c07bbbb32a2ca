"""The players of the matchups that isolate a net from its search (docs/design/evaluation.md). Loads no kernels."""

from dataclasses import replace

from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.names import format_search_options, parse_search_options
from ringrift_core.search.settings import GumbelSettings, PuctSettings

NAME_MAX = 180  # leaves room for the option in a stored label


def ablation_roles(search: int) -> tuple[OpponentRole, ...]:
    """The matchups that a first champion must pass after the baselines; search version 1 has no solver."""
    if search == GumbelSettings.VERSION:
        return (OpponentRole.NO_NET,)
    return OpponentRole.NO_SOLVER, OpponentRole.NO_NET


def candidate_in_matchup(candidate: MatchAgent, role: OpponentRole) -> MatchAgent:
    """Return the candidate as it plays in a matchup: with its solver off for NO_SOLVER, otherwise unchanged."""
    if role is not OpponentRole.NO_SOLVER:
        return candidate
    settings = parse_search_options(candidate.options, candidate.search)
    if isinstance(settings, PuctSettings):
        settings = replace(settings, solver_effort=0.0)
    name = f"{candidate.name[:NAME_MAX]}:solver_effort=0"
    return candidate.model_copy(update={"name": name, "options": format_search_options(settings)})
