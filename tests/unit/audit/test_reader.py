"""The responses of the shard reader, and how much of a shard it audits. The searches are scripted."""

import io
from dataclasses import replace
from types import SimpleNamespace

import pytest

from ringrift_core.audit import reader
from ringrift_core.audit.cheat_detection import LAST_SAMPLES, AuditCounts
from ringrift_core.audit.reader import audit_shard, handle_request
from ringrift_core.audit.reader_messages import ShardCheckRequest, ShardCheckResponse
from ringrift_core.errors import StorageError
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.selfplay.game_loop import SelfplaySettings
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_manifest import ShardPlayer
from ringrift_core.storage import UnreadableError
from tests.support.builders.training_shards import count_samples, games, shard
from tests.support.system.io_errors import unreadable
from tests.support.system.module_clock import ModuleClock

GAME_S = 2


def write_games(folder, count=1, takeover=0, **header):
    played = [replace(game, takeover=takeover) for game in games() if len(game.targets) >= LAST_SAMPLES]
    return shard(folder, played[:count], search=SelfplaySettings().to_record(), **header)


@pytest.fixture(scope="module")
def ten_games(tmp_path_factory):
    return write_games(tmp_path_factory.mktemp("shards"), 10, evaluations=500)


@pytest.fixture
def auditor(monkeypatch):
    """A net that takes GAME_S to audit a game, and finds `choices` in each batch."""
    clock = ModuleClock(monkeypatch, reader)
    net = SimpleNamespace(evaluator=None, on_gpu=False, batches=[], choices=(0, 0), error=None)

    def search(_shard, first, last, *_):
        if net.error:
            raise net.error
        net.batches.append(range(first, last))
        clock.sleep(GAME_S * (last - first))
        return AuditCounts(rows=last - first, choices=net.choices)

    monkeypatch.setattr(reader, "_try_load_evaluator", lambda *_: net)
    monkeypatch.setattr(reader, "audit_by_repeat_search", search)
    return net


def test_a_replay_reports_the_shard_and_its_audit(ten_games, auditor):
    response = handle_request(ShardCheckRequest(shard=ten_games, replay=True, player="net", share=0.5))
    assert response == ShardCheckResponse(
        games=10,
        rows=count_samples(ten_games),
        evaluations=500,
        compared=AuditCounts(rows=5),
        auditable=10 * LAST_SAMPLES,
        searched_s=5 * GAME_S,
    )


@pytest.mark.parametrize(
    ("limits", "net", "sizes"),
    [
        ({}, {}, [1, 2, 4, 3]),
        ({}, {"on_gpu": True}, [6, 4]),
        ({"games_max": 2}, {}, [1, 1]),
        ({"share": 0}, {}, []),
        ({"limit_s": 13}, {}, [1, 2, 3]),
        ({"limit_s": 4}, {}, [1, 1]),
        ({}, {"choices": (0, 60)}, [1, 2]),
    ],
)
def test_batches_double_until_the_games_or_the_time_end_or_cheating_is_proved(
    ten_games, auditor, monkeypatch, limits, net, sizes
):
    monkeypatch.setattr(reader, "BATCH_GAMES_MAX", 6)
    vars(auditor).update(net)
    counts = audit_shard(ShardCheckRequest(shard=ten_games, player="net", **{"share": 1, **limits}))
    assert [len(batch) for batch in auditor.batches] == sizes
    assert counts.rows == len(set().union(*auditor.batches))


def test_an_audit_may_begin_at_any_game_and_rounds_its_share_either_way(ten_games, auditor, monkeypatch):
    auditor.on_gpu = True
    seeds = iter(range(100))
    stored = reader.read_shard(ten_games)
    monkeypatch.setattr(reader, "read_shard", lambda _: stored)
    monkeypatch.setattr(reader, "secrets", SimpleNamespace(randbits=lambda _: next(seeds)))
    for _ in range(50):
        audit_shard(ShardCheckRequest(shard=ten_games, player="net", share=0.85))
    assert set(auditor.batches) == {range(8), range(1, 9), range(2, 10), range(9), range(1, 10)}


@pytest.mark.parametrize(("player", "takeover", "audited"), [("", 0, 0), ("net", None, 1)])
def test_samples_are_auditable_only_if_their_net_is_known(tmp_path, auditor, player, takeover, audited):
    path = write_games(tmp_path, takeover=takeover)
    response = handle_request(ShardCheckRequest(shard=path, replay=True, player=player, share=1))
    assert (response.games, response.auditable, response.compared.rows) == (1, 0, audited)


@pytest.mark.parametrize(("digest", "per_decision"), [("a" * 64, reader.EVALUATIONS_MAX), (HEURISTIC_V1_DIGEST, 0)])
def test_only_plausible_evaluations_by_a_net_are_credited(tmp_path, digest, per_decision):
    path = write_games(tmp_path, evaluations=10**12, players=(ShardPlayer("player", digest),) * 2)
    response = handle_request(ShardCheckRequest(shard=path, replay=True))
    assert response.evaluations == per_decision * read_manifest(path).counts.decisions


def test_a_missing_net_is_logged_and_not_held_against_the_shard(ten_games, tmp_path, capsys):
    request = ShardCheckRequest(shard=ten_games, player=str(tmp_path / "missing.pth"), share=1)
    assert audit_shard(request) == AuditCounts()
    assert "missing.pth" in capsys.readouterr().err


@pytest.mark.parametrize(("error", "is_false"), [(StorageError("why"), True), (UnreadableError("why"), False)])
def test_a_failed_audit_blames_either_the_shard_or_the_disk(tmp_path, auditor, error, is_false):
    auditor.error = error
    response = handle_request(ShardCheckRequest(shard=write_games(tmp_path), replay=True, player="net", share=1))
    assert response == ShardCheckResponse(problem="why", is_false=is_false, is_unreadable=not is_false)


@pytest.mark.parametrize("replay", [True, False])
def test_only_a_replay_of_readable_content_proves_a_shard_false(tmp_path, replay):
    path = write_games(tmp_path)
    request = ShardCheckRequest(shard=path, replay=replay, parts=[path])
    with unreadable(path):
        response = handle_request(request)
    assert (response.is_unreadable, response.is_false) == (True, False)
    path.write_bytes(b"damaged")
    response = handle_request(request)
    assert (response.is_unreadable, response.is_false) == (False, replay)
    assert response.problem


def test_each_request_gets_one_line_and_only_a_replay_waits_for_the_kernels(ten_games, monkeypatch):
    requests = [ShardCheckRequest(shard=ten_games, replay=replay).model_dump_json() for replay in (False, True)]
    responses = io.StringIO()
    lines_before_compiling = []
    own_stdout = {"nice": lambda _: 0, "dup": lambda _: -1, "dup2": lambda *_: None, "fdopen": lambda *_: responses}
    monkeypatch.setattr(reader, "os", SimpleNamespace(**own_stdout))
    monkeypatch.setattr("sys.stdin", requests)
    monkeypatch.setattr(
        reader, "ensure_compiled", lambda *_: lines_before_compiling.append(responses.getvalue().count("\n"))
    )
    reader.main()
    assert [ShardCheckResponse.model_validate_json(line).games for line in responses.getvalue().splitlines()] == [0, 10]
    assert lines_before_compiling == [1]
