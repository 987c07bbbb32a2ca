"""Decides which requests need a token on loopback too, because they can cost money (docs/design/security.md). Pure."""

from p2p.auth.token_credentials import Credentials

# An own node can take over renting with a budget of its own.
JOIN_PATHS = frozenset({"/cluster/adopt", "/cluster/join"})
# These allow money, hand out tokens, or stop the services that end machines, so they matter before a rental too.
BUDGET_PATHS = frozenset({"/admin/budget", "/admin/tokens", "/admin/daemons/{name}/{action}"})
# Any change below /admin may keep paid machines idle or prolong a rental, unless its path begins with one of these.
FREE_PATHS = (
    "/admin/distribute-model",
    "/admin/export",
    "/admin/jobs/cleanup",
    "/admin/models",
    "/admin/notify",
    "/admin/promote",
    "/admin/rollback",
    "/admin/sync",
    "/admin/uploads",
)


def is_guarded_join(pattern: str, credentials: Credentials) -> bool:
    """Whether a change is a join that needs a token. Any node of a cluster with a cluster token may have an API key."""
    return pattern in JOIN_PATHS and (credentials.cluster is not None or credentials.spending is not None)


def can_change_spend(pattern: str, credentials: Credentials, *, has_renter: bool) -> bool:
    """Whether a change at the route with this pattern can spend money. `has_renter`: the cluster rents, or has."""
    if pattern in BUDGET_PATHS:
        return has_renter or credentials.spending is not None
    return has_renter and pattern.startswith("/admin/") and not pattern.startswith(FREE_PATHS)
