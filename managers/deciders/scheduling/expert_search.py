"""Decides which games continue from their bundled net with the search that trained it; pure.

A net learns only from a search that plays better than it does. The default search of selfplay is the cheapest, and
shows no gain for the nets that have already learned from a better one.
"""

from managers.deciders.scheduling.cpu_trainers import has_working_gpu
from managers.state.cluster_state import ClusterState
from ringrift_core.config.schema import Settings

EXPERT_SEARCH_GAMES = frozenset({"square8_2p", "hex8_2p"})
EXPERT_SEARCH_VERSION = 2
EXPERT_SIMS_MIN = 32


def needs_expert_search(state: ClusterState, settings: Settings, game: str) -> bool:
    """Whether selfplay uses that search. Its benefit is measured on CPUs only, so GPUs keep the default."""
    selfplay = settings.selfplay
    is_default = selfplay.sims == "auto" and "search_version" not in selfplay.model_fields_set
    if not is_default or selfplay.bootstrap != "expert" or game not in EXPERT_SEARCH_GAMES:
        return False
    return state.common_search_version >= EXPERT_SEARCH_VERSION and not has_working_gpu(state)
