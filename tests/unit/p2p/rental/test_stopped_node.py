"""`rent --end-all` works from the ledger's file while no node is running."""

import asyncio
from contextlib import nullcontext

import pytest

from p2p.rental import stopped_node
from p2p.rental.ledger_file import LedgerFile
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.errors import InvariantError, RingriftError
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental
from tests.unit.p2p.rental.scripted_renting import ScriptedProvider


@threadless
async def test_all_machines_are_destroyed_including_those_that_the_ledger_lacks(tmp_path, monkeypatch):
    provider = ScriptedProvider(build_ledger(build_rental(), build_rental("bb")))
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(stopped_node, "open_provider_client", lambda *_: nullcontext(provider))
    monkeypatch.setattr(stopped_node, "SteadyClock", lambda **_: lambda: NOW + loop.time())
    file = LedgerFile(tmp_path / "rental.json")
    provider.machines |= {"other": "rr-99999999-cc", "foreign": "my-notebook"}
    shown = []
    settings = RentalSettings(lag_seconds=30)
    ledger = build_ledger(build_rental())
    ledger = await stopped_node.destroy_all_machines(ledger, file.write, settings, {"vast": "key"}, shown.append)
    assert list(provider.machines) == ["other", "foreign"]
    assert ledger.accounts["vast"].other_machines == ("rr-99999999-cc at vast (0.50 dollars per hour)",)
    assert [len(ledger.rentals) for ledger in shown] == [2, 2, 2, 0]
    assert (await file.read()).end_all_at == NOW


@threadless
async def test_a_missing_key_is_an_error():
    with pytest.raises(RingriftError, match="rented from vast, but no matching API key"):
        await stopped_node.destroy_all_machines(build_ledger(build_rental()), None, RentalSettings(), {}, print)


@threadless
async def test_a_stopped_node_never_rents():
    with pytest.raises(InvariantError):
        await stopped_node.OfflineClusterStub().create_join_token(60)
    with pytest.raises(InvariantError):
        stopped_node.order_builder_that_raises(MachineRequest(provider="vast"), "name", "token")
