"""The names and notes that users give to nets. A name is unique in the cluster, and its net is never deleted."""

from collections.abc import Iterable, Mapping
from typing import Annotated

from pydantic import Field

from managers.state.records.learners import Learner, NetRecord, require_net, with_net
from managers.state.refusals import CommandRefused, RefusalCode

NAME_CHARS_MAX = 60
NOTE_CHARS_MAX = 1000
LABELLED_MAX = 200  # nets of one game with a name or a note

NetName = Annotated[str, Field(max_length=NAME_CHARS_MAX)]
NetNote = Annotated[str, Field(max_length=NOTE_CHARS_MAX)]


def label_net(learners: Mapping[str, Learner], game: str, sha256: str, name: str | None, note: str | None) -> Learner:
    """Set the name and the note of a net; None leaves one unchanged, and "" removes it."""
    learner = learners.get(game) or Learner(game=game)
    net = require_net(learner, sha256)
    if name:
        other = find_named_net(learners.values(), name)
        if other is not None and other.sha256 != sha256:
            raise CommandRefused(RefusalCode.NET_NAME_IN_USE, name=name, net=other.sha256[:16])
    if (name or note) and not (net.name or net.note) and not has_label_capacity(learner):
        raise CommandRefused(RefusalCode.TOO_MANY_LABELS, limit=LABELLED_MAX, game=game)
    changes = {"name": net.name if name is None else name, "note": net.note if note is None else note}
    return with_net(learner, net.model_copy(update=changes))


def has_label_capacity(learner: Learner) -> bool:
    """Whether another net of this game may get a name or a note."""
    return sum(bool(net.name or net.note) for net in learner.nets.values()) < LABELLED_MAX


def find_named_net(learners: Iterable[Learner], name: str) -> NetRecord | None:
    """The net with exactly this name."""
    return next((net for learner in learners for net in learner.nets.values() if net.name == name), None)
