"""Certificates of tests, self-signed or from a CA, and secrets as Kubernetes mounts them."""

import datetime
import ipaddress
import tempfile
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

VALID_FROM = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)


def write_certificate(folder: Path, name: str = "localhost", *, password: bytes | None = None) -> tuple[Path, Path]:
    """The files of a certificate for a name or an address, and of its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    who = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(who)
        .issuer_name(who)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(VALID_FROM)
        .not_valid_after(VALID_FROM + datetime.timedelta(days=36_500))
        .add_extension(x509.SubjectAlternativeName([_subject_alt_name(name)]), critical=False)
        .sign(key, hashes.SHA256())
    )
    lock = serialization.NoEncryption() if password is None else serialization.BestAvailableEncryption(password)
    cert_file, key_file = folder / f"{name}.pem", folder / f"{name}.key"
    cert_file.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    key_file.write_bytes(key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, lock))
    key_file.chmod(0o600)
    return cert_file, key_file


def _subject_alt_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def mount_secret(folder: Path, files: dict[str, str], mode: int = 0o440) -> None:
    """Create or update a secret volume as the kubelet does: the files are links through `..data`, which is swapped."""
    folder.mkdir(exist_ok=True)
    version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    for name, content in files.items():
        (version / name).write_text(content)
        (version / name).chmod(mode)
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..data_tmp").symlink_to(version.name)
    (folder / "..data_tmp").replace(folder / "..data")


class IssuedCertificate:
    """A new key with a certificate for loopback that can also sign others; self-signed without an `issuer`."""

    def __init__(
        self,
        name: str,
        issuer: "IssuedCertificate | None" = None,
        days: float = 90,
        begins_days: float = -30,
        hosts=("127.0.0.1", "localhost"),
        usage=(ExtendedKeyUsageOID.SERVER_AUTH,),
    ) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name.from_rfc4514_string(f"CN={name}")
        issuer, public, now = issuer or self, self.key.public_key(), datetime.datetime.now(datetime.UTC)
        period = now + datetime.timedelta(begins_days), now + datetime.timedelta(days)
        certificate = (
            x509.CertificateBuilder(issuer.name, self.name, public, x509.random_serial_number(), *period)
            .add_extension(x509.SubjectAlternativeName(map(_subject_alt_name, hosts)), critical=False)
            .add_extension(x509.ExtendedKeyUsage(usage), critical=False)
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(x509.KeyUsage(*(bit in {0, 5} for bit in range(9))), critical=True)  # signs data and keys
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.key.public_key()), critical=False)
            .sign(issuer.key, hashes.SHA256())
        )
        pem = serialization.Encoding.PEM
        self.expires = certificate.not_valid_after_utc
        self.der = certificate.public_bytes(serialization.Encoding.DER)
        self.pem = certificate.public_bytes(pem).decode()
        self.key_pem = self.key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ).decode()

    def mount(self, folder: Path, *appended: "IssuedCertificate") -> tuple[Path, Path]:
        """Create or update a secret with certificate and key, and return their paths."""
        mount_secret(folder, {"tls.crt": "".join(link.pem for link in (self, *appended)), "tls.key": self.key_pem})
        return folder / "tls.crt", folder / "tls.key"
