"""Which champion a configuration without a net begins with."""

from managers.deciders.learning.starting_net import find_related_champion
from managers.state.commands import AddNet, Promote
from tests.support.builders.cluster_state import A, B, C, StateBuilder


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
