"""Loads and checks the admin token and the cluster token, from files or from the environment.

A node with a provider's API key always has a token for spending: its admin token, or else one in its data folder.
A token has at least 16 characters. Its text appears in no message. Tokens are compared by SHA-256, in constant time.
"""

import hashlib
import hmac
import re
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from p2p.auth.node_key import IDENTITY_FOLDER
from p2p.auth.principals import Principal, always_valid
from p2p.auth.private_files import create_private_file, make_private_folder, read_private_file, remove_group_access
from ringrift_core.config.environment import ConfigError, clean_env_value, read_secret
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.readers.text_decoding import decode_text
from ringrift_core.errors import StorageError

ADMIN_VARIABLE = "RINGRIFT_ADMIN_TOKEN"
CLUSTER_VARIABLE = "RINGRIFT_CLUSTER_AUTH_TOKEN"
API_KEY_NAMES = ("VAST_API_KEY", "RUNPOD_API_KEY")
NEW_TOKEN_BYTES = 32
CHARS_MIN = 16
CHARS_MAX = 512
CHARACTERS = re.compile("[A-Za-z0-9._~+/=-]+")  # the characters of a token, which need no escaping in a header
FILE_BYTES_MAX = 4096
BEARER = re.compile("(?i:bearer) +([A-Za-z0-9._~+/=-]{1,512})")
ADVICE = "create one with: (umask 077; head -c 24 /dev/urandom | base64 > admin.token)"


def is_well_formed_token(text: str) -> bool:
    """Return whether a string can be a token."""
    return CHARS_MIN <= len(text) <= CHARS_MAX and CHARACTERS.fullmatch(text) is not None


class SecretToken:
    """A secret token; its `repr` hides the text."""

    __slots__ = ("_digest", "_text")

    def __init__(self, text: str, source: str, advice: str = ADVICE) -> None:
        """Validate a token's text.

        Raises ConfigError if the text is too short or cannot be sent in a header. The message names `source`, never the
        text.
        """
        if len(text) < CHARS_MIN:
            raise ConfigError(f"{source}: a token needs at least {CHARS_MIN} characters; {advice}")
        if not is_well_formed_token(text):
            raise ConfigError(
                f"{source}: a token must be a single line of at most {CHARS_MAX} letters, digits and -._~+/=; {advice}"
            )
        self._text = text
        self._digest = _hash_token(text)

    def matches(self, text: str) -> bool:
        """Return whether a string is this token, compared in constant time."""
        return hmac.compare_digest(self._digest, _hash_token(text))

    def reveal(self) -> str:
        """Return the secret text, for the `Authorization` header of a request to another node."""
        return self._text

    def __repr__(self) -> str:
        return "Token(hidden)"

    def __reduce__(self) -> str:
        raise TypeError("a token cannot be passed to another process")


@dataclass(frozen=True, slots=True)
class AccessGrant:
    """What a credential allows."""

    principal: Principal
    is_valid: Callable[[], bool] = always_valid  # checks whether the credential is still valid
    token: SecretToken | None = None  # a token that is not one of this node's; the leader checks it too


class Credentials:
    """The tokens that a node accepts."""

    __slots__ = ("_accepted", "admin", "cluster", "conflicts", "spending")

    def __init__(
        self,
        admin: SecretToken | None = None,
        cluster: SecretToken | None = None,
        more: Sequence[SecretToken] = (),
        conflicts: Sequence[str] = (),
        spending: SecretToken | None = None,
    ) -> None:
        """Collect a node's tokens.

        `more` are further cluster tokens that are accepted while nodes change from one to another. Raises ConfigError
        if the admin token is also a cluster token, because anyone with the cluster token would then be an admin.
        """
        self._accepted = tuple(more) if cluster is None else (cluster, *more)
        if admin is not None and any(admin.matches(token.reveal()) for token in self._accepted):
            raise ConfigError("the admin token and the cluster token are the same; use two different tokens")
        self.admin = admin
        self.cluster = cluster  # the one that this node presents to others
        self.conflicts = conflicts  # from `find_token_conflicts`
        self.spending = spending  # the admin's token where money is at stake; it differs only if `admin` is None

    def replace(self, renewed: "Credentials") -> None:
        """Accept and present the tokens of `renewed` from now on."""
        self._accepted = renewed._accepted  # noqa: SLF001 - of the same class
        self.admin = renewed.admin
        self.cluster = renewed.cluster
        self.conflicts = renewed.conflicts
        self.spending = renewed.spending

    def authenticate(self, text: str) -> Principal | None:
        """Return the principal that a token proves, or None for an unknown token."""
        admin = self.admin or self.spending
        is_admin = admin is not None and admin.matches(text)
        is_cluster = sum(token.matches(text) for token in self._accepted) > 0  # compares with all, in constant time
        if is_admin:
            return Principal.ADMIN
        return Principal.OBSERVER if is_cluster else None

    def token_for_principal(self, principal: Principal) -> SecretToken | None:
        """Return the token that proves a principal to another node, or None if this node has no such token."""
        return {Principal.ADMIN: self.admin, Principal.OBSERVER: self.cluster}.get(principal)

    def secret_texts(self) -> tuple[str, ...]:
        """Return the secret texts, for the filter that removes them from the logs."""
        return tuple(token.reveal() for token in (self.admin or self.spending, *self._accepted) if token is not None)

    def __repr__(self) -> str:
        return f"Credentials(admin={self.admin}, cluster={self.cluster})"


def has_bearer_scheme(header: str) -> bool:
    """Whether an `Authorization` header can be meant for us. A web server passes on others, such as its password."""
    return header.lower().split(maxsplit=1)[:1] == ["bearer"]


def parse_bearer_token(header: str) -> str | None:
    """Return the bearer token in an `Authorization` header, or None if it has none."""
    match = BEARER.fullmatch(header.strip(" \t")) if len(header) <= 2 * CHARS_MAX else None
    return match and match[1]


def load_credentials(node: NodeSettings, environment: Mapping[str, str]) -> Credentials:
    """Load the tokens of a node. Environment variables take precedence over files.

    Raises ConfigError if a token or its file cannot be used.
    """
    for path in filter(None, (node.admin_token_file, node.cluster_token_file)):
        remove_group_access(path, node.data_dir)
    secret = _read_secret(ADMIN_VARIABLE, "node.admin_token_file", node.admin_token_file, environment)
    admin = None if secret is None else SecretToken(*secret)
    accepted = load_cluster_tokens("node.cluster_token_file", node.cluster_token_file, environment)
    files = {ADMIN_VARIABLE: node.admin_token_file, CLUSTER_VARIABLE: node.cluster_token_file}
    return Credentials(
        admin=admin,
        cluster=next(iter(accepted), None),
        more=accepted[1:],
        conflicts=find_token_conflicts(files, environment),
        spending=_load_spending_token(node.data_dir, admin, environment),
    )


def has_api_key(environment: Mapping[str, str]) -> bool:
    """Whether a node with this environment can rent machines."""
    return any(read_secret(name, environment) is not None for name in API_KEY_NAMES)


def folder_token_path(data_dir: Path) -> Path:
    """Return where a data folder keeps the admin token that RingRift has created for it."""
    return data_dir / IDENTITY_FOLDER / "admin.token"


def ensure_folder_token(data_dir: Path, token: SecretToken | None = None) -> SecretToken:
    """Return the admin token in a data folder. If there is none, store `token` or a new one, for this user only."""
    path = folder_token_path(data_dir)
    if not path.exists():
        make_private_folder(path.parent)
        text = secrets.token_urlsafe(NEW_TOKEN_BYTES) if token is None else token.reveal()
        create_private_file(path, f"{text}\n".encode())
    remove_group_access(path, data_dir)
    return SecretToken(_read_token_file(ADMIN_VARIABLE, "the admin token", path), str(path))


def _load_spending_token(
    data_dir: Path, admin: SecretToken | None, environment: Mapping[str, str]
) -> SecretToken | None:
    """A folder keeps its token after a start without the key, because the next start may have the key again."""
    if not has_api_key(environment) and not folder_token_path(data_dir).exists():
        return None
    return admin or ensure_folder_token(data_dir)


def find_token_conflicts(files: Mapping[str, Path | None], environment: Mapping[str, str]) -> list[str]:
    """Return a warning for each token file that an environment variable overrides.

    The warnings name no path, because anyone may read `/health`.
    """
    conflicts = []
    for variable, path in files.items():
        secret = read_secret(variable, environment)
        if secret is None or path is None:
            continue
        try:
            if _read_token_file(variable, "token file", path) == secret:
                continue
            problem = "has another token"
        except ConfigError:
            problem = "cannot be used"
        conflicts.append(f"{variable} applies in place of the token file, which {problem}; remove one and restart")
    return conflicts


def load_cluster_tokens(setting: str, path: Path | None, environment: Mapping[str, str]) -> tuple[SecretToken, ...]:
    """Load the cluster tokens, of which the first is presented to others.

    `setting` names the file in a ConfigError.
    """
    secret = _read_secret(CLUSTER_VARIABLE, setting, path, environment)
    if secret is None:
        return ()
    texts, source = secret
    return tuple(SecretToken(text, source) for text in texts.split(","))


def _read_secret(
    variable: str, setting: str, path: Path | None, environment: Mapping[str, str]
) -> tuple[str, str] | None:
    """Return the text of a variable or a file, and where it comes from, or None if there is neither."""
    secret = read_secret(variable, environment)
    if secret is not None:
        return secret, variable
    if path is None:
        return None
    return _read_token_file(variable, setting, path), f"{setting}: {path}"


def _read_token_file(variable: str, setting: str, path: Path) -> str:
    try:
        text = clean_env_value(decode_text(read_private_file(path, FILE_BYTES_MAX), str(path)))
    except (StorageError, ValueError) as error:
        raise ConfigError(f"{setting}: {error}; {ADVICE}") from error
    if variable in text:  # VARIABLE=TOKEN would pass as a token
        raise ConfigError(f"{setting}: {path} contains the name {variable}; the file must contain only the token")
    return text


def _hash_token(text: str) -> bytes:
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).digest()
