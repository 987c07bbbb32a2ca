"""The names and notes that users give to nets. A name is unique in the cluster, and its net is never deleted."""

import re
import unicodedata
from collections.abc import Iterable, Mapping
from itertools import chain, count
from typing import Annotated

from pydantic import Field

from managers.state.command_refusal_codes import CommandRefused, RefusalCode
from managers.state.records.learners import Learner, NetRecord, require_net, with_net
from ringrift_core.errors import InvalidArgumentError

NAME_CHARS_MAX = 60
NOTE_CHARS_MAX = 1000
LABELLED_MAX = 200  # nets of one game with a name or a note
RESERVED_NAME = re.compile(r"[0-9a-f]{8,}|v?\d+|champion|current|expert|heuristic|greedy|random", re.IGNORECASE)

NetName = Annotated[str, Field(max_length=NAME_CHARS_MAX)]
NetNote = Annotated[str, Field(max_length=NOTE_CHARS_MAX)]


def label_net(learners: Mapping[str, Learner], game: str, sha256: str, name: str | None, note: str | None) -> Learner:
    """Set the name and the note of a net; None leaves one unchanged, and "" removes it."""
    learner = learners.get(game) or Learner(game=game)
    net = require_net(learner, sha256)
    if name and (other := find_named_net(learners.values(), name)) is not None and other.sha256 != sha256:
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


def normalize_name(text: str) -> str:
    """A typed name as it is stored; InvalidArgumentError if invalid. Not for reducers: Unicode versions differ."""
    name = " ".join(unicodedata.normalize("NFC", text).split())
    if len(name) > NAME_CHARS_MAX:
        raise InvalidArgumentError(f"a name can have at most {NAME_CHARS_MAX} characters; use a note for more")
    if any(unicodedata.category(character) in {"Cc", "Cs"} for character in name):
        raise InvalidArgumentError("a name cannot contain control characters")
    if RESERVED_NAME.fullmatch(name):
        raise InvalidArgumentError(
            f"{name!r} could be mistaken for a version, a digest or a built-in player; use another name"
        )
    return name


def choose_free_name(learners: Mapping[str, Learner], suggestion: str) -> str:
    """An unused, valid name that resembles the suggestion, such as `candidate-2`."""
    printable = "".join(filter(str.isprintable, unicodedata.normalize("NFC", suggestion)))
    stem = " ".join(printable[: NAME_CHARS_MAX - 10].split()) or "upload"
    stem = f"net-{stem}" if RESERVED_NAME.fullmatch(stem) else stem
    taken = {net.name for learner in learners.values() for net in learner.nets.values()}
    return next(name for name in chain([stem], (f"{stem}-{number}" for number in count(2))) if name not in taken)
