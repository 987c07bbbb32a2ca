"""The nodes' part in a DDP group; the test stands in for their training processes."""

import asyncio
import json

import pytest

from managers.state.ports import LaunchError
from p2p.training import helper_team, shared_runs
from p2p.training.ddp_invitation import fetch_invitation
from tests.e2e.training.test_run_helpers import OTHERS, Team, until


@pytest.fixture
def with_group(tmp_path, monkeypatch):
    monkeypatch.setattr(helper_team, "POLL_S", 0.01)
    monkeypatch.setattr(shared_runs, "CHECK_S", 0.01)

    def run(test, machines=2, address="127.0.0.1"):
        team = Team(tmp_path, machines=machines, trusted_network="127.0.0.0/8")
        (folder := team.nodes["n1"].folder.run(team.job.id)).mkdir()
        (folder / "window.json").write_text("the window")

        async def begin():
            for node in team.nodes.values():
                await node.exchange.network.publish_address()
            team.emit("pace", size="nano", alone_s=100.0, address=address, port=4000)
            await until(team.started)
            (helper,) = team.started()
            await test(team, helper, helper.job(helper.child.name))

        asyncio.run(team.run(begin))

    return run


def test_only_a_helper_gets_the_endpoint_and_the_window(with_group):
    async def test(team, helper, job):
        assert json.loads(helper.child.order.spec)["group"]["helper"] == job.id
        assert await fetch_invitation(helper.exchange, job, job.task) == "n1"
        assert (helper.folder.run(job.id) / "window.json").read_text() == "the window"
        other = next(team.nodes[name] for name in OTHERS if name != helper.name)
        with pytest.raises(LaunchError, match="is not a helper"):
            await fetch_invitation(other.exchange, job, job.task)

    with_group(test)


@pytest.mark.parametrize("address", ["127.0.0.2", "::1", "localhost"])
def test_a_helper_refuses_any_address_but_the_trusted_one_of_its_host(with_group, address):
    async def test(_team, helper, job):
        with pytest.raises(LaunchError, match="refusing to join"):
            await fetch_invitation(helper.exchange, job, job.task)

    with_group(test, address=address)


def test_a_helper_that_the_run_drops_is_replaced(with_group, caplog):
    async def test(team, helper, job):
        team.emit("helper_dropped", job=job.id, reason="silent")
        await until(lambda: len(team.started()) == 2)
        assert f"without help from {helper.name}: silent" in caplog.text

    with_group(test)


def test_a_slow_group_is_ended(with_group):
    async def test(team, helper, job):
        team.emit("slow_group", relative_speed=0.4)
        await until(lambda: helper.job(job.id).cause == "slow_group")

    with_group(test, machines="auto")


def test_a_slow_group_of_a_chosen_size_is_reported(with_group):
    async def test(team, _helper, _job):
        team.emit("slow_group", relative_speed=0.4)
        (finding,) = team.nodes["n1"].exchange.conditions
        assert "40% of the speed" in finding.message

    with_group(test)
