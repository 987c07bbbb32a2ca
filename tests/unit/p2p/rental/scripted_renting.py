"""A provider and a cluster that do at once what they are asked, unless a test has planted an error."""

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.provider import ListedMachine, MachineLaunchSpec, MachineStatus
from p2p.rental.renter import Renter
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.rental_section import RentalSettings
from tests.support.nodes.direct_calls import FakeRequest
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_offer


class ScriptedProvider:
    name = "vast"
    responded_at = None

    def __init__(self, ledger=None):
        self.offers = [build_offer(f"h{number}") for number in range(6)]
        self.machines = {} if ledger is None else {rental.machine_id: name for name, rental in ledger.rentals.items()}
        self.errors = {}  # by kind of call
        self.orders = []
        self.shutdown_times = {}
        self.has_stop_times = False
        self.output = ""
        self.listing_count = 0
        self.charges = []

    def _fail_if_planted(self, call):
        if call in self.errors:
            raise self.errors[call]

    async def search_offers(self, search):
        self._fail_if_planted("search")
        offers = [offer for offer in self.offers if search.gpu in {"", offer.gpu} and offer.cores >= search.cores_min]
        return [offer for offer in offers if offer.dollars_per_hour <= search.dollars_per_hour_max]

    async def list_machines(self):
        self.listing_count += 1
        self._fail_if_planted("list")
        return [
            ListedMachine(self.name, machine_id, name, MachineStatus.RUNNING, 0.5, None)
            for machine_id, name in self.machines.items()
        ]

    async def read_bill(self, _since, _until):
        self._fail_if_planted("bill")
        return self.charges

    async def rent(self, offer, order):
        self.orders.append(order)
        self._fail_if_planted("rent")
        self.machines[offer.host] = order.name
        if not offer.is_pool:
            self.offers.remove(offer)
        return offer.host

    async def destroy(self, machine_id):
        self._fail_if_planted("destroy")
        self.machines.pop(machine_id, None)

    async def schedule_shutdown(self, machine_id, until):
        self.shutdown_times[machine_id] = until
        return self.has_stop_times

    async def read_output(self, machine_id, _lines):
        self._fail_if_planted("output")
        return self.output if machine_id in self.machines else ""


class ScriptedCluster:
    """A cluster with a real Renter. The nodes of the machines in the first ledger are online and busy."""

    def __init__(self, ledger=None, **settings):
        ledger = ledger or build_ledger()
        self.now = NOW
        self.has_role = True
        self.is_handover_done = True
        self.paused_games = ()
        self.final_tests_at = 0.0
        self.rental_ends_at = 0.0
        self.nodes = {
            rental.node_name: RentedNodeActivity(is_heard=True, is_busy=True) for rental in ledger.rentals.values()
        }
        self.invitations_s = []
        self.rental_beginnings = 0
        self.resumed = []
        self.removed = []
        self.saved = []
        self.on_save = lambda: None
        self.provider = ScriptedProvider(ledger)
        settings = RentalSettings(**{"follow_gains": False} | settings)
        self.renter = Renter(
            settings, {"vast": self.provider}, self, self._build_order, self._save, lambda: self.now, ledger
        )

    def _build_order(self, _request, name, token):
        return MachineLaunchSpec(name, "image", token)

    async def _save(self, ledger):
        self.on_save()
        self.saved.append(ledger)

    def change_ledger(self, **changes):
        self.renter.ledger = self.renter.ledger.model_copy(update=changes)

    def holds_renter_role(self):
        return self.has_role

    def view(self):
        return ClusterView(
            self.nodes,
            "selfplay",
            paused_games=self.paused_games,
            rental_ends_at=self.rental_ends_at,
            final_tests_at=self.final_tests_at,
        )

    async def create_join_token(self, for_s, *, begins_rental):
        self.rental_beginnings += begins_rental
        self.invitations_s.append(for_s)
        return f"guest.{len(self.invitations_s)}", "token"

    async def drain(self, _node):
        return self.is_handover_done

    async def resume(self, node):
        self.resumed.append(node)

    async def pause_games(self, games):
        self.paused_games = games

    async def announce_end(self, at):
        self.rental_ends_at = at

    async def request_final_tests(self):
        self.final_tests_at = self.now

    async def remove_node(self, node):
        self.removed.append(node)


class ScriptedPeers:
    """Other nodes, each of which responds with one record. All others are offline."""

    def __init__(self, records=()):
        self.records = dict(records)
        self.called = []

    async def request(self, node, *_, **__):
        self.called.append(node)
        if node not in self.records:
            raise CallError(node, "no response")
        return self.records[node].model_dump_json().encode()


def build_request(**body):
    return FakeRequest("POST", "/", body)
