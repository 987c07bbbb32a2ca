"""Real nodes of a released commit and of the working tree in one cluster, and a client that writes to them."""

import json
import threading
from contextlib import contextmanager
from itertools import cycle
from time import monotonic

from tests.support.nodes.process_cluster import ProcessCluster
from tests.tidy import ROOT

VOTERS = "abc"
WRITE_PAUSE_S = 0.5


class MixedCluster(ProcessCluster):
    """A cluster whose nodes start from either source tree."""

    def __init__(self, folder, names, settings, released):
        folder.mkdir(parents=True)
        super().__init__(folder, names, settings)
        self.released = released
        self.own_settings = {}  # by node
        self.acknowledged = set()  # names of tokens
        self._started_at = monotonic()

    def report(self, step, **figures):
        """Print a line of JSON for a step that has passed."""
        line = {"scenario": self.folder.name, "step": step, "at_s": round(monotonic() - self._started_at)}
        print(json.dumps(line | figures), flush=True)

    def launch(self, name, *, old):
        """Start a node, after stopping it if it is running."""
        if name in self.processes:
            self.stop(name)
        peers = [] if name.startswith("guest.") else [peer for peer in VOTERS if peer != name and peer in self.ports]
        environment = {"PYTHONPATH": str(self.released if old else ROOT)}
        self.start(name, peers, *self.own_settings.get(name, ()), environment=environment)

    def launch_refused(self, name):
        """Start a node of the released commit that must exit with an error; returns its output."""
        log = self.folder / f"{name}.log"
        offset = log.stat().st_size if log.exists() else 0
        self.launch(name, old=True)
        assert self.processes[name].wait(self.wait_s) != 0
        del self.processes[name]
        return " ".join(log.read_bytes()[offset:].decode().split())

    def wait_for_leader(self):
        """Wait until all running nodes can write and follow one of them; returns its name."""

        def is_settled(statuses):
            leaders = {status.get("leader_id") for status in statuses}
            has_leader = len(leaders) == 1 and any(status["role"] == "leader" for status in statuses)
            return has_leader and not any(status["health"]["reasons"] for status in statuses)

        return self.until(is_settled)[0]["leader_id"]

    def upgrade_command(self, name, *words):
        """Run `ringrift-p2p upgrade` in the folder of a node."""
        return self.command("upgrade", *words, "--data-dir", str(self.folder / name))

    def write(self, name, *, view_only=False):
        """Create a token, which stays in the state and disturbs no job; returns it, or None if not acknowledged."""
        tokens = self.request(name, "POST", "/admin/tokens", {"look": view_only}).get("tokens", [])
        self.acknowledged |= {token["node"] for token in tokens}
        return next(iter(tokens), None)

    @contextmanager
    def writing(self, pause_s=WRITE_PAUSE_S):
        """Write at one voter after the other until the block ends."""
        stop = threading.Event()

        def run():
            for number, name in enumerate(cycle(VOTERS)):
                self.write(name, view_only=number % 10 == 0)
                if stop.wait(pause_s):
                    return

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()

    def check_states(self, schema):
        """All running nodes have the same state, with every acknowledged write; none had to have its state replaced."""
        states = []

        def are_level(_statuses):
            states[:] = [self.request(name, "GET", "/admin/state") for name in self.processes]
            return states[0].get("seq") and all(state == states[0] for state in states)

        self.until(are_level)
        assert states[0]["form"] == f"ringrift.state/{schema}"
        content = json.dumps({name: table for name, table in states[0].items() if name != "answered"})
        assert [token for token in self.acknowledged if f'"{token}"' not in content] == [], "writes were lost"
        for name in self.processes:
            assert self.request(name, "GET", "/events?types=STATE_REPLACED")["events"] == []
