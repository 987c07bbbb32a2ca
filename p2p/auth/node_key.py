"""Creates and loads the Ed25519 key of a node, `<data_dir>/identity/node.key`; it is never overwritten.

The file has three lines: a header, the private key and the public key (base64url without padding). Only its owner can
read it. The public key serves to detect a damaged file. A node that has lost its key is unknown to its cluster.
"""

import base64
import binascii
import secrets
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from p2p.auth.private_files import create_private_file, make_private_folder, read_private_file, remove_group_access
from ringrift_core.errors import StorageError

IDENTITY_FOLDER = "identity"
KEY_FILE = "node.key"
FILE_HEADER = "ringrift node key 1"
KEY_BYTES = 32
SIGNATURE_BYTES = 64
FILE_BYTES_MAX = 1024
ALWAYS_VALID = datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)  # RFC 5280, 4.1.2.5


class NodeKey:
    """A private key for signing; its `repr` shows only the public key, and it cannot be pickled."""

    __slots__ = ("_private", "public")

    def __init__(self, private: bytes) -> None:
        self._private = Ed25519PrivateKey.from_private_bytes(private)
        self.public = self._private.public_key().public_bytes_raw()

    def sign(self, content: bytes) -> bytes:
        """Return the 64-byte signature of `content`."""
        return self._private.sign(content)

    def derive_key(self, purpose: str) -> Ed25519PrivateKey:
        """Return the key for a purpose (HKDF, RFC 5869). It reveals neither this key nor that of another purpose."""
        kdf = HKDF(SHA256(), KEY_BYTES, salt=None, info=purpose.encode())
        return Ed25519PrivateKey.from_private_bytes(kdf.derive(self._private.private_bytes_raw()))

    def export_private_key(self) -> bytes:
        """Return the private key as PEM. Keep the result as secret as the key file."""
        return self._private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def create_certificate(self, common_name: str) -> bytes:
        """Return a PEM certificate for this key. The key is its issuer, so the public key suffices to verify it."""
        subject = _to_x509_name(common_name)
        builder = x509.CertificateBuilder(
            _to_x509_name(self.text), subject, self._private.public_key(), 1, *ALWAYS_VALID
        )
        return builder.sign(self._private, None).public_bytes(Encoding.PEM)

    def create_trust_anchor(self, public: bytes) -> bytes:
        """Return a DER root certificate under which TLS accepts the certificates that another node key has issued.

        TLS does not verify the signature of a root, so this key can sign in place of the other.
        """
        name = _to_x509_name(encode_base64url(public))
        builder = x509.CertificateBuilder(name, name, Ed25519PublicKey.from_public_bytes(public), 1, *ALWAYS_VALID)
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        return builder.sign(self._private, None).public_bytes(Encoding.DER)

    @property
    def text(self) -> str:
        """The public key in base64url."""
        return encode_base64url(self.public)

    def __repr__(self) -> str:
        return f"NodeKey({self.text})"

    def __reduce__(self) -> str:
        raise TypeError("a node key cannot be passed to another process")


def _to_x509_name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])


def verify_signature(public: bytes, content: bytes, signature: bytes) -> bool:
    """Return whether a signature of this content by this public key is valid.

    Returns False for malformed keys and signatures too.
    """
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, content)
    except InvalidSignature, ValueError:
        return False
    return True


def load_or_create_key(data_dir: Path) -> NodeKey:
    """Load the node key of a data folder, and create it if there is none.

    Two processes that start at the same time get the same key. Raises StorageError if the key file cannot be used.
    """
    folder = data_dir / IDENTITY_FOLDER
    make_private_folder(folder)
    path = folder / KEY_FILE
    if not path.exists():
        create_private_file(path, encode_key_file(secrets.token_bytes(KEY_BYTES)))
    remove_group_access(path, folder)
    try:
        return decode_key_file(read_private_file(path, FILE_BYTES_MAX))
    except ValueError:
        raise StorageError(
            f"{path} is damaged; restore it from a backup, or move it aside: the node will then get a new key and "
            "must rejoin its cluster"
        ) from None


def encode_key_file(private: bytes) -> bytes:
    """Return the content of a key file."""
    return "\n".join((FILE_HEADER, encode_base64url(private), NodeKey(private).text, "")).encode()


def decode_key_file(content: bytes) -> NodeKey:
    """Return the key in the content of a key file.

    Raises ValueError if the content is invalid.
    """
    header, private, public, end = content.decode("ascii").split("\n")
    if header != FILE_HEADER or end:
        raise ValueError("it is not a key file")
    key = NodeKey(decode_base64url(private))
    if key.text != public:
        raise ValueError("the public key does not match the private key")
    return key


def encode_base64url(content: bytes) -> str:
    """Encode bytes as base64url without padding."""
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()


def decode_base64url(text: str) -> bytes:
    """Decode base64url without padding.

    Raises ValueError unless the text is exactly what `encode_base64url` gives.
    """
    try:
        padding = b"=" * (-len(text) % 4)
        content = base64.b64decode(text.encode("ascii") + padding, altchars=b"-_", validate=True)
    except (binascii.Error, UnicodeEncodeError) as error:
        raise ValueError("no base64url") from error
    if encode_base64url(content) != text:
        raise ValueError("it is not canonical base64url")
    return content
