"""Reads from a search tree what each decision of the root leads to: its values and its principal variation."""

from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from ringrift_core.search.evaluator import Float32Array
from ringrift_core.search.kernels.tree_arrays import AGENT, DECISION, PARENT, VALUE_SUM, VISITS


class RootBranch(NamedTuple):
    """A visited decision of the root."""

    visits: int
    values: list[float]  # mean win probability, by agent
    line: list[int]  # this decision and the most visited ones after it, without forced decisions


def extract_branches(
    node: npt.NDArray[np.int32], stat: Float32Array, ids: list[int], players: int
) -> dict[int, RootBranch]:
    """Return the root's branches by decision, given the arrays of `GumbelSearch.nodes` and the root's legal ids."""
    agents, parents, decisions, visits = node[:, [AGENT, PARENT, DECISION, VISITS]].T.tolist()
    values = (stat[:, VALUE_SUM : VALUE_SUM + players] / np.maximum(node[:, VISITS, None], 1)).tolist()

    # Find the most visited child of each node. The deciding agent's value breaks ties.
    best_children: dict[int, tuple[int, float, int]] = {}  # by parent: visits, value, child
    for child, parent in enumerate(parents[1:], 1):
        rank = visits[child], values[child][agents[parent]], child
        best_children[parent] = max(best_children.get(parent, rank), rank)

    branches = {}
    root_children = [child for child, parent in enumerate(parents[1:], 1) if parent == 0]
    for child in root_children:
        line = [ids[decisions[child]]]
        last = child
        while last in best_children:
            _, _, last = best_children[last]
            line.append(decisions[last])
        branches[line[0]] = RootBranch(visits[child], values[child], line)
    return branches
