"""The one list of what must survive, derived from the state (docs/formats/backup.md). Pure.

Own nodes fetch these things and never delete them, and a backup that lacks one fails. Ratings, names and withdrawals
are in the state itself. Rental costs are in a separate ledger, because guests can read the state. The state only shows
whether a ledger is recent enough.
"""

from collections.abc import Collection
from dataclasses import dataclass

from managers.audit.valid_ratings import with_valid_ratings
from managers.deciders.learning.rating_scheduler import choose_links
from managers.rental.ledger import Ledger
from managers.state.cluster_state import ClusterState
from managers.state.exclusive_role import LEASE_S
from managers.state.records.members import RENTER

ANCHORS = 2  # former champions that gauntlets and canaries use by default; the first is the target of a rollback
LEDGER_LAG_S = 600.0  # a ledger may trail the renter's lease by this long, since a slow provider delays its updates


@dataclass(frozen=True, slots=True)
class EssentialNet:
    """A net that must survive."""

    game: str
    role: str  # for messages, such as "the champion"


def essential_nets(state: ClusterState) -> dict[str, EssentialNet]:
    """The nets that must survive, by digest."""
    nets: dict[str, EssentialNet] = {}
    for game, learner in with_valid_ratings(state).learners.items():
        roles = {link.sha256: "a reference net for the ratings" for link in choose_links(learner)}
        roles |= dict.fromkeys(learner.anchor_nets(ANCHORS), "a recent champion")
        roles |= {net.sha256: f"the named net {net.name!r}" for net in learner.nets.values() if net.name}
        if learner.champion is not None:
            roles[learner.champion] = "the champion"
        nets |= {sha256: EssentialNet(game, role) for sha256, role in roles.items()}
    return nets


def retained_nets(state: ClusterState) -> set[str]:
    """The essential nets, and those that a promotion or a rollback may make essential."""
    nets = set(essential_nets(state))
    for learner in state.learners.values():
        nets.update(reign.sha256 for reign in learner.reigns)
        nets.update(learner.ladder_ratings)
        if learner.current is not None:
            nets.add(learner.current)
    return nets


def is_ledger_complete(state: ClusterState, ledger: Ledger | None) -> bool:
    """Whether a ledger accounts for every machine that the cluster has ordered."""
    required_times = [] if state.last_rental_at is None else [state.last_rental_at]
    if lease := state.roles.get(RENTER):
        # The ledger must not be much older than the last renewal of the renter's lease.
        required_times.append(lease.until - LEASE_S - LEDGER_LAG_S)
        # `last_rental_at` may be unknown, so also check when rented guests were invited or joined.
        arrivals = {node: member.joined_at for node, member in state.members.items()}
        arrivals |= {node: invitation.created_at for node, invitation in state.invitations.items()}
        ledger_nodes = {rental.node_name for rental in ledger.rentals.values()} if ledger else set()
        required_times += [at for node, at in arrivals.items() if state.is_rented(node) and node not in ledger_nodes]
    if not required_times:
        return True
    return ledger is not None and ledger.updated_at >= max(required_times)


def describe_missing(state: ClusterState, nets: Collection[str], ledger: Ledger | None) -> list[str]:
    """Describe each essential thing that is missing from a store with only these nets and this ledger."""
    missing = [
        f"{net.role} of {net.game} ({sha256[:16]}) is missing or damaged"
        for sha256, net in essential_nets(state).items()
        if sha256 not in nets
    ]
    if not is_ledger_complete(state, ledger):
        missing.append("the ledger of spending and rented machines is missing or out of date")
    return missing
