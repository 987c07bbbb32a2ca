"""Assigns configurations to rented machines for selfplay; pure.

A machine downloads every new net of each configuration that it plays, and loses its unfinished games when it changes to
another. A rented one pays for both, so it plays as few as possible and stays with them.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import chain, islice

from managers.state.cluster_state import ClusterState

IMBALANCE = 1.5  # machines by which two configurations may differ from their shares; above 1, so that none moves back
ENDED_JOBS_MAX = 2000  # that are searched for what an idle machine played last

GameAssignment = Mapping[str, tuple[str, ...]]  # configurations by machine


def assign_games(state: ClusterState, nodes: Sequence[str], shares: Mapping[str, float]) -> GameAssignment:
    """Give each machine one configuration, in proportion to `shares` and at least one machine for each.

    Too few machines divide the configurations evenly; one that would have more of them than cores is left out.
    """
    games = tuple(shares)
    if len(games) <= 1:
        return dict.fromkeys(nodes, games) if games else {}
    if len(nodes) < len(games):
        groups = {node: games[index :: len(nodes)] for index, node in enumerate(nodes)}
        return {node: group for node, group in groups.items() if len(group) <= state.members[node].cores}
    played, scale = _find_last_played(state, set(nodes)), len(nodes) / (sum(shares.values()) or 1.0)
    players = {game: [node for node in nodes if played.get(node) == game] for game in games}

    def surplus(game: str) -> float:
        return len(players[game]) - scale * shares[game] if players[game] else -float("inf")

    for node in nodes:
        if played.get(node) not in players:
            players[min(games, key=surplus)].append(node)
    while donors := [game for game in games if len(players[game]) > 1]:
        ahead, behind = max(donors, key=surplus), min(games, key=surplus)
        if surplus(ahead) - surplus(behind) <= IMBALANCE:
            break
        players[behind].append(players[ahead].pop())
    return {node: (game,) for game in games for node in players[game]}


def _find_last_played(state: ClusterState, nodes: Collection[str]) -> dict[str, str]:
    played: dict[str, str] = {}
    ended = islice(reversed(state.jobs.finished.values()), ENDED_JOBS_MAX)
    for job in chain(reversed(state.jobs.active.values()), ended):
        if job.node is not None and job.node in nodes and job.kind == "selfplay":
            played.setdefault(job.node, job.game)
            if len(played) == len(nodes):
                break
    return played
