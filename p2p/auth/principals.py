"""The principals that a request can act as; p2p/api/routes.py says which routes each of them may use."""

from enum import StrEnum


class Principal(StrEnum):
    """Whose permissions a request has. The auth middleware determines it once, before the handler runs."""

    ADMIN = "admin"  # may use all routes
    VOTER = "voter"  # a node that votes on the replicated state
    WORKER = "worker"  # any other node of the cluster
    OBSERVER = "observer"  # may read, play and join the cluster
    VIEWER = "viewer"  # may only see what the dashboard shows
    ANYBODY = "anybody"  # not authenticated


NODES = frozenset({Principal.WORKER, Principal.VOTER})
ADMINS = frozenset({Principal.ADMIN})
READERS = frozenset({Principal.OBSERVER, Principal.WORKER, Principal.VOTER, Principal.ADMIN})
VIEWERS = READERS | {Principal.VIEWER}
FETCHERS = frozenset({Principal.WORKER, Principal.VOTER, Principal.ADMIN})  # may download files
WATCHERS = frozenset({Principal.OBSERVER, Principal.ADMIN})
OUTSIDERS = frozenset({Principal.ANYBODY, Principal.VIEWER})  # yield to all others when capacity is short
EVERYBODY = frozenset(Principal)


def always_valid() -> bool:
    """Return True. This is the validity check of a credential that cannot be revoked."""
    return True
