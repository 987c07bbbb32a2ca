"""What must survive reaches every own node."""

from managers.state.cluster_state import snapshot_format_name
from managers.state.commands import FinalizeUpgrade, LabelNet, SetWithdrawal
from p2p.auth.command_authorization import RIGHTS
from tests.e2e.programs.exchange_cluster import run
from tests.support.builders.cluster_state import GAME, add_net_command

GUEST = "guest.00000001"


def test_a_non_voter_fetches_named_nets_and_a_guest_does_not(tmp_path):
    async def test(world):
        net = world["n1"].put_net(b"net")
        world.mesh.cluster.do(add_net_command(net))
        world.mesh.cluster.do(LabelNet(game=GAME, sha256=net, name="baseline"))
        assert [await world[name].exchange.models.fetch_missing() for name in ("n2", GUEST)] == [1, 0]

    run(tmp_path, test, ("n1", "n2", GUEST))


def test_withdrawals_move_into_the_state_when_the_upgrade_is_finalized(tmp_path):
    async def test(world):
        cluster = world.mesh.cluster
        cluster.state = cluster.state.model_copy(update={"form": snapshot_format_name(2)})
        await world["n1"].exchange.withdrawn.withdraw(GUEST, "false games")
        await world.look()
        assert GUEST in world["n2"].exchange.withdrawn
        assert not cluster.state.withdrawals

        cluster.do(FinalizeUpgrade(schema_version=3))
        await world.look()
        first = SetWithdrawal(node=GUEST, withdrawal=cluster.state.withdrawals[GUEST])
        assert [RIGHTS[SetWithdrawal](first, sender, cluster.state) for sender in ("n2", GUEST)] == [True, False]

        await world["n2"].exchange.withdrawn.withdraw(GUEST, "")
        await world.look()
        assert GUEST not in world["n1"].exchange.withdrawn, "its file is older than the state"
        cluster.expect_refusal(first)

    run(tmp_path, test, ("n1", "n2"))
