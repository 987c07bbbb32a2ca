"""The membership of a group, in a TCPStore on its host: helpers write heartbeats, the host writes generations.

Heartbeats take the same path as gradients, so they identify a cut link even if the nodes still reach each other.
"""

from contextlib import suppress
from datetime import timedelta
from itertools import count
from threading import Event, Thread
from time import monotonic

from pydantic import ValidationError
from torch.distributed import DistError, PrefixStore, TCPStore  # type: ignore[attr-defined]

from ringrift_core.jobs.ddp.group_messages import GroupEndpoint, GroupGeneration, HelperHeartbeat
from ringrift_core.jobs.ddp.trusted_interface import NetworkInterface, serve_tcp_store

HEARTBEAT_S = 0.25
LOST_S = 20.0  # a helper is lost after this long without a heartbeat
LEAVE_S = 2.0  # how long a leaving helper waits for its last heartbeat to be sent
REGISTRATIONS_MAX = 256  # later registrations in the same job are ignored

# Keys in the store. The key of a helper's heartbeat is the number of its registration.
REGISTRATIONS = "registrations"
GENERATION = "generation"


class GroupMembership:
    """The host's view of its helpers."""

    def __init__(self, interface: NetworkInterface, seed: int) -> None:
        """Start the store. Its keys begin with the run's `seed`, which keeps out the helpers of an earlier run."""
        descriptor, port = interface.listen_on_free_port()
        self.endpoint = GroupEndpoint(address=interface.address, port=port)
        self.helpers: dict[str, HelperHeartbeat] = {}  # by registration; a requeued job registers again
        self.generation = GroupGeneration()
        self._store = PrefixStore(str(seed), serve_tcp_store(descriptor))
        self._heard_at: dict[str, float] = {}
        self._removed: set[str] = set()
        self.publish_generation()

    def publish_generation(self, helpers: tuple[str, ...] = (), port: int = 1) -> None:
        """Begin the next generation; helpers end the ranks of the previous one."""
        self.generation = GroupGeneration(number=self.generation.number + 1, helpers=helpers, port=port)
        self._store.set(GENERATION, self.generation.model_dump_json())

    def read_heartbeats(self) -> None:
        """Read the heartbeats; a helper with invalid ones counts as silent."""
        registrations = min(self._store.add(REGISTRATIONS, 0), REGISTRATIONS_MAX)  # adding 0 reads the counter
        for key in map(str, range(1, registrations + 1)):
            with suppress(ValidationError):
                if key not in self._removed and self._store.check([key]):
                    status = HelperHeartbeat.model_validate_json(self._store.get(key))
                    if status != self.helpers.get(key):
                        self.helpers[key] = status
                        self._heard_at[key] = monotonic()

    def is_silent(self, key: str) -> bool:
        """Whether a helper's heartbeats have stopped."""
        return monotonic() - self._heard_at[key] > LOST_S

    def remove(self, key: str) -> None:
        """Ignore a helper from now on."""
        self._removed.add(key)
        del self.helpers[key]


class HelperHeartbeatThread(Thread):
    """Sends a helper's heartbeats and reads the generation. It is a thread because calls block on a cut link."""

    def __init__(self, endpoint: GroupEndpoint, seed: int, status: HelperHeartbeat) -> None:
        super().__init__(daemon=True)
        self.generation: GroupGeneration | None = None  # None until the host has responded
        self.key = ""  # the number of this helper's registration, once it has one
        self.seen_generation = status.generation
        self._endpoint = endpoint
        self._seed = seed
        self._status = status
        self._heard_at = monotonic()
        self._leaving = Event()
        self.start()

    @property
    def silent_s(self) -> float:
        """The time since the host's latest response."""
        return monotonic() - self._heard_at

    def run(self) -> None:
        """Exchange heartbeats until `leave`; errors show as silence."""
        with suppress(DistError, ValidationError):
            client = TCPStore(self._endpoint.address, self._endpoint.port, timeout=timedelta(seconds=LOST_S))
            store = PrefixStore(str(self._seed), client)
            self.key = str(store.add(REGISTRATIONS, 1))
            for beat in count():
                has_left = self._leaving.wait(HEARTBEAT_S)
                changes = {"beat": beat, "generation": self.seen_generation, "has_left": has_left}
                store.set(self.key, self._status.model_copy(update=changes).model_dump_json())
                self.generation = GroupGeneration.model_validate_json(store.get(GENERATION))
                self._heard_at = monotonic()
                if has_left:
                    return

    def leave(self) -> None:
        """Notify the host that it need not wait for this helper."""
        self._leaving.set()
        self.join(LEAVE_S)
