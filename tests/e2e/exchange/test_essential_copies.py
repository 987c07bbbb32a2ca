"""What must survive reaches every own node."""

from managers.state.commands import LabelNet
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
