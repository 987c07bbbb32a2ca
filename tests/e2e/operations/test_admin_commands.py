"""Orders typed at a follower of three real nodes: the leader carries them out, with a net of the follower."""

from pathlib import Path

from tests.e2e.programs.promotion_runbook import SOCKET, TOKEN, FollowerConsole, three_nodes


def test_a_follower_takes_orders_by_its_socket_or_the_token(tmp_path: Path):
    with three_nodes(tmp_path) as cluster:
        follower = FollowerConsole.of(cluster)
        assert follower.types(SOCKET, "loop", "--halt") == (0, "halted")
        assert follower.types(TOKEN, "loop", "--resume") == (0, "resumed")
        model, sha256 = follower.new_net()
        code, text = follower.types(TOKEN, "promote", "--force", "--model", model, "--game", "hex8_2p")
        assert (code, f"hex8_2p {sha256[:16]}: promoted" in text) == (0, True), text
