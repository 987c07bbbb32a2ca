"""The layout of a node's data folder."""

from dataclasses import dataclass
from pathlib import Path

from ringrift_core.evaluation.gate.gauntlet_result import FOLDER

NODE_LOG = "coordination.log"


@dataclass(frozen=True, slots=True)
class NodeFolder:
    """Paths below the data folder of a node (`--data-dir`)."""

    root: Path

    @property
    def models(self) -> Path:
        """The registry with the canonical files."""
        return self.root / "models"

    @property
    def log(self) -> Path:
        """The replicated state: log and snapshots."""
        return self.root / "raft"

    @property
    def group(self) -> Path:
        """This node's log as a voter, and its snapshot."""
        return self.log / "group"

    @property
    def state_copy(self) -> Path:
        """This node's copy of the state while it does not vote.

        It has its own subfolder, because any file directly in `raft/` is taken for the log of a single-node cluster.
        """
        return self.log / "copy" / "state"

    @property
    def key(self) -> Path:
        """The private key of the node."""
        return self.root / "identity" / "node.key"

    @property
    def lock_folder(self) -> Path:
        """The folder with the lock that keeps a second process out."""
        return self.root / "data"

    @property
    def formats_file(self) -> Path:
        """The format versions of the files that have no version field."""
        return self.root / "data" / "formats.json"

    @property
    def logs(self) -> Path:
        """Log files for people."""
        return self.root / "logs"

    @property
    def node_log(self) -> Path:
        """What the node itself has logged."""
        return self.logs / NODE_LOG

    @property
    def log_tails(self) -> Path:
        """The last lines of the logs of jobs on any node, a file for each attempt."""
        return self.logs / "tails"

    @property
    def job_logs(self) -> Path:
        """What jobs have printed, a log for each."""
        return self.logs / "jobs"

    @property
    def jobs(self) -> Path:
        """One folder per job: its spec, its process, and the progress from which it can continue."""
        return self.root / "data" / "jobs"

    @property
    def fetched(self) -> Path:
        """Shards that were fetched from other nodes, a folder per configuration."""
        return self.root / "data" / "fetched"

    @property
    def started_settings(self) -> Path:
        """The cluster-wide settings with which this node last started."""
        return self.root / "data" / "started-settings.json"

    @property
    def cluster_lineage(self) -> Path:
        """The clusters that this one continues, if it was restored or recovered in this folder."""
        return self.root / "data" / "lineage.json"

    @property
    def backup_drives(self) -> Path:
        """The mount points of the drives to which this node was backed up."""
        return self.root / "data" / "backup-drives.json"

    @property
    def rental(self) -> Path:
        """What the cluster has rented and spent."""
        return self.root / "data" / "rental.json"

    @property
    def spending(self) -> Path:
        """The total cost of rented machines over time."""
        return self.root / "data" / "spending.json"

    @property
    def games(self) -> Path:
        """Recorded games with search data, a folder per kind."""
        return self.root / "data" / "games"

    @property
    def unfinished(self) -> Path:
        """Unfinished selfplay games of stopped jobs, which later jobs continue."""
        return self.root / "data" / "unfinished"

    @property
    def run_copies(self) -> Path:
        """Copies of training runs, with which they continue when a machine is lost."""
        return self.root / "data" / "runs"

    @property
    def guest_games(self) -> Path:
        """The list of shards of guests that this node has read and counted."""
        return self.root / "data" / "guests.txt"

    @property
    def withdrawn(self) -> Path:
        """The guests whose games are no longer used."""
        return self.root / "data" / "withdrawn.json"

    @property
    def incoming(self) -> Path:
        """Incomplete downloads from other nodes."""
        return self.root / "data" / "incoming"

    @property
    def incoming_nets(self) -> Path:
        """Incomplete downloads of nets, inside the registry's folder."""
        return self.models / "incoming"

    @property
    def shard_index(self) -> Path:
        """The index of the counted shards that this node has made, including deleted ones."""
        return self.root / "data" / "shards.sqlite"

    @property
    def node_state(self) -> Path:
        """The SQLite file with this node's local state (NodeStore)."""
        return self.root / "data" / "node.sqlite"

    @property
    def known_gpus(self) -> Path:
        """The list of the GPUs that the machine has or had."""
        return self.root / "data" / "gpus.json"

    @property
    def promotion_requests(self) -> Path:
        """The latest promotion requests that this node has accepted."""
        return self.root / "data" / "promotion_requests.json"

    @property
    def rollback_history(self) -> Path:
        """The rollbacks, newest first."""
        return self.root / "data" / "rollback_history.json"

    def exports(self, game: str) -> Path:
        """The latest replay window of a configuration that a user has exported."""
        return self.root / "exports" / game

    def shards(self, game: str) -> Path:
        """The shards of a configuration."""
        return self.root / "data" / "shards" / game

    def spool(self, game: str) -> Path:
        """Games of a configuration that are not packed into shards yet."""
        return self.root / "data" / "spool" / game

    @property
    def audited_shards(self) -> Path:
        """Shards of other nodes, while this one audits them."""
        return self.root / "data" / "audit"

    def fetched_shards(self, game: str) -> Path:
        """The shards of a configuration that other nodes have made."""
        return self.fetched / game

    def results(self, game: str) -> Path:
        """The folder with the match results of a configuration. Its gauntlets are in a subfolder."""
        return self.root / "data" / "results" / game

    def gauntlets(self, game: str) -> Path:
        """The gauntlets of a configuration."""
        return self.results(game) / FOLDER

    def gauntlet(self, game: str, stem: str) -> Path:
        """A stored gauntlet."""
        return self.gauntlets(game) / f"{stem}.json"

    def parts(self, game: str) -> Path:
        """Matches of gauntlet parts, which one node plays for another; they do not count for ratings."""
        return self.results(game) / "parts"

    def job(self, name: str) -> Path:
        """The folder of a job."""
        return self.jobs / name

    def offered_parts(self, name: str) -> Path:
        """The file that tells a gauntlet job on this node which parts other nodes play."""
        return self.job(name) / "parts.json"

    def trial_run(self, job: str, arm: int) -> Path:
        """The folder in which a trial trains one arm of its experiment."""
        return self.run(job) / f"arm-{arm}"

    def run(self, name: str) -> Path:
        """The folder of a training run."""
        return self.job(name) / "run"

    def rounds(self, name: str) -> Path:
        """The folder through which a training run exchanges weights with its helpers."""
        return self.job(name) / "rounds"

    def dry_run(self, name: str) -> Path:
        """The saved progress of a dry-run gauntlet, which is not part of the replicated state."""
        return self.root / "data" / "dry_runs" / name

    def distilled(self, game: str) -> Path:
        """The small net that has learned from the games of a larger champion."""
        return self.models / f"distilled_{game}.pth"

    def net(self, sha256: str) -> Path:
        """The file of a net in the registry."""
        return self.models / "versions" / f"{sha256}.pth"
