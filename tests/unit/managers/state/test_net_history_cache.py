"""Results about a game's nets are reused until those nets change."""

from itertools import count

from managers.state.net_history_cache import cache_until_nets_change
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import A, single_node


def test_only_a_change_of_the_nets_or_the_arguments_computes_again():
    numbers = count(1)
    compute = cache_until_nets_change(lambda _learner, **_options: next(numbers))
    cluster = single_node()
    gauntlet = cluster.add_candidate(A)
    assert compute(cluster.learner()) == 1
    cluster.count_games(10)
    assert compute(cluster.learner()) == 1
    cluster.finish_gauntlet(gauntlet)
    assert compute(cluster.learner()) == 2
    cluster.promote(A)
    assert compute(cluster.learner()) == 3
    rate_champion(cluster)
    assert compute(cluster.learner()) == 4
    assert compute(cluster.learner(), can_grow=True) == 5
