"""Replaces names in PySyncObj's module for the whole process, since the library looks them up there.

| name in pysyncobj.syncobj | replaced by | because |
|---|---|---|
| pickle | functions of log_codec.py | pickle runs code; the library encodes only changes of the membership |
| createJournal | returns the journal that it is given | the library's is a file without checks that is never flushed |
| Serializer | returns the serializer that it is given | the library's forks, never syncs, and replaces newer state |
| monotonicTime | a clock passed to `patch_pysyncobj` | tests control the time |
| random | a source of randomness passed to `patch_pysyncobj` | a seed replays a run |
| PIPE_NOTIFIER_ENABLED | False | the pipe would wake a thread that does not exist here |

`SyncObjAdapter` (pysyncobj_adapter.py) replaces what can be replaced per object.
"""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Protocol

from pysyncobj import syncobj

from p2p.consensus.raft import log_codec
from ringrift_core.errors import InvariantError


class RandomSource(Protocol):
    """The source of random election timeouts: `secrets.SystemRandom()` in a process, seeded in tests."""

    def random(self) -> float:
        """Return a number in [0, 1)."""


def patch_pysyncobj(clock: Callable[[], float], rng: RandomSource) -> None:
    """Replace the names in the table above, for the whole process. `clock` is monotonic, in seconds."""
    syncobj.pickle = SimpleNamespace(dumps=log_codec.dumps_voter_change, loads=log_codec.loads_voter_change)
    syncobj.createJournal = _pass_through_journal
    syncobj.Serializer = _pass_through_serializer
    syncobj.monotonicTime = clock
    syncobj.random = rng
    syncobj.PIPE_NOTIFIER_ENABLED = False


def require_patched() -> None:
    """Raise InvariantError unless `patch_pysyncobj` has been called."""
    if syncobj.createJournal is not _pass_through_journal:
        raise InvariantError("call p2p.consensus.raft.pysyncobj_patch.patch_pysyncobj before a voter is made")


def now() -> float:
    """Return the time of the installed clock in seconds."""
    return float(syncobj.monotonicTime())


def random_unit() -> float:
    """Return a number in [0, 1) from the installed source of randomness."""
    return float(syncobj.random.random())


def _pass_through_journal(journal: object) -> object:
    return journal


def _pass_through_serializer(
    _file: object, _batch: object, _fork: object, serializer: object, *_rest: object
) -> object:
    return serializer
