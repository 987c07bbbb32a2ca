"""Connects the renting of machines with the parts of a node; on a rented machine also what ends it."""

from collections.abc import Mapping

from config.environment import process_environment, secret_of
from managers.pipeline import EVERYTHING, Pipeline
from managers.runtime.service import Service
from p2p.consensus.following import Calls
from p2p.net.credentials import Token
from p2p.node.mesh import Mesh
from p2p.rental.lost_cluster import lost_cluster_services
from p2p.rental.own_cluster import ClusterTools
from p2p.rental.renting import Renting

KEYS = {"vast": "VAST_API_KEY", "runpod": "RUNPOD_API_KEY"}  # variables, by provider


def keys_of(environment: Mapping[str, str]) -> dict[str, Token]:
    """The keys for providers that are set; ConfigError if one cannot be a key."""
    found = ((name, variable, secret_of(variable, environment)) for name, variable in KEYS.items())
    return {name: Token(text, variable) for name, variable, text in found if text is not None}


def renting_of(pipeline: Pipeline, mesh: Mesh, calls: Calls) -> Renting:
    """What rents machines, if this node has a key and works on everything."""
    tools = ClusterTools(pipeline.node, mesh.life.write, mesh.voter_contacts, mesh.life.orders)
    keys = keys_of(process_environment()) if pipeline.duty == EVERYTHING else {}
    return Renting(tools, keys, pipeline.node.folder.rental, calls)


def services_of_a_rented_machine(pipeline: Pipeline, mesh: Mesh) -> tuple[Service, ...]:
    """What ends this machine when it has lost its cluster; nothing on own machines."""
    gossip, consensus = pipeline.node.membership.gossip, pipeline.consensus
    return lost_cluster_services(
        process_environment(), gossip.observations, lambda: consensus.write_problem, mesh.life.hand_over
    )
