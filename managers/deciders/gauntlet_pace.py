"""Decides when a configuration may have its next gauntlet: gauntlets get only a share of the time."""

from managers.state.cluster_state import ClusterState

FIRST_CHAMPION_SHARE = 0.5  # everybody waits for the first champion
FULL_TIME_SHARE = 1.0  # the share with which every candidate has a gauntlet at once
COOLDOWN_S_MAX = 1800.0  # a gauntlet may have taken hours because its node was lost


def gauntlet_time_share(state: ClusterState, game: str, share: float) -> float:
    """The share of the time that gauntlets may take: `share`, or at least FIRST_CHAMPION_SHARE without a champion."""
    return max(share, FIRST_CHAMPION_SHARE) if state.learner(game).champion is None else share


def gauntlet_cooldown_s(state: ClusterState, game: str, share: float, now: float) -> float:
    """Seconds until the next gauntlet may begin, so that they take at most `share` of the time."""
    if share >= FULL_TIME_SHARE:
        return 0.0
    last = next((it for it in reversed(state.jobs.finished.values()) if (it.kind, it.game) == ("gauntlet", game)), None)
    if last is None or last.started_at is None or last.ended_at is None:
        return 0.0
    rest = min(COOLDOWN_S_MAX, (1 / share - 1) * (last.ended_at - last.started_at))
    return max(0.0, last.ended_at + rest - now)
