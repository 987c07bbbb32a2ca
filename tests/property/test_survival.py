"""After any history, a backup from any member either restores everything that must survive, or fails."""

import os
import shutil
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from managers import essentials
from managers.deciders.learning.rating_scheduler import choose_links
from managers.rental.ledger_storage import read_ledger, write_ledger
from p2p.backup.records import BackupRecords
from p2p.backup.verify import verify_backup
from p2p.backup.writer import IncompleteBackupError, MissingChampionError
from p2p.exchange.retention import net_eviction
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME
from tests.support.builders.stored_cluster import MEMBERS, StoredCluster, shard_stems

GUESTS = ("guest.00000001", "guest.00000002")
STEPS = ("upload", "name", "promote", "rent", "end_rentals", "play", "withdraw", "retain", "sync", "back_up")


class History:
    """Random steps on a cluster, with its own account of what must survive."""

    def __init__(self, root, seed):
        self.cluster = StoredCluster(root)
        self.random = Random(seed)
        self.named = set()
        self.champions = []
        self.producers = {}
        self.withdrawn = set()

    @property
    def promised_nets(self):
        links = {link.sha256 for link in choose_links(self.cluster.learner())}
        return self.named | set(self.champions[-3:]) | links

    def held(self, node):
        return {path.stem: path for path in sorted(self.cluster.folders[node].models.glob("versions/*"))}

    def pick_net(self, node):
        return self.random.choice([*self.held(node), None]) or self.cluster.upload(node)

    def upload(self, node):
        self.cluster.upload(node)

    def name(self, node):
        net = self.pick_net(node)
        self.named ^= {net}
        self.cluster.name_net(net, f"net-{net[:8]}" if net in self.named else "")

    def promote(self, node):
        net = self.pick_net(node)
        if net != self.cluster.learner().champion:
            self.champions.append(net)
            self.cluster.force_promote(net)
            rate_champion(self.cluster, self.random.randrange(1000, 4000))

    def rent(self, _node):
        self.cluster.rent()
        self.cluster.charge(self.random.choice((5, 900)))

    def end_rentals(self, _node):
        self.cluster.end_rentals()

    def play(self, node):
        guest = self.random.choice(GUESTS)
        self.producers[self.cluster.receive_shard(guest, node)] = guest

    def withdraw(self, _node):
        guest = self.random.choice(GUESTS)
        self.withdrawn ^= {guest}
        self.cluster.withdraw(guest, "false games" if guest in self.withdrawn else "")

    def retain(self, node):
        held = self.held(node)
        for net in net_eviction.choose_evicted_nets(self.cluster.state, node, dict.fromkeys(held, 1), 0, 1):
            assert net not in self.promised_nets, "retention deletes a net"
            held[net].unlink()

    def sync(self, node):
        folder = self.cluster.folders[node]
        write_ledger(folder.rental, self.cluster.ledger)
        available = {net: path for member in MEMBERS for net, path in self.held(member).items()}
        for net in essentials.essential_nets(self.cluster.state).keys() - self.held(node):
            shutil.copy(available[net], folder.net(net))

    def back_up(self, node):
        cluster = self.cluster
        if self.random.random() < 0.5:
            shutil.rmtree(cluster.drive, ignore_errors=True)
        try:
            cluster.back_up(node)
        except MissingChampionError:
            return False
        except IncompleteBackupError as error:
            problems = error.problems
        else:
            problems = ()
            self.check_restore(node)
        assert verify_backup(cluster.drive).problems == problems
        return not problems

    def check_restore(self, node):
        cluster = self.cluster
        folder, state = cluster.restore()
        assert all(file_sha256(folder.net(net)) == net for net in self.promised_nets), "a net is lost"
        assert state.learner(GAME) == cluster.learner()
        assert {guest for guest, record in state.withdrawals.items() if record.reason} == self.withdrawn
        false_games = {stem for stem, guest in self.producers.items() if guest in self.withdrawn}
        assert not shard_stems(folder) & false_games, "withdrawn games are back"
        assert shard_stems(folder) >= shard_stems(cluster.folders[node]) - false_games
        if cluster.ledger.spent_dollars:
            ledger = read_ledger(folder.rental)
            assert ledger.spent_dollars >= cluster.ledger.spent_dollars - 1e-9, "money is back"
            assert ledger.past_machines.keys() >= cluster.ledger.rentals.keys(), "money is spent unnoticed"


def check_histories(seeds):
    for seed in seeds:
        with TemporaryDirectory() as root, pytest.MonkeyPatch.context() as patch:
            patch.setattr(net_eviction, "NEWEST", 1)
            patch.setattr(os, "fsync", lambda _handle: None)
            history = History(Path(root), seed)
            for step in history.random.choices(STEPS, k=history.random.randrange(50)):
                getattr(history, step)(history.random.choice(MEMBERS))
            node = history.random.choice(MEMBERS)
            history.back_up(node)
            history.sync(node)
            assert history.back_up(node), "a member that has caught up makes a complete backup"


@settings(max_examples=20)
@given(st.integers(0, 1 << 32))
def test_a_backup_restores_everything_or_fails(seed):
    check_histories([seed])


@pytest.mark.parametrize(
    ("owner", "name", "result", "finding"),
    [
        (essentials, "essential_nets", {}, "a net"),
        (essentials, "is_ledger_complete", True, "money"),
        (net_eviction, "retained_nets", set(), "retention deletes"),
        (BackupRecords, "is_withdrawn", False, "withdrawn games"),
    ],
)
def test_a_planted_bug_is_found(monkeypatch, owner, name, result, finding):
    monkeypatch.setattr(owner, name, lambda *_: result)
    with pytest.raises(AssertionError, match=finding):
        check_histories(range(20))
