"""Which champion of a related game a configuration tries."""

from managers.deciders.learning.starting_net import list_related_champions
from managers.state.commands import AddNet, Promote, QueueGauntlet
from managers.state.records.ladder_ratings import RatingTask
from managers.state.records.tasks import GauntletOptions
from tests.support.builders.cluster_state import A, B, C, StateBuilder, digest, rating_outcome


def find_related_champion(state, game):
    return next(iter(list_related_champions(state, game)), None)


def crowned(cluster: StateBuilder, game: str, sha256: str, samples: int = 0) -> None:
    cluster.do(AddNet(game=game, sha256=sha256, size_bytes=1, version=1, parent=None, samples_total=samples))
    cluster.do(Promote(game=game, candidate=sha256, expected=None, how="manual", reason="a test"))


def test_the_nearest_number_of_players_comes_first_then_the_most_trained_net():
    cluster = StateBuilder("a")
    assert find_related_champion(cluster.state, "hex8_4p") is None
    crowned(cluster, "hex8_2p", A, samples=9)
    assert find_related_champion(cluster.state, "hex8_4p") == ("hex8_2p", A)
    crowned(cluster, "hex8_3p", B, samples=1)
    assert find_related_champion(cluster.state, "hex8_4p") == ("hex8_3p", B)
    crowned(cluster, "hexagonal_3p", C, samples=2)
    assert find_related_champion(cluster.state, "hex8_4p") == ("hexagonal_3p", C)


def test_no_net_comes_from_a_board_of_another_shape_or_to_a_configuration_that_had_one():
    cluster = StateBuilder("a")
    crowned(cluster, "square8_2p", A)
    assert find_related_champion(cluster.state, "hex8_2p") is None
    cluster.do(AddNet(game="square19_2p", sha256=B, size_bytes=1, version=1, parent=None))
    assert find_related_champion(cluster.state, "square19_2p") is not None, "an upload alone changes nothing"
    cluster.train_net("f" * 64, "square19_2p")
    assert find_related_champion(cluster.state, "square19_2p") is None
    assert find_related_champion(cluster.state, "square8_3p") == ("square8_2p", A)


def add_rated_champion(cluster: StateBuilder, game: str, elo: int) -> str:
    cluster.add_champion(digest(elo), game)
    task = RatingTask(game=game, model=digest(elo), bundled="expert-v2", games=200, no_net_baseline=False, seed=1)
    cluster.complete(cluster.enqueue(task), rating_outcome(elo, margin=30))
    return digest(elo)


def with_outpaced_game() -> StateBuilder:
    """hex8_2p has gained 200 Elo, and hexagonal_2p none."""
    cluster = StateBuilder("a")
    add_rated_champion(cluster, "hexagonal_2p", 1500)
    add_rated_champion(cluster, "hex8_2p", 2000)
    add_rated_champion(cluster, "hex8_2p", 2200)
    return cluster


def test_a_related_champion_is_tried_again_only_once_it_is_clearly_stronger():
    cluster = with_outpaced_game()
    assert find_related_champion(cluster.state, "hexagonal_2p") == ("hex8_2p", digest(2200))
    cluster.do(AddNet(game="hexagonal_2p", sha256=A, size_bytes=1, version=0, parent=digest(2200)))
    gauntlet = cluster.do(QueueGauntlet(game="hexagonal_2p", candidate=A, seed=1, form=GauntletOptions())).job
    assert find_related_champion(cluster.state, "hexagonal_2p") is None
    cluster.finish_gauntlet(gauntlet, "failed")
    add_rated_champion(cluster, "hex8_2p", 2250)
    assert find_related_champion(cluster.state, "hexagonal_2p") is None
    stronger = add_rated_champion(cluster, "hex8_2p", 2300)
    assert find_related_champion(cluster.state, "hexagonal_2p") == ("hex8_2p", stronger)


def test_a_trained_game_tries_no_champion_of_more_players():
    cluster = StateBuilder("a")
    for game, elo in ("hex8_2p", 1500), ("hex8_4p", 1600), ("hex8_3p", 2000), ("hex8_3p", 2200):
        add_rated_champion(cluster, game, elo)
    assert find_related_champion(cluster.state, "hex8_2p") is None
    assert find_related_champion(cluster.state, "hex8_4p") == ("hex8_3p", digest(2200))


def test_games_that_gain_equally_exchange_no_nets():
    cluster = with_outpaced_game()
    add_rated_champion(cluster, "hexagonal_2p", 1700)
    assert find_related_champion(cluster.state, "hexagonal_2p") is None
    assert find_related_champion(cluster.state, "hex8_2p") is None
