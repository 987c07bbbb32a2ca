"""How much of the leader's time the verification of gauntlets may take. Pure."""

from managers.runtime.token_bucket import TokenBucket

DUTY = 0.35  # average share of one core that verification may use
BURST_S = 300.0  # most verification time that can be saved up
SEARCH_S_MIN = 45.0
SEARCH_S_MAX = 120.0


def verification_time_limit_s(games: int) -> float:
    """Return the time for recomputing the decisions of one gauntlet, in a cluster with this many configurations."""
    return max(SEARCH_S_MIN, SEARCH_S_MAX / max(1, games))


def new_verification_budget() -> TokenBucket:
    """Create the budget of seconds. A check may start while the level is positive, and is charged when it ends."""
    return TokenBucket(DUTY, BURST_S)
