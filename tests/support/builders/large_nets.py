"""States in which a rented machine has trained huge nets."""

from managers.state.commands import Complete
from managers.state.records.members import CLOCK_SESSION_MIN
from ringrift_core.game.config_key import CONFIG_KEYS
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, single_node, training_outcome

HUGE_BYTES = 196_000_000
GAMES = tuple(map(str, CONFIG_KEYS))
RENTED = tuple(f"guest.aa{number:06x}" for number in range(100))


def train_huge(cluster: StateBuilder, net: str, game: str = GAME, node: str = RENTED[0]) -> None:
    job = cluster.enqueue_training(game, gate=None)
    outcome = training_outcome(net).model_copy(update={"size_bytes": HUGE_BYTES, "arch": "huge"})
    cluster.do(Complete(job=job, fence=cluster.start_job(job, node), outcome=outcome))


def rented_cluster(games: tuple[str, ...] = (GAME,), nets: int = 1, machines: int = 2) -> StateBuilder:
    cluster = single_node()
    for node in RENTED[:machines]:
        cluster.join(node, session=CLOCK_SESSION_MIN, raft_address="")
    for number, game in enumerate(games * nets, 1):
        train_huge(cluster, digest(number), game)
    return cluster
