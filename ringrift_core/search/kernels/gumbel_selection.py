"""Gumbel search: which decision a simulation follows, which is chosen, and the policy target.

Danihelka et al., "Policy improvement by planning with Gumbel" (ICLR 2022): Gumbel top-m with sequential halving in the
root (section 3), deterministic selection below (section 5), completed Q values for targets (section 4). Q is the
component of the agent that decides at the node, in [0, 1].
"""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.game.rules.playout import LEHMER_MODULUS, next_random
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels import tree_candidates
from ringrift_core.search.kernels.tree_arrays import Floats, Tree, root_index, simulations_started


@kernel
def plan_sequential_halving(plan: Words, considered: int, simulations: int) -> None:
    """Write the schedule of sequential halving for `considered` candidates.

    Simulation i follows the best root decision that has exactly plan[i] visits. Four candidates and eight simulations
    give 0 0 0 0 1 1 2 2: each gets a visit, and then the best two get two more.
    """
    rounds = 0  # ceil(log2(considered))
    while (1 << rounds) < considered:
        rounds += 1

    simulation = 0
    visits = 0
    if considered <= 1:
        while simulation < simulations:
            plan[simulation] = simulation
            simulation += 1
        return

    # Each round shares an equal part of the budget among its candidates, and the better half goes on.
    while simulation < simulations:
        for _ in range(max(1, simulations // (rounds * considered))):
            for _ in range(considered):
                if simulation < simulations:
                    plan[simulation] = visits
                    simulation += 1
            visits += 1
        considered = max(2, considered // 2)


@kernel
def expand_root(trees: Tree, slot: int, logits: Floats, first: int) -> None:
    """Store the root's logits, draw its noise and plan its simulations."""
    root = root_index(trees, slot)
    count = trees.node[root][tree.COUNT]
    total = tree_candidates.exponentiate_logits(trees, logits, first, count)
    for i in range(count):
        trees.root_priors[slot][i] = max(trees.priors[i] / total, tree_candidates.PRIOR_MIN)
    tree_candidates.sample_gumbel_top_k(trees, slot)
    considered = min(count, trees.slot[slot][tree.CONSIDERED])
    plan_sequential_halving(trees.schedule[slot], considered, trees.slot[slot][tree.BUDGET])


@kernel
def q_value(trees: Tree, node: int, agent: int) -> float:
    """Mean value of the decision that leads to a visited node, for an agent."""
    return trees.stat[node][tree.VALUE_SUM + agent] / trees.node[node][tree.VISITS]


@kernel
def completed_q(trees: Tree, root: int, node: int) -> tuple[float, float, float, int]:
    """Return the terms of a node's completed Q values: (mixed value, largest Q, weight of Q, total visits).

    Unvisited decisions get a mix of the evaluator's value and the visited decisions' values, weighted by prior.
    """
    agent = trees.node[node][tree.AGENT]
    visits = 0
    visits_max = 0
    prior_sum = 0.0
    weighted_q_sum = 0.0
    q_max = 0.0
    next_child = trees.node[node][tree.CHILD]
    while next_child != at.NONE:
        child = root + next_child
        next_child = trees.node[child][tree.NEXT]
        child_visits = trees.node[child][tree.VISITS]
        q = q_value(trees, child, agent)
        visits += child_visits
        visits_max = max(visits_max, child_visits)
        prior_sum += trees.stat[child][tree.PRIOR]
        weighted_q_sum += trees.stat[child][tree.PRIOR] * q
        q_max = max(q_max, q)

    # The paper's v_mix: the evaluation counts as one visit, and the prior-weighted mean Q as all others.
    mixed_value = float(trees.stat[node][tree.VALUE + agent])
    if visits > 0:
        mixed_value = (mixed_value + visits * weighted_q_sum / prior_sum) / (1 + visits)
    # q_max is subtracted in exponents. If no decision had that value, all weights could underflow to zero.
    if trees.node[node][tree.EXPANDED] < trees.node[node][tree.COUNT]:
        q_max = max(q_max, mixed_value)

    # The paper's sigma(q) = (c_visit + largest visit count) * c_scale * q: more search gives Q more weight.
    q_weight = (trees.visit_weight + visits_max) * trees.value_weight
    return mixed_value, q_max, q_weight, visits


@kernel
def improved_policy_weight(trees: Tree, node: int, agent: int, q_max: float, q_weight: float) -> float:
    """Return a visited decision's unnormalised share of the improved policy, softmax(logit + q_weight * Q)."""
    return trees.stat[node][tree.PRIOR] * math.exp(q_weight * (q_value(trees, node, agent) - q_max))


@kernel
def select_interior_child(trees: Tree, slot: int, node: int) -> int:
    """Select the child to follow below the root. NONE means that the node's next choice is to be expanded.

    The score is improved policy - visits / (1 + total visits), which makes the visits approach the improved policy
    (section 5). Ties go to the lowest decision.
    """
    if trees.node[node][tree.EXPANDED] == 0:
        return at.NONE
    root = root_index(trees, slot)
    mixed_value, q_max, q_weight, visits = completed_q(trees, root, node)
    agent = trees.node[node][tree.AGENT]

    # Sum the weights of the improved policy. All unvisited decisions share the mixed value.
    unvisited_factor = math.exp(q_weight * (mixed_value - q_max))
    total = 0.0
    if trees.node[node][tree.EXPANDED] < trees.node[node][tree.COUNT]:
        # In float32, rounding can take the rest to zero or below.
        total = max(trees.rest[node], tree_candidates.PRIOR_MIN / 2) * unvisited_factor
    next_child = trees.node[node][tree.CHILD]
    while next_child != at.NONE:
        total += improved_policy_weight(trees, root + next_child, agent, q_max, q_weight)
        next_child = trees.node[root + next_child][tree.NEXT]

    # Find the best visited decision.
    best_child = at.NONE
    best_score = -2.0  # below every score
    next_child = trees.node[node][tree.CHILD]
    while next_child != at.NONE:
        child = root + next_child
        next_child = trees.node[child][tree.NEXT]
        visit_share = trees.node[child][tree.VISITS] / (1 + visits)
        score = improved_policy_weight(trees, child, agent, q_max, q_weight) / total - visit_share
        if score > best_score:
            best_score = score
            best_child = child

    # Of the unvisited decisions, only the one with the highest prior can beat it.
    if trees.node[node][tree.EXPANDED] < trees.node[node][tree.KEPT]:
        choice = tree_candidates.best_unvisited_choice(trees, slot, node)
        score = trees.choice_scores[choice] * unvisited_factor / total
        wins_tie = score == best_score and trees.choice_ids[choice] < trees.node[best_child][tree.DECISION]
        if score > best_score or wins_tie:
            return at.NONE
    return best_child


@kernel
def best_root_child(trees: Tree, slot: int, visits: int, visits_max: int) -> int:
    """Return the root's child with the largest noise + logit + weighted Q, among those with `visits` (> 0) visits.

    `visits_max` is the largest number of visits under the root.
    """
    root = root_index(trees, slot)
    agent = trees.node[root][tree.AGENT]
    q_weight = (trees.visit_weight + visits_max) * trees.value_weight
    best_child = at.NONE
    best_score = -math.inf
    next_child = trees.node[root][tree.CHILD]
    while next_child != at.NONE:
        child = root + next_child
        next_child = trees.node[child][tree.NEXT]
        if trees.node[child][tree.STARTED] == visits:
            score = trees.stat[child][tree.GUMBEL_LOGIT] + q_weight * q_value(trees, child, agent)
            if score > best_score:
                best_score = score
                best_child = child
    return best_child


@kernel
def max_root_visits(trees: Tree, slot: int) -> int:
    """Return the visit count of the root's most visited decision."""
    # The schedule never falls, so the latest simulation went to such a decision.
    started = simulations_started(trees, slot)
    return trees.schedule[slot][started - 1] + 1 if started > 0 else 0


@kernel
def select_root_child(trees: Tree, slot: int) -> int:
    """Select the root's child for the next simulation. NONE means that the next choice is to be expanded."""
    visits = trees.schedule[slot][simulations_started(trees, slot)]
    return best_root_child(trees, slot, visits, max_root_visits(trees, slot)) if visits > 0 else at.NONE


@kernel
def select_final_action(trees: Tree, slot: int) -> int:
    """Index of the best of the root's most visited decisions."""
    visits_max = max_root_visits(trees, slot)
    if visits_max == 0:
        return trees.choice_ids[tree_candidates.first_choice_index(trees, slot, root_index(trees, slot))]
    return trees.node[best_root_child(trees, slot, visits_max, visits_max)][tree.DECISION]


@kernel
def sample_root_action(trees: Tree, slot: int, target: Floats) -> int:
    """Sample a root decision from the policy target, and return its index.

    Visit counts would not do, because sequential halving gives its candidates equal visits.
    """
    trees.seeds[slot] = next_random(trees.seeds[slot])
    remaining_mass = trees.seeds[slot] / LEHMER_MODULUS
    count = trees.node[root_index(trees, slot)][tree.COUNT]
    for i in range(count - 1):
        remaining_mass -= target[i]
        if remaining_mass < 0:
            return i
    return count - 1
