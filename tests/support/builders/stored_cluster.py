"""A cluster whose members have real data folders, for tests of what survives a backup."""

import hashlib
from itertools import count

from managers.files.guest_shards import GuestShardLog
from managers.log.disk import DiskFolder
from managers.log.log_recovery import read_log_folder
from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import Ledger, Rental
from managers.rental.ledger_storage import write_ledger
from managers.rental.ledger_updates import accrue_running_costs
from managers.state.commands import InitClusterId, LabelNet, RemoveMember, SetWithdrawal, TakeRole
from managers.state.exclusive_role import LEASE_S
from managers.state.records.members import RENTER
from p2p.backup.restore import restore
from p2p.backup.writer import write_backup
from tests.support.builders.cluster_state import GAME, StateBuilder, add_net_command
from tests.support.nodes.file_holder import write_fake_shard

CLUSTER_ID = "cd" * 16
MEMBERS = ("a", "b", "c")
BUDGET = 50


class StoredCluster(StateBuilder):
    """Three own nodes and a backup drive. Node `a` rents, at a dollar per machine and hour."""

    def __init__(self, root):
        super().__init__("a", tick_s=1.0)
        self.root = root
        self.drive = root / "drive"
        self.folders = {name: NodeFolder(root / name) for name in MEMBERS}
        self.ledger = Ledger(cluster=CLUSTER_ID[:8], node="a", plan={"budget_dollars": BUDGET})
        self._numbers = count()
        self.do(InitClusterId(cluster_id=CLUSTER_ID))
        for name, folder in self.folders.items():
            self.join(name)
            folder.net("any").parent.mkdir(parents=True)

    def upload(self, node="a"):
        content = b"net %d" % next(self._numbers)
        net = hashlib.sha256(content).hexdigest()
        self.folders[node].net(net).write_bytes(content)
        self.do(add_net_command(net))
        return net

    def name_net(self, net, name):
        self.do(LabelNet(game=GAME, sha256=net, name=name))

    def rent(self):
        guest = f"guest.aa{next(self._numbers):06x}"
        self.do(TakeRole(role=RENTER, node="a", session=1, lease_s=LEASE_S))
        self.invite(guest)
        name = self.ledger.machine_name(guest)
        rental = Rental(name=name, provider="vast", offered=1, phase="starting", since=self.now, planned_at=self.now)
        self.ledger = self.ledger.with_rentals(rental)
        self.charge(0)

    def charge(self, seconds):
        self.ledger = accrue_running_costs(self.ledger, self.advance(seconds))
        write_ledger(self.folders["a"].rental, self.ledger)

    def end_rentals(self):
        for rental in self.ledger.rentals.values():
            self.do(RemoveMember(node=rental.node_name))
            self.ledger = self.ledger.with_rentals_closed(rental)
            self.charge(0)

    def receive_shard(self, guest, node="a"):
        folder = self.folders[node]
        stem = write_fake_shard(folder.fetched_shards(GAME), b"shard %d" % next(self._numbers)).stem
        GuestShardLog(folder.guest_games).record_producer(GAME, stem, guest)
        return stem

    def withdraw(self, guest, reason="false games"):
        self.do(SetWithdrawal(node=guest, withdrawal={"at": self.now, "reason": reason}))

    def back_up(self, node="a"):
        return write_backup(self.folders[node], self.state, self.drive, self.now)

    def restore(self, subfolder=""):
        """Restore into a new folder; returns that and its state."""
        folder = NodeFolder(self.root / f"restored-{next(self._numbers)}")
        restore(self.drive / subfolder, folder, self.now)
        return folder, self.machine.load(read_log_folder(DiskFolder(folder.log)).snapshot)


def shard_stems(folder):
    return {path.stem for path in folder.fetched_shards(GAME).glob("*.npz")}
