"""A member that admits nodes to the cluster of a test."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from p2p.membership.join.admission import JoinAdmission
from tests.support.nodes.lone_node import StubNode


def build_admission(cluster: Any, name: str, wall: Callable[[], float], voters: Any = None) -> JoinAdmission:
    """The admission of a member whose state has version 7; without `voters` it is a voter."""
    node: Any = StubNode(cluster, name, consensus=SimpleNamespace(version=7))
    return JoinAdmission(node, voters or SimpleNamespace(is_voter=True), wall, lambda: 0.0)
