"""Games and rows of a node's folders, counted; unfinished files beside them, removed."""

import os
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.files.guest_shards import GuestShardLog
from managers.files.shard_table import OwnShardCounts, ShardTable
from managers.jobs import game_counts
from managers.jobs.game_counts import INCOMING_AGE_S, GameCountReporter
from managers.machine.node_folder import NodeFolder
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_files import LEFTOVER_AGE_S
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, StateBuilder
from tests.support.builders.settings import build_settings
from tests.support.nodes.file_holder import advancing_clock, write_fake_shard


@pytest.fixture
def folder(tmp_path: Path) -> NodeFolder:
    made = NodeFolder(tmp_path)
    for path in (made.shards(GAME), made.gauntlets(GAME)):
        path.mkdir(parents=True)
    return made


def counter_of(settings: Settings, folder: NodeFolder) -> GameCountReporter:
    """A counter of a node that has started without shards."""
    table = ShardTable(folder, advancing_clock())
    table.list_shards_blocking()
    return GameCountReporter(settings.node.node_id, folder, table)


def test_an_index_that_knows_fewer_games_than_were_counted_is_told(folder: NodeFolder):
    """Or nobody knows why new games do not count."""
    settings, cluster = build_settings(GAME), StateBuilder("a")
    counter = counter_of(settings, folder)
    assert counter.decide_count_updates(cluster.state).waits == ()
    cluster.join(settings.node.node_id)
    cluster.do(ReportSelfplayCount(game=GAME, node=settings.node.node_id, count=SelfplayCount(games=5, rows=50)))
    decision = counter.decide_count_updates(cluster.state)
    assert decision.commands == ()
    assert "has 0 games, but 5 were counted before" in decision.waits[0].message


def test_files_of_killed_writers_are_removed_an_hour_after_their_last_change(folder: NodeFolder):
    """A writer that lives needs its own for a moment."""
    old, new = START - LEFTOVER_AGE_S, START - LEFTOVER_AGE_S + 1
    places = (folder.shards(GAME), folder.results(GAME), folder.gauntlets(GAME))
    dead = [place / ".tmp-a.json-00" for place in places]
    alone, kept = folder.shards(GAME) / f"{'0' * 16}.npz", folder.shards(GAME) / ".tmp-b"
    finished = folder.results(GAME) / f"{'1' * 16}.json"
    for path, at in (*((path, old) for path in (*dead, alone, finished)), (kept, new)):
        path.touch()
        os.utime(path, (at, at))
    assert counter_of(build_settings(GAME), folder).delete_abandoned_files(START) == 4
    assert [path for path in (*dead, alone, kept, finished) if path.exists()] == [kept, finished]


def test_only_announced_shards_count_and_fetched_ones_never(folder: NodeFolder):
    settings, cluster = build_settings(GAME), StateBuilder("a")
    counter = counter_of(settings, folder)
    first, second = (
        write_fake_shard(folder.shards(GAME), bytes([number]), rows=10 * (number + 1)) for number in range(2)
    )
    write_fake_shard(folder.fetched_shards(GAME), b"of another node", rows=1000)
    cluster.join("n1")
    cluster.join("n2")
    counter.shards.mark_replicated([second.stem])
    (body,) = counter.decide_count_updates(cluster.state).commands
    assert isinstance(body, ReportSelfplayCount)
    assert (body.count.games, body.count.rows) == (2, 20)
    counter.shards.mark_replicated([first.stem])
    (body,) = counter.decide_count_updates(cluster.state).commands
    assert isinstance(body, ReportSelfplayCount)
    assert (body.count.games, body.count.rows) == (4, 30)


def test_shards_that_wait_for_a_copy_are_told(folder: NodeFolder):
    settings, cluster = build_settings(GAME), StateBuilder("a")
    counter = counter_of(settings, folder)
    write_fake_shard(folder.shards(GAME), b"games")
    cluster.join("another")
    cluster.join(settings.node.node_id)
    cluster.do(ReportSelfplayCount(game=GAME, node=settings.node.node_id, count=SelfplayCount(games=5, rows=50)))
    assert (
        counter.decide_count_updates(cluster.state).waits[0].message
        == "1 shards will be counted once another node has verified a copy"
    )


def test_what_was_begun_to_be_fetched_goes_after_a_day(folder: NodeFolder):
    counter = counter_of(build_settings(GAME), folder)
    for room in (folder.incoming, folder.incoming_nets):
        room.mkdir(parents=True)
        for name, age_s in (("old.part", INCOMING_AGE_S), ("new.part", INCOMING_AGE_S - 1)):
            (room / name).touch()
            os.utime(room / name, (START - age_s, START - age_s))
    assert counter.delete_abandoned_files(START) == 2
    assert [path.name for path in folder.incoming.iterdir()] == ["new.part"]


def test_a_node_counts_for_guests_and_a_guest_reports_seldom(folder: NodeFolder, monkeypatch: pytest.MonkeyPatch):
    """Voters refuse the reports of guests, except those of earlier releases."""
    settings, cluster, guest = build_settings(GAME), StateBuilder("a"), "guest.0123abcd"
    cluster.join(guest)
    made = {guest: SelfplayCount(games=5, rows=50), "guest.ffffffff": SelfplayCount(games=7, rows=70)}
    monkeypatch.setattr(GuestShardLog, "counts_by_guest", lambda _games, game: made if game == GAME else {})
    counter = counter_of(settings, folder)
    assert counter.decide_count_updates(cluster.state).commands == (
        ReportSelfplayCount(game=GAME, node=guest, count=made[guest]),
    )
    cluster.do(ReportSelfplayCount(game=GAME, node=guest, count=made[guest]))
    assert counter.decide_count_updates(cluster.state).commands == ()

    write_fake_shard(folder.shards(GAME), b"games")
    node = settings.node.model_copy(update={"node_id": guest})
    own = counter_of(settings.model_copy(update={"node": node}), folder)
    cluster.join("guest.ffffffff")
    cluster.do(ReportSelfplayCount(game=GAME, node="guest.ffffffff", count=SelfplayCount(games=1)))
    uncounted = StateBuilder(guest)
    uncounted.join()
    assert [len(own.decide_count_updates(uncounted.state).commands) for _ in range(3)] == [1, 0, 0]


@pytest.mark.parametrize(("members", "is_paced"), [(game_counts.UNPACED_MAX, False), (200, True)])
def test_the_nodes_of_a_large_cluster_report_their_counts_less_often(
    folder: NodeFolder, monkeypatch: pytest.MonkeyPatch, members: int, is_paced: bool
):
    settings, cluster, now = build_settings(GAME), StateBuilder("a"), [1000.0]
    monkeypatch.setattr(game_counts, "time", SimpleNamespace(monotonic=lambda: now[0]))
    for name in (settings.node.node_id, *(f"n{number}" for number in range(1, members))):
        cluster.join(name)
    counter = counter_of(settings, folder)
    counter.shards.mark_replicated([write_fake_shard(folder.shards(GAME), b"one").stem])
    cluster.do(*counter.decide_count_updates(cluster.state).commands)
    counter.shards.mark_replicated([write_fake_shard(folder.shards(GAME), b"two").stem])
    assert bool(counter.decide_count_updates(cluster.state).commands) != is_paced
    now[0] += 2 * members / game_counts.COUNTS_PER_S_MAX
    assert counter.decide_count_updates(cluster.state).commands


def test_a_node_counts_whichever_game_the_leader_had_it_play(folder: NodeFolder):
    settings, cluster = build_settings("square19_4p"), StateBuilder("a")
    write_fake_shard(folder.shards(GAME), b"games")
    assert [body.game for body in counter_of(settings, folder).decide_count_updates(cluster.state).commands] == [GAME]


def test_counts_are_reported_sooner_while_the_cluster_waits_for_its_first_net():
    cluster = StateBuilder("n0")
    for number in range(13):
        cluster.join(f"n{number}")

    def longest_pause_s():
        return max(game_counts.report_interval_s(cluster.state, node) for node in cluster.state.members)

    before_s = longest_pause_s()
    cluster.force_promote(A)
    assert longest_pause_s() > 2 * before_s


class FakeShards:
    """An index of games with ten samples and a hundred evaluations each."""

    def __init__(self):
        self.games = 2
        self.is_complete = True
        self.newest_at = None
        self.guests = SimpleNamespace(counts_by_guest=lambda _game: {})

    def index_and_count(self, _game, *, is_alone):
        self.was_alone = is_alone
        if self.games == "broken":
            raise StorageError("broken")
        if self.games == "scanning":
            return None
        games = self.games
        total = SimpleNamespace(games=games, samples=10 * games, evaluations=100 * games, newest_at=self.newest_at)
        return OwnShardCounts(total, 0, self.is_complete)


def test_a_shard_from_a_clock_that_was_ahead_does_not_date_the_count_beyond_what_voters_accept(folder):
    shards = FakeShards()
    shards.newest_at = datetime.fromtimestamp(START + 7200, UTC)
    counter = GameCountReporter("a", folder, shards, clock=lambda: START)
    assert {body.count.newest_at for body in counter.decide_count_updates(StateBuilder().state).commands} == {
        START + 60
    }


@pytest.mark.parametrize(
    ("node", "is_complete", "games"), [("a", True, 9), ("a", False, 6), ("guest.00000001", True, 6)]
)
def test_games_that_a_complete_index_has_lost_still_count_beneath_new_ones(folder, node, is_complete, games):
    cluster = StateBuilder(node)
    cluster.join()
    cluster.count_games(5, rows=50)
    shards = FakeShards()
    shards.is_complete = is_complete
    counter = GameCountReporter(node, folder, shards)
    counter.decide_count_updates(cluster.state)
    shards.games = 6
    (command,) = counter.decide_count_updates(cluster.state).commands
    assert command.count == SelfplayCount(games=games, rows=10 * games, evaluations=100 * games)


def test_the_error_is_that_of_the_latest_count(folder):
    shards = FakeShards()
    counter = GameCountReporter("a", folder, shards)
    for games, error in (("broken", "broken"), ("scanning", f"{folder.shards(GAME)} is still being scanned"), (2, "")):
        shards.games = games
        counter.decide_count_updates(StateBuilder().state)
        assert counter.error == error


def test_an_audited_guest_counts_for_itself_and_pauses_for_each_report_unless_it_is_leaving(folder, monkeypatch):
    now = 1000
    monkeypatch.setattr(game_counts, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(game_counts, "report_interval_s", lambda _state, _node: 10)
    folder.shards(OTHER_GAME).mkdir()
    cluster = StateBuilder("guest.00000001")
    cluster.join()
    cluster.join("a")
    counter = GameCountReporter(cluster.node, folder, FakeShards(), may_count=lambda _guest: True)
    assert len(counter.decide_count_updates(cluster.state).commands) == 2
    assert counter.counts_own_games(cluster.state)
    assert counter.shards.was_alone
    assert counter.deadline_s == game_counts.DEADLINE_S + 60
    now += 19
    assert not counter.is_report_due
    counter.skip_report_delay()
    assert counter.is_report_due


@pytest.mark.parametrize(("paced_members", "mean_s"), [(10, 20), (45, 45), (400, 200)])
def test_the_mean_pause_grows_with_the_cluster(monkeypatch, paced_members, mean_s):
    monkeypatch.setattr(game_counts, "derive_seed", lambda *_: 1 << (game_counts.SEED_BITS - 1))
    members = range(game_counts.UNPACED_MAX + paced_members)
    state = SimpleNamespace(members=members, learners={GAME: SimpleNamespace(current=A)}, seq=1)
    assert game_counts.report_interval_s(state, "a") == mean_s
