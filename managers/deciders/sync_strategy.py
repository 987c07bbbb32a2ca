"""Decides by which sync strategy a node gets a net and has its games copied (docs/design/exchange.md). Pure."""

from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from managers.state.records.members import LEADER
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import SyncStrategyName

# In a larger cluster, `auto` does not choose "ephemeral" for guests, which would flood trainers with tiny shards.
AUTO_MEMBERS_MAX = 12


def get_selected_strategy(settings: Settings, learner: Learner, sha256: str) -> SyncStrategyName:
    """The strategy that an admin has requested for this net, or else the setting."""
    override = learner.sync_override
    return override.strategy if override is not None and override.sha256 == sha256 else settings.exchange.strategy


def resolve_auto(strategy: SyncStrategyName, state: ClusterState, node: str) -> SyncStrategyName:
    """Replace `auto` with the strategy for this kind of node."""
    if strategy != "auto":
        return strategy
    member = state.members.get(node)
    if member is None or (member.is_guest and len(state.members) > AUTO_MEMBERS_MAX):
        return "hybrid"
    return "ephemeral" if member.spot or member.is_guest else "hybrid"


def choose_net_strategy(settings: Settings, state: ClusterState, node: str, game: str, sha256: str) -> SyncStrategyName:
    """The strategy by which a node fetches a net; never `auto`.

    The leader broadcasts only the nets that it fetches anyway, so candidates go straight to their evaluators.
    """
    learner = state.learner(game)
    leader = state.roles.get(LEADER)
    strategy = resolve_auto(get_selected_strategy(settings, learner, sha256), state, node)
    is_leader = leader is not None and leader.node == node
    if strategy == "broadcast" and (is_leader or sha256 not in {learner.champion, learner.current}):
        return "hybrid"
    return strategy


def needs_urgent_game_copies(settings: Settings, state: ClusterState, node: str) -> bool:
    """Whether the strategy requires a second copy of a node's games within five seconds."""
    return resolve_auto(settings.exchange.strategy, state, node) == "ephemeral"
