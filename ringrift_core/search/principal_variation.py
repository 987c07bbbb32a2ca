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
    """The branches by decision, from the arrays of `GumbelSearch.nodes` and the legal ids of the root."""
    agents, parents, decisions, visits = node[:, [AGENT, PARENT, DECISION, VISITS]].T.tolist()
    values = (stat[:, VALUE_SUM : VALUE_SUM + players] / np.maximum(node[:, VISITS, None], 1)).tolist()
    followed: dict[int, tuple[int, float, int]] = {}  # by node: visits, value and number of its most visited child
    for child, parent in enumerate(parents[1:], 1):
        rank = visits[child], values[child][agents[parent]], child
        followed[parent] = max(followed.get(parent, rank), rank)
    branches = {}
    for child in (number for number, parent in enumerate(parents[1:], 1) if parent == 0):
        line = [ids[decisions[child]]]
        last = child
        while last in followed:
            last = followed[last][2]
            line.append(decisions[last])
        branches[line[0]] = RootBranch(visits[child], values[child], line)
    return branches
