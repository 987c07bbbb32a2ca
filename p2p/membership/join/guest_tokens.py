"""Join tokens: guest machines join with their own token, without the cluster token.

The leader generates a name and a key and adds them to the invitations in the state. The token holds both, and addresses
of the cluster. Anyone who has the token can sign calls with that key, so each token is for a single node.
"""

import secrets
import tempfile
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Annotated

from pydantic import Field, ValidationError

from managers.machine.node_folder import NodeFolder
from managers.machine.node_store import Json
from managers.state.cluster_state import ClusterState
from managers.state.commands import Invite
from managers.state.records.base import ClusterId, Name, PublicKey, StateRecord, Text, Time
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.tokens import Expiry, GuestOrigin
from p2p.auth import node_key
from p2p.auth.access_tokens import VIEW_TOKEN_PREFIX
from p2p.auth.expiry_warnings import format_utc_time
from p2p.auth.private_files import create_private_file, make_private_folder
from p2p.membership.join.bootstrap import CONTACTS_MAX, NodeContact, NodeName
from p2p.membership.join.stored_membership import CLUSTER_ID_FACT, CONTACTS_FACT
from p2p.membership.repair import stopped_node
from p2p.membership.repair.stopped_node import GUEST_FACT, NAME_FACT, NON_VOTER_FACT
from p2p.transport.tls.pin_file import PINS_NAME, save_pins
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.storage import make_writable_folder

JOIN_TOKEN_PREFIX = "rr1."  # noqa: S105 - not a secret
FOR_S_MIN = 60
FOR_S_MAX = 365 * 86_400.0
USES_MAX = 100


class CreateTokensRequest(StateRecord):
    """How many tokens to make, for how long they can be used, and whether to look or each for one node to join."""

    for_s: Annotated[float, Field(ge=FOR_S_MIN, le=FOR_S_MAX)] = 86_400.0
    uses: Annotated[int, Field(ge=1, le=USES_MAX)] = 1
    look: bool = False


class TokenRow(StateRecord):
    """A token to look, or one to join that was not used yet; only the answer that creates it has its text."""

    node: Name  # the node that joins with the token, or the name of a view token
    until: Time
    token: Text = ""
    look: bool = False


class TokensResponse(StateRecord):
    """Tokens that can be used."""

    tokens: tuple[TokenRow, ...]


class JoinTokenContent(StateRecord):
    """The content of a token."""

    cluster_id: ClusterId
    node: NodeName
    key: Annotated[str, Field(max_length=43)]
    contacts: Annotated[tuple[NodeContact, ...], Field(max_length=CONTACTS_MAX)]
    pins: Mapping[NodeName, PublicKey] | None = None  # the contacts' public keys, for TLS; left out if there are none
    expires_at: Expiry | None = None


def collect_contact_keys(state: ClusterState, contacts: Iterable[NodeContact]) -> dict[str, str]:
    """Return the public keys of contacts, by node."""
    return {contact.node: state.members[contact.node].public_key for contact in contacts}


def create_join_token(
    state: ClusterState, contacts: Iterable[NodeContact], until: float, *, rented: bool = False, tls: bool = False
) -> tuple[Invite, str]:
    """Create a join token, and return the command that adds it to the state and the token's text.

    Args:
        until: When the token expires, in unix seconds.
        rented: Whether the token is for a machine that the cluster rents.
        tls: Whether to pin the keys of the contacts, so that the node uses TLS without a configured certificate.
    """
    contacts = tuple(contacts)
    origin: GuestOrigin = NodeTrustOrigin.RENTED if rented else NodeTrustOrigin.INVITED
    private_key = secrets.token_bytes(node_key.KEY_BYTES)
    name = f"guest.{secrets.token_hex(4)}"
    content = JoinTokenContent(
        cluster_id=state.cluster_id or "",
        node=name,
        key=node_key.encode_base64url(private_key),
        contacts=contacts,
        pins=collect_contact_keys(state, contacts) if tls else None,
        # A rented machine gets no expiry, because its clock may be wrong right after booting.
        expires_at=None if rented else int(until),
    )

    record = Invite(node=name, origin=origin, public_key=node_key.NodeKey(private_key).text, expires_at=int(until))
    return record, JOIN_TOKEN_PREFIX + node_key.encode_base64url(content.model_dump_json(exclude_none=True).encode())


def list_tokens(state: ClusterState) -> TokensResponse:
    """Return the tokens that can be used."""
    tokens = sorted((state.invitations | state.view_tokens).items(), key=lambda item: item[1].created_at)
    rows = (TokenRow(node=name, until=token.expires_at, look=name in state.view_tokens) for name, token in tokens)
    return TokensResponse(tokens=tuple(rows))


def redeem_join_token(
    root: Path, token: str, now: float = 0.0, note: Callable[[str], None] = lambda _text: None
) -> str:
    """Set up a data folder for the node that a token invites, and return the node's name.

    The folder must be new or belong to a stopped guest. `note` gets a message that says where that guest's files were
    moved. Raises RingriftError if the folder cannot be used, or the token is invalid or has expired by `now` (unix
    seconds).
    """
    if token.strip().startswith(VIEW_TOKEN_PREFIX):
        raise RingriftError(
            "this token only opens the dashboard; create one for a machine with `ringrift tokens create`"
        )
    try:
        content = node_key.decode_base64url(token.strip().removeprefix(JOIN_TOKEN_PREFIX))
        invitation = JoinTokenContent.model_validate_json(content)
        key = node_key.encode_key_file(node_key.decode_base64url(invitation.key))
    except ValidationError, ValueError:
        raise RingriftError(
            "this is not a valid token from `ringrift tokens create`, or part of it is missing"
        ) from None
    if invitation.expires_at is not None and invitation.expires_at <= now:
        raise RingriftError(
            f"this token expired on {format_utc_time(invitation.expires_at)}; ask the cluster's owner for a new token "
            "(ringrift tokens create)"
        )

    # Only the folder of another guest may be reused.
    folder = NodeFolder(root)
    if folder.node_state.exists():
        with stopped_node.lock_stopped_node(root):
            facts = stopped_node.read_node_facts(folder)
            if facts.get(GUEST_FACT):
                if facts.get(NAME_FACT) == invitation.node:
                    raise RingriftError(
                        f"{root}: this token's node has already used this folder; start it, or ask for a new token if "
                        "it was removed"
                    )
                archive = _archive_guest_data(folder)
                note(f"the files of {facts.get(NAME_FACT)} were moved to {archive}; you can delete them")
    if folder.node_state.exists() or (root / node_key.IDENTITY_FOLDER / node_key.KEY_FILE).exists():
        raise RingriftError(f"{root}: a node has already used this folder; choose a new one with --data-dir")

    make_writable_folder(root)
    make_private_folder(root / node_key.IDENTITY_FOLDER)
    create_private_file(root / node_key.IDENTITY_FOLDER / node_key.KEY_FILE, key)
    if invitation.pins is not None:
        save_pins(root, invitation.pins)
    contacts: Json = [contact.model_dump(mode="json") for contact in invitation.contacts]
    identity: dict[str, Json] = {NAME_FACT: invitation.node, CLUSTER_ID_FACT: invitation.cluster_id}
    guest: dict[str, Json] = {NON_VOTER_FACT: True, GUEST_FACT: True, CONTACTS_FACT: contacts}
    stopped_node.write_node_facts(folder, identity | guest)
    return invitation.node


def _archive_guest_data(folder: NodeFolder) -> Path:
    """Move a guest's key and data into a new subfolder: under another name its games would count twice.

    The folder with the node's facts moves last, so that an interrupted call can be repeated.
    """
    try:
        archive = Path(tempfile.mkdtemp(prefix="previous-guest-", dir=folder.root))
        for path in (folder.log, folder.models, folder.key.with_name(PINS_NAME), folder.key, folder.node_state.parent):
            if path.exists():
                path.rename(archive / path.name)
    except OSError as error:
        raise StorageError(
            f"cannot be moved aside ({error.strerror}); choose a new folder with --data-dir", path=error.filename
        ) from error
    return archive
