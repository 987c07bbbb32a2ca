"""The benchmark that chooses the bundled nets tells a trained net from a worthless one."""

from benchmarks import bundled_nets
from ringrift_core.game.config_key import ConfigKey

KEY = ConfigKey.parse("square8_2p")


def test_only_the_trained_net_is_stronger_and_its_games_are_not_played_again(tmp_path, monkeypatch):
    def measure(*nets):
        return bundled_nets.measure_gain(KEY, nets, games=24, sims=16, log=tmp_path / "results.jsonl")

    result = measure("expert-v2", "random")
    assert result["is_stronger"]
    assert not measure("random", "expert-v2")["is_stronger"]

    monkeypatch.delattr(bundled_nets, "play_chunk")
    assert measure("expert-v2", "random") == result


def test_a_worthless_net_loses_from_the_empty_board_in_every_seat(tmp_path):
    result = bundled_nets.measure_seats(KEY, ["random", "expert-v2"], games=54, sims=16, log=tmp_path / "log")
    assert max(result["wins_by_seat"]) < result["games_per_seat"] / 2
