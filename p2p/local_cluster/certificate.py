"""Creates the self-signed certificate of a local cluster, which every node uses and trusts."""

import datetime
import ipaddress
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from p2p.auth.private_files import create_private_file
from p2p.local_cluster.launch_plan import NODES_MAX
from ringrift_core.storage import write_atomic

DAYS = 3650
ADDRESSES = ("::1", *(f"127.0.0.{number + 1}" for number in range(NODES_MAX)))  # enough for the largest cluster


def ensure_certificate_files(cert: Path, key: Path, now: datetime.datetime) -> None:
    """Create a certificate and a key that only this user can read, unless both exist; StorageError if it fails."""
    if cert.exists() and key.exists():
        return
    for path in (cert, key):
        path.unlink(missing_ok=True)
    private_key = ec.generate_private_key(ec.SECP256R1())
    pem = serialization.Encoding.PEM
    no_password = serialization.NoEncryption()
    create_private_file(key, private_key.private_bytes(pem, serialization.PrivateFormat.PKCS8, no_password))
    write_atomic(cert, build_self_signed(private_key, now).public_bytes(pem))


def build_self_signed(key: ec.EllipticCurvePrivateKey, now: datetime.datetime) -> x509.Certificate:
    """A certificate for this machine's loopback addresses, with every extension that Python 3.13 requires."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "ringrift local cluster")])
    addresses = [x509.IPAddress(ipaddress.ip_address(address)) for address in ADDRESSES]
    public_key = key.public_key()
    day = datetime.timedelta(days=1)
    usage = x509.KeyUsage(
        digital_signature=True, content_commitment=False, key_encipherment=False, data_encipherment=False,
        key_agreement=False, key_cert_sign=False, crl_sign=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    return (
        x509.CertificateBuilder(name, name, public_key, x509.random_serial_number(), now - day, now + DAYS * day)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost"), *addresses]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(public_key), critical=False)
        .sign(key, hashes.SHA256())
    )
