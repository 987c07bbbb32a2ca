"""Decides when a configuration may have its next gauntlet: gauntlets get only a share of the time."""

from managers.state.cluster_state import ClusterState

UNTIL_FIRST = 0.5  # everybody waits for the first champion
ALWAYS = 1.0  # the share with which every candidate has a gauntlet at once
REST_S_MAX = 1800.0  # a gauntlet may have taken hours because its node was lost


def share_of_time(state: ClusterState, game: str, share: float) -> float:
    """The share of the time that gauntlets may take: `share`, or at least UNTIL_FIRST without a champion."""
    return max(share, UNTIL_FIRST) if state.learner(game).champion is None else share


def rest_s(state: ClusterState, game: str, share: float, now: float) -> float:
    """Seconds until the next gauntlet may begin, so that they take at most `share` of the time."""
    if share >= ALWAYS:
        return 0.0
    last = next((it for it in reversed(state.jobs.finished.values()) if (it.kind, it.game) == ("gauntlet", game)), None)
    if last is None or last.started_at is None or last.ended_at is None:
        return 0.0
    rest = min(REST_S_MAX, (1 / share - 1) * (last.ended_at - last.started_at))
    return max(0.0, last.ended_at + rest - now)
