"""Chooses the rented machines from which a net is requested before any own node has to upload it. Pure."""

from collections.abc import Collection, Iterable

from managers.state.cluster_state import ClusterState

PLAYERS_MAX = 3


def choose_rented_sources(
    state: ClusterState, game: str, likely: Iterable[str | None], alive: Collection[str]
) -> list[str]:
    """The living rented machines among the `likely` holders, then those with the oldest jobs of the configuration."""

    def usable(nodes: Iterable[str | None]) -> list[str]:
        return [node for node in dict.fromkeys(nodes) if node is not None and node in alive and state.is_rented(node)]

    players = usable(job.node for job in state.jobs.active.values() if job.game == game and job.started_at is not None)
    return usable([*likely, *players[:PLAYERS_MAX]])
