"""Reads the results of search version 2 from its root: the decision, the value and the policy target."""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Words, entry, kernel
from ringrift_core.game.rules.playout import LEHMER_MODULUS, next_random
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels.graph_arrays import (
    ROOT,
    AllSlotGraphs,
    Graph,
    PuctParameters,
    edge_statistics,
)
from ringrift_core.search.kernels.puct_formulas import select_final_edge, value_std_dev
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX, NODES, FloatRows, Floats

EXPONENT_MAX = 60.0  # keeps the weights within float32


@kernel
def legal_index(graph: Graph, edge: int) -> int:
    """The index of a root edge's decision among the ascending legal ones."""
    i = 0
    while graph.ids[i] != graph.ids[graph.edge[edge][gr.CHOICE]]:
        i += 1
    return i


@kernel
def unvisited_action_value(graph: Graph) -> float:
    """Estimate the value of the root's unvisited decisions, as `completed_q` does in version 1."""
    agent = graph.node[ROOT][gr.AGENT]
    total_visits = 0
    prior_sum = weighted_value_sum = 0.0
    edge = graph.node[ROOT][gr.LAST_EDGE]
    while edge != at.NONE:
        visits, _, value, _ = edge_statistics(graph, edge, agent)
        prior = graph.priors[legal_index(graph, edge)]
        total_visits += visits
        prior_sum += prior
        weighted_value_sum += prior * value
        edge = graph.edge[edge][gr.PREVIOUS]

    # The root's evaluation counts as one visit, and the prior-weighted mean of the visited decisions as all others.
    searched_value_sum = total_visits * weighted_value_sum / prior_sum if total_visits > 0 else 0.0
    return (graph.stat[ROOT][gr.VALUE + agent] + searched_value_sum) / (1 + total_visits)


@kernel
def write_policy_target(graph: Graph, params: PuctParameters, target: Floats, visits: Words, values: Floats) -> None:
    """Write the root's visits, its target before normalisation, and its values under that target.

    The target is the policy times exp(target_weight * advantage). The weight does not grow with the visits, so deeper
    searches converge on one target. Proven wins take all of it, and proven losses none.
    """
    agent = graph.node[ROOT][gr.AGENT]
    winner = graph.node[ROOT][gr.WINNER]
    baseline = unvisited_action_value(graph)
    weight = params.target_weight / value_std_dev(graph, ROOT)

    # Unvisited decisions have no advantage, so they keep their prior. At a proven root they get nothing.
    for i in range(len(target)):
        target[i] = graph.priors[i] if winner == at.NONE else 0.0

    mass = 0.0
    edge = graph.node[ROOT][gr.LAST_EDGE]
    while edge != at.NONE:
        i = legal_index(graph, edge)
        child = graph.edge[edge][gr.CHILD]
        visits[i], _, value, is_lost = edge_statistics(graph, edge, agent)
        if winner == at.NONE:
            # The factor n / (n + 1) shrinks an advantage that rests on few visits.
            exponent = weight * (value - baseline) * visits[i] / (visits[i] + 1)
            exponent = min(max(exponent, -EXPONENT_MAX / 2), EXPONENT_MAX)
            target[i] *= math.exp(-EXPONENT_MAX if is_lost else exponent)
        elif graph.node[child][gr.WINNER] == winner:
            target[i] = graph.priors[i]
        if not is_lost:
            mass += target[i]
            for other in range(AGENTS_MAX):
                values[other] += target[i] * graph.stat[child][gr.MEAN + other]
        edge = graph.edge[edge][gr.PREVIOUS]

    # The root's value is the target-weighted mean of the visited decisions that are not lost.
    has_mean = mass > 0 and winner == at.NONE
    for other in range(AGENTS_MAX):
        values[other] = min(1.0, values[other] / mass) if has_mean else graph.stat[ROOT][gr.MEAN + other]


@kernel
def normalise_and_sample_target(graph: Graph, target: Floats) -> tuple[float, int]:
    """Make the target a distribution; return its divergence from the policy in nats, and a decision drawn from it."""
    total = surprise = 0.0
    for i in range(len(target)):
        total += target[i]

    # One pass normalises, sums KL(target || policy), and samples by inverting the cumulative distribution.
    remaining_mass = next_random(graph.slot[gr.SEED]) / LEHMER_MODULUS
    drawn_index = 0
    for i in range(len(target)):
        target[i] /= total
        if target[i] > 0:
            surprise += target[i] * math.log(target[i] / graph.priors[i])
            drawn_index = i if remaining_mass > 0 else drawn_index
            remaining_mass -= target[i]
    return surprise, graph.ids[drawn_index]


@kernel
def read_graph_result(
    graph: Graph, params: PuctParameters, target: Floats, visits: Words, values: Floats
) -> tuple[float, int, int, int]:
    """Write a finished root's target, visits and values. Return its surprise, best id, drawn id and distinct nodes.

    `target` must be as long as the root's list of legal ids.
    """
    for i in range(len(target)):
        visits[i] = 0
    for agent in range(AGENTS_MAX):
        values[agent] = 0.0
    write_policy_target(graph, params, target, visits, values)
    surprise, drawn = normalise_and_sample_target(graph, target)

    edge = select_final_edge(graph, params, ROOT)
    choice = gr.next_unexpanded_choice(graph, ROOT) if edge == at.NONE else graph.edge[edge][gr.CHOICE]
    return surprise, graph.ids[choice], drawn, graph.slot[NODES] - ROOT


@entry("graphs parameters longs longs ids floats longs floats_rows floats longs longs longs")
def read_results(
    graphs: AllSlotGraphs,
    params: PuctParameters,
    slots: Words,
    offsets: Words,
    ids: Words,
    targets: Floats,
    visits: Words,
    values: FloatRows,
    surprise: Floats,
    best: Words,
    drawn: Words,
    distinct: Words,
) -> None:
    """Write the fields of `RootResults` for finished slots."""
    for i in range(len(slots)):
        graph = gr.get_slot_graph(graphs, slots[i])
        first = offsets[i]
        end = offsets[i + 1]
        for j in range(end - first):
            ids[first + j] = graph.ids[j]
        result = read_graph_result(graph, params, targets[first:end], visits[first:end], values[i])
        surprise[i], best[i], drawn[i], distinct[i] = result
