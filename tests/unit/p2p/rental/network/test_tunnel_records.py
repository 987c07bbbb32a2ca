"""What the renter records of tunnels."""

from dataclasses import replace
from unittest.mock import Mock

from managers.rental.ledger import Tunnel
from managers.rental.ledger_updates import record_tunnel_errors
from managers.rental.provider import SSH_PORT
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.rental.ledger_records import build_ledger, build_rental
from tests.unit.p2p.rental.scripted_renting import ScriptedCluster


@threadless
async def test_the_ports_of_a_machine_are_read_again_while_its_tunnel_is_down():
    rental = build_rental(tunnel=Tunnel(node="a", address="198.51.100.7:1", error=""))
    cluster = ScriptedCluster(build_ledger(rental))
    renter = cluster.renter
    cluster.provider.expire_addresses = Mock()
    await renter.manage_machines()
    cluster.provider.expire_addresses.assert_not_called()
    assert renter.ledger.tunnels[rental.name].address == "198.51.100.7:1", "a listing without ports changes nothing"

    (machine,) = await cluster.provider.list_machines()

    async def list_moved_machine():
        return [replace(machine, addresses={SSH_PORT: "198.51.100.7:2"})]

    cluster.provider.list_machines = list_moved_machine
    renter.ledger = record_tunnel_errors(renter.ledger, {rental.name: "refused"})
    cluster.now += 30
    await renter.manage_machines()
    cluster.provider.expire_addresses.assert_called_once_with(rental.machine_id)
    assert renter.ledger.tunnels == {rental.name: Tunnel(node="a", address="198.51.100.7:2", error="refused")}
