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
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX, FloatRows, Floats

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
    """The value of the root's unvisited decisions: its evaluation, mixed with the policy's mean of the visited ones."""
    agent = graph.node[ROOT][gr.AGENT]
    total = 0
    mass = weighted = 0.0
    edge = graph.node[ROOT][gr.LAST_EDGE]
    while edge != at.NONE:
        visits, _, value, _ = edge_statistics(graph, edge, agent)
        prior = graph.priors[legal_index(graph, edge)]
        total = total + visits
        mass = mass + prior
        weighted = weighted + prior * value
        edge = graph.edge[edge][gr.PREVIOUS]
    return (graph.stat[ROOT][gr.VALUE + agent] + (total * weighted / mass if total > 0 else 0.0)) / (1 + total)


@kernel
def write_policy_target(graph: Graph, p: PuctParameters, target: Floats, visits: Words, values: Floats) -> None:
    """Write the root's visits, its target before normalisation, and its values under that target.

    The target is the policy times exp(target_weight * advantage). The weight does not grow with the visits, so deeper
    searches converge on one target. Proven wins take all of it, and proven losses none.
    """
    agent = graph.node[ROOT][gr.AGENT]
    winner = graph.node[ROOT][gr.WINNER]
    baseline = unvisited_action_value(graph)
    weight = p.target_weight / value_std_dev(graph, ROOT)
    for i in range(len(target)):
        target[i] = graph.priors[i] if winner == at.NONE else 0.0
    mass = 0.0
    edge = graph.node[ROOT][gr.LAST_EDGE]
    while edge != at.NONE:
        i = legal_index(graph, edge)
        child = graph.edge[edge][gr.CHILD]
        visits[i], _, value, is_lost = edge_statistics(graph, edge, agent)
        if winner == at.NONE:
            exponent = weight * (value - baseline) * visits[i] / (visits[i] + 1)
            target[i] *= math.exp(-EXPONENT_MAX if is_lost else min(max(exponent, -EXPONENT_MAX / 2), EXPONENT_MAX))
        elif graph.node[child][gr.WINNER] == winner:
            target[i] = graph.priors[i]
        if not is_lost:
            mass += target[i]
            for other in range(AGENTS_MAX):
                values[other] += target[i] * graph.stat[child][gr.MEAN + other]
        edge = graph.edge[edge][gr.PREVIOUS]
    for other in range(AGENTS_MAX):
        has_mean = mass > 0 and winner == at.NONE
        values[other] = min(1.0, values[other] / mass) if has_mean else graph.stat[ROOT][gr.MEAN + other]


@kernel
def normalise_and_sample_target(graph: Graph, target: Floats) -> tuple[float, int]:
    """Make the target a distribution; return its divergence from the policy in nats, and a decision drawn from it."""
    total = surprise = 0.0
    for i in range(len(target)):
        total += target[i]
    remaining = next_random(graph.slot[gr.SEED]) / LEHMER_MODULUS
    drawn = 0
    for i in range(len(target)):
        target[i] /= total
        if target[i] > 0:
            surprise += target[i] * math.log(target[i] / graph.priors[i])
            drawn = i if remaining > 0 else drawn
            remaining -= target[i]
    return surprise, graph.ids[drawn]


@entry("graphs parameters longs longs ids floats longs floats_rows floats longs longs")
def read_results(
    graphs: AllSlotGraphs, p: PuctParameters, slots: Words, offsets: Words, ids: Words, targets: Floats, visits: Words,
    values: FloatRows, surprise: Floats, best: Words, drawn: Words,
) -> None:  # fmt: skip
    """Write the fields of `RootResults` for finished slots; `visits` and `values` must be zero before."""
    for i in range(len(slots)):
        graph = gr.get_slot_graph(graphs, slots[i])
        first = offsets[i]
        end = offsets[i + 1]
        for j in range(end - first):
            ids[first + j] = graph.ids[j]
        write_policy_target(graph, p, targets[first:end], visits[first:end], values[i])
        surprise[i], drawn[i] = normalise_and_sample_target(graph, targets[first:end])
        edge = select_final_edge(graph, p, ROOT)
        best[i] = graph.ids[gr.next_unexpanded_choice(graph, ROOT) if edge == at.NONE else graph.edge[edge][gr.CHOICE]]
