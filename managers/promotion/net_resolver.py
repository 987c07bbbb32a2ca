"""Finds the net that a user's text means, for every command and route, and validates the names that users give.

The first match wins: a given name; a bundled net, a role or a version; the start of a digest (docs/guide/models.md).
A new name must not hide the others, but a stored one always keeps its net.
"""

import re
import unicodedata
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, count
from typing import Protocol

from managers.state.records.learners import Learner
from managers.state.records.net_labels import NAME_CHARS_MAX
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import BUILT_IN_PLAYERS, EXPERT, EXPERTS, LEVEL_PREFIX, expert_net_path
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.text_normalization import normalize_keyword

NO_PARENT = "none"
DIGEST_PREFIX = re.compile("[0-9a-fA-F]{8,64}")  # such a text is never a name or a version
SEARCH = re.compile(r"\s*:\s*([0-9]|\w+\s*=).*")  # what may follow a net in a player, such as :64
RESERVED_WORDS = ("champion", "current", "human", "person", NO_PARENT, *BUILT_IN_PLAYERS)
RESERVED_NAME = re.compile(
    "|".join([DIGEST_PREFIX.pattern, r"v?\d+", rf"{EXPERT}(-v\d+)?", f"{LEVEL_PREFIX}.*", *RESERVED_WORDS])
)
# Reserved names that a user may still choose. Wherever they have another meaning, that one comes first.
TOLERATED_NAME = re.compile(f"beginner|casual|human|person|{NO_PARENT}|{LEVEL_PREFIX}[^:]*")
CHOICES_MAX = 5  # an error message lists at most this many nets


class UnknownNetError(InvalidArgumentError):
    """A text means none of the cluster's nets."""


class AmbiguousNetError(InvalidArgumentError):
    """A text means several nets."""


class ListedNet(Protocol):
    """The fields of a row of `GET /models` by which a net can be found."""

    @property
    def game(self) -> str:
        """Its config key."""

    @property
    def sha256(self) -> str:
        """Its digest."""

    @property
    def name(self) -> str:
        """The name that a user has given it, or ""."""

    @property
    def version(self) -> int | None:
        """Its listed number."""

    @property
    def role(self) -> str | None:
        """Its role, as `net_role` returns it."""


@dataclass(frozen=True, slots=True)
class KnownNet:
    """A ListedNet that is taken from the state."""

    game: str
    sha256: str
    name: str
    version: int | None
    role: str | None


def list_known_nets(learner: Learner, versions: Mapping[str, int] | None = None) -> list[KnownNet]:
    """List the nets of a game. `versions` gives their numbers by digest. The default is their generations."""
    if versions is None:
        versions = {sha256: net.version for sha256, net in learner.nets.items()}
    return [
        KnownNet(learner.game, sha256, net.name, versions.get(sha256), net_role(learner, sha256))
        for sha256, net in learner.nets.items()
    ]


def resolve_net[NetT: ListedNet](nets: Sequence[NetT], typed: str, preferred_games: Collection[str] = ()) -> NetT:
    """Find the net that a user's text means. Reads the disk if the text names a bundled net.

    Raises UnknownNetError if no net matches, and AmbiguousNetError if several do.
    """
    matches = match_nets(nets, typed)
    matches = [net for net in matches if net.game in preferred_games] or matches
    if not matches:
        raise UnknownNetError(_explain_unknown_net(typed))
    if len({net.sha256 for net in matches}) > 1:
        choices = ", ".join(f"{net.sha256[:12]} ({net.game})" for net in matches[:CHOICES_MAX])
        raise AmbiguousNetError(f"{typed!r} matches several nets; use a digest, such as {choices}")
    return matches[0]


def match_nets[NetT: ListedNet](nets: Sequence[NetT], typed: str) -> list[NetT]:
    """Return all nets that a user's text may mean. Reads the disk if the text names a bundled net."""
    return _match_name(nets, typed) or _match_keyword(nets, normalize_keyword(typed))


def bundled_net_name(nets: Sequence[ListedNet], typed: str) -> str | None:
    """Return the name of the bundled net that a text means, if any. The cluster need not have that net."""
    keyword = normalize_keyword(typed)
    return keyword if keyword in EXPERTS and not _match_name(nets, typed) else None


def split_player(nets: Sequence[ListedNet], typed: str) -> tuple[str, str]:
    """Split a player's text into its net and its normalized search options, such as ":64"."""
    text = typed.strip()

    # A given name may contain colons, so prefer the longest prefix that is a net's name.
    starts = [index for index in range(len(text)) if SEARCH.fullmatch(text, index)] + [len(text)]
    end = max((index for index in starts if _match_name(nets, text[:index])), default=starts[0])
    return text[:end].rstrip(), "".join(text[end:].lower().split())


def net_role(learner: Learner, sha256: str) -> str | None:
    """Return the role of a net in its configuration. Returns None when it has none."""
    if sha256 == learner.champion:
        return "champion"
    if sha256 in learner.blocked:
        return "blocked"
    if sha256 == learner.current:
        return "current"
    if sha256 == learner.rollback_target:
        return "previous"
    net = learner.nets.get(sha256)
    return "candidate" if net is not None and net.status in {"candidate", "passed"} else None


def normalize_name(text: str) -> str:
    """Normalize a typed name for storage. Raises InvalidArgumentError if it is invalid."""
    name = " ".join(unicodedata.normalize("NFC", text).split())
    if len(name) > NAME_CHARS_MAX:
        raise InvalidArgumentError(f"a name can have at most {NAME_CHARS_MAX} characters; use a note for more")
    if any(unicodedata.category(character) in {"Cc", "Cs"} for character in name):
        raise InvalidArgumentError("a name cannot contain control characters")
    if _is_reserved(name) and not TOLERATED_NAME.fullmatch(normalize_keyword(name)):
        raise InvalidArgumentError(
            f"{name!r} could be mistaken for a role, a version, a digest or a built-in player; use another name"
        )
    return name


def choose_free_name(learners: Mapping[str, Learner], suggestion: str) -> str:
    """Return an unused, valid name that resembles the suggestion, such as `candidate-2`."""
    printable = "".join(filter(str.isprintable, unicodedata.normalize("NFC", suggestion)))
    stem = " ".join(printable[: NAME_CHARS_MAX - 10].split()) or "upload"
    stem = f"net-{stem}" if _is_reserved(stem) else stem
    used_names = {net.name for learner in learners.values() for net in learner.nets.values()}
    numbered_names = (f"{stem}-{number}" for number in count(2))
    return next(name for name in chain([stem], numbered_names) if name not in used_names)


def _is_reserved(name: str) -> bool:
    net, _search = split_player((), normalize_keyword(name))
    return RESERVED_NAME.fullmatch(net) is not None


def _match_name[NetT: ListedNet](nets: Sequence[NetT], typed: str) -> list[NetT]:
    named_nets = [net for net in nets if net.name]
    exact_matches = [net for net in named_nets if net.name == unicodedata.normalize("NFC", typed)]
    return exact_matches or [net for net in named_nets if normalize_keyword(net.name) == normalize_keyword(typed)]


def _match_keyword[NetT: ListedNet](nets: Sequence[NetT], keyword: str) -> list[NetT]:
    if keyword in EXPERTS:
        games = {net.game for net in nets}
        digests = {file_sha256(expert_net_path(ConfigKey.parse(game), keyword)) for game in games}
        return [net for net in nets if net.sha256 in digests]
    matches = [net for net in nets if keyword in {net.role, f"v{net.version}", str(net.version)}]
    if keyword == "current":  # a net with both roles is listed as champion
        games = {net.game for net in matches}
        return matches + [net for net in nets if net.role == "champion" and net.game not in games]
    if not matches and DIGEST_PREFIX.fullmatch(keyword):
        return [net for net in nets if net.sha256.startswith(keyword)]
    return matches


def _explain_unknown_net(typed: str) -> str:
    keyword = normalize_keyword(typed)
    if keyword in {"champion", "current"}:
        return f"there is no {keyword} net yet; wait for one, or name another net"
    if keyword in EXPERTS:
        return f"the bundled net is not in the cluster; add it with `ringrift models label {keyword} --name NAME`"
    return (
        f"unknown net {typed[:80]!r}; use champion, current, {EXPERT}, a name, a version or 8 digits of a digest; "
        "`ringrift models` lists them"
    )
